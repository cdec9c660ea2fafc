"""Authorization: whether a caller may perform an action on a range of keys.

A range is `start` (inclusive) to `end` (exclusive), and None as `end` means no upper bound. Rules only allow, so their
order does not matter.
"""

import enum
import functools
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final, TypeAlias, final

import msgspec

from sharedlogkv_replica.core.storage.store import prefix_end

KeyRange: TypeAlias = tuple[bytes, bytes | None]

ANONYMOUS_REVISION: Final = -1
"""The `Caller.auth_revision` of the anonymous caller, whose rights end with `AuthEnable`."""

_RANGES_DECODER: Final = msgspec.msgpack.Decoder(list[tuple[bytes, bytes | None]])


class Action(enum.StrEnum):
    """An action that a rule allows. `ADMIN` includes all others."""

    READ = "read"
    WRITE = "write"
    MONITOR = "monitor"
    ADMIN = "admin"


@final
class KeyRanges:
    """The keys in any of `ranges`, as ascending ranges that neither overlap nor touch."""

    __slots__ = ("_encoded", "ends", "starts")

    def __init__(self, ranges: Sequence[KeyRange]) -> None:
        self.starts: list[bytes] = []
        self.ends: list[bytes | None] = []
        self._encoded = b""
        for start, end in sorted(ranges, key=_start_of):
            if not self.ends or not (start == self.ends[-1] or _is_below(start, self.ends[-1])):
                self.starts.append(start)
                self.ends.append(end)
            elif end is None or not _is_below(end, self.ends[-1]):
                self.ends[-1] = end

    def covers(self, start: bytes, end: bytes | None) -> bool:
        """Return whether every possible key of a range is in these ranges."""
        at = bisect_right(self.starts, start) - 1
        if at < 0:
            return False
        own_end = self.ends[at]
        return own_end is None or (end is not None and start < own_end and end <= own_end)

    def count(self, keys: list[bytes]) -> int:
        """Return how many of the sorted `keys` are in these ranges. It takes a step for each range or gap with keys."""
        count = first = 0
        while first < len(keys):
            following = bisect_right(self.starts, keys[first])
            if following and _is_below(keys[first], self.ends[following - 1]):
                end = self.ends[following - 1]
                count += (len(keys) if end is None else bisect_left(keys, end)) - first
            if following == len(self.starts):
                break
            first = bisect_left(keys, self.starts[following])
        return count

    def encode(self) -> bytes:
        """Return the ranges for `decode_ranges`. The result is never empty."""
        if not self._encoded:
            self._encoded = msgspec.msgpack.encode(list(zip(self.starts, self.ends, strict=True)))
        return self._encoded


@functools.lru_cache(maxsize=1024)
def decode_ranges(encoded: bytes) -> KeyRanges:
    """Return the ranges in a result of `KeyRanges.encode`. Other bytes give no range."""
    try:
        return KeyRanges(_RANGES_DECODER.decode(encoded))
    except msgspec.DecodeError:
        return KeyRanges([])


@final
class Caller:
    """The sender of a request.

    Args:
        name: the user's name; empty for the anonymous caller of an open store.
        rules: pairs of an action and a prefix on which it is allowed.
        ranges: further pairs, with a range in place of the prefix.
        auth_revision: the state of the accounts that has given these rights (`accounts.py`); 0 for a user of the access
            file, or `ANONYMOUS_REVISION`.

    Attributes:
        is_outdated: True once the user's account, or one of its roles, has changed.
    """

    __slots__ = ("auth_revision", "is_outdated", "name", "ranges")

    def __init__(
        self,
        name: str,
        rules: Sequence[tuple[Action, bytes]],
        *,
        ranges: Sequence[tuple[Action, KeyRange]] = (),
        auth_revision: int = 0,
    ) -> None:
        rights: list[tuple[Action, KeyRange]] = [(action, (prefix, prefix_end(prefix))) for action, prefix in rules]
        rights += ranges
        self.name: Final = name
        self.auth_revision: Final = auth_revision
        self.is_outdated = False
        self.ranges: Final = {
            action: KeyRanges([keys for allowed, keys in rights if allowed in (action, Action.ADMIN)])
            for action in Action
        }

    @property
    def account(self) -> str:
        """The name of a user from etcd's API. It is empty for a user of the access file, who may have the same name."""
        return self.name if self.auth_revision > 0 else ""


def is_allowed(caller: Caller, action: Action, start: bytes, end: bytes | None) -> bool:
    """Return whether `caller` may perform `action` on every possible key of the range, whether it exists or not."""
    return caller.ranges[action].covers(start, end)


def allowed_ranges(caller: Caller, action: Action, start: bytes, end: bytes | None) -> list[KeyRange]:
    """Return the largest parts of the range for which `is_allowed` holds, in ascending order."""
    ranges = caller.ranges[action]
    parts: list[KeyRange] = []
    for allowed_start, allowed_end in zip(ranges.starts, ranges.ends, strict=True):
        part_start = max(start, allowed_start)
        part_end = end if end is not None and _is_below(end, allowed_end) else allowed_end
        if _is_below(part_start, part_end):
            parts.append((part_start, part_end))
    return parts


def key_end(key: bytes) -> bytes:
    """Return the end of the range that contains only `key`."""
    return key + b"\x00"


def _start_of(key_range: KeyRange) -> bytes:
    return key_range[0]


def _is_below(key: bytes, end: bytes | None) -> bool:
    return end is None or key < end

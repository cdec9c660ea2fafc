"""The section of a snapshot with the request ids (`core/writes/idempotency.py`).

| parts | content |
|---|---|
| the first | `_HEAD` |
| the next ones | the groups, in log order; they have ages, because each replica has its own monotonic clock |
| the others | the requests as their buckets have them, bucket by bucket |

The seed travels too, so the receiver keeps the buckets as they are. It computes the bucket of each request, and the
counts and sums of the groups. The next `RequestSum` in the log shows whether they are right.

The users' shares do not travel: only a leader has them, for the requests of its own term (`request_shares.py`).
"""

import math
import struct
from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.writes.idempotency import (
    BUCKETS,
    CONTENT_AT,
    PACKED_BYTES,
    Group,
    IdempotencyWindow,
    WindowContent,
    add_to_sum,
    bucket_of,
    drop_forgotten,
    group_at,
    join_sums,
)
from sharedlogkv_replica.errors import BadSnapshot

PART_ITEMS: Final = 4096
"""Number of groups or requests in a part."""

_HEAD: Final = struct.Struct(">IiQQI")
"""`seed`, `last_forgotten`, `mark` and `complete_from` of `WindowContent`, and the number of groups."""
_GROUP: Final = struct.Struct(">qdQ")
"""The second of the log's time, the seconds since the last request, and the mark."""

_BUCKET_BYTES: Final = 41  # a reference, and the header of a bytes object


@final
class RequestIdSource:
    """The window as it is at `now`, by the monotonic clock.

    Attributes:
        size_bytes: approximate size of all parts.
    """

    def __init__(self, window: IdempotencyWindow, *, now: float) -> None:
        self.size_bytes = PACKED_BYTES * len(window)
        self._window = window
        self._changes_before = window.changes
        self._unsent = len(window)
        self._parts = self._list_parts(window.copy_content(), now)

    @property
    def pinned_bytes(self) -> int:
        """Approximate memory of the unsent buckets that the window has replaced."""
        if not self._unsent:
            return 0
        replaced = min(BUCKETS, abs(self._window.changes - self._changes_before))
        return (PACKED_BYTES * self._unsent + _BUCKET_BYTES * min(BUCKETS, self._unsent)) * replaced // BUCKETS

    def next_part(self) -> bytes | None:
        """Return the next part; None after the last one."""
        return next(self._parts, None)

    def close(self) -> None:
        """Release the buckets."""
        self._parts, self._unsent = iter(()), 0

    def _list_parts(self, content: WindowContent, now: float) -> Iterator[bytes]:
        groups, buckets = content.groups, content.buckets
        yield _HEAD.pack(content.seed, content.last_forgotten, content.mark, content.complete_from, len(groups))
        for first in range(0, len(groups), PART_ITEMS):
            some = groups[first : first + PART_ITEMS]
            yield b"".join([_GROUP.pack(group[0], max(0.0, now - group[1]), group[2]) for group in some])
        packed, part_bytes = bytearray(), PART_ITEMS * PACKED_BYTES
        for at in range(BUCKETS if groups else 0):
            if buckets[at]:
                packed += drop_forgotten(buckets[at], content.last_forgotten)
                buckets[at] = b""
                while len(packed) >= part_bytes:  # the sizes of the parts do not depend on the seed
                    self._unsent -= PART_ITEMS
                    yield bytes(packed[:part_bytes])
                    del packed[:part_bytes]
        self._unsent = 0
        if packed:
            yield bytes(packed)


@final
class RequestIdSink:
    """Fills `window` at the end of the section. The ages count back from `now`, by the monotonic clock."""

    def __init__(self, window: IdempotencyWindow, *, now: float) -> None:
        self._window = window
        self._now = now
        self._content: WindowContent | None = None
        self._group_count = 0
        self._counts: list[int] = []  # of each group
        self._sums: list[int] = []
        self._last_bucket = self._last_group = 0  # of the last request

    def add(self, part: memoryview) -> None:
        """Take the next part. Raises `BadSnapshot`."""
        content = self._content
        if content is None:
            self._add_head(bytes(part))
        elif len(content.groups) < self._group_count:
            self._add_groups(bytes(part), content.groups)
        else:
            self._add_requests(bytes(part), content)

    def _add_head(self, part: bytes) -> None:
        _require(len(part) == _HEAD.size, "their head is malformed")
        seed, last_forgotten, mark, complete_from, self._group_count = _HEAD.unpack(part)
        _require(last_forgotten >= 0 and complete_from < 1 << 63, "their head is malformed")
        self._content = WindowContent(seed, [b""] * BUCKETS, [], last_forgotten, mark, complete_from)

    def _add_groups(self, part: bytes, groups: list[Group]) -> None:
        _require(len(part) % _GROUP.size == 0, "a group is incomplete")
        for second, age_seconds, mark in _GROUP.iter_unpack(part):
            _require(0 <= age_seconds < math.inf, "an age is malformed")
            groups.append((second, self._now - age_seconds, mark, 0, 0))
            self._counts.append(0)
            self._sums.append(0)

    def _add_requests(self, part: bytes, content: WindowContent) -> None:
        _require(len(part) % PACKED_BYTES == 0, "a request is incomplete")
        buckets, seed, first_group = content.buckets, content.seed, content.last_forgotten + 1
        counts, sums, bucket_at = self._counts, self._sums, 0
        for at in range(0, len(part), PACKED_BYTES):
            request = part[at + CONTENT_AT : at + PACKED_BYTES]
            bucket, group = bucket_of(request, seed), group_at(part, at) - first_group
            if bucket > self._last_bucket:
                buckets[self._last_bucket] += part[bucket_at:at]
                self._last_bucket, self._last_group, bucket_at = bucket, 0, at
            if bucket < self._last_bucket or not self._last_group <= group < len(counts):
                raise BadSnapshot("the request ids can't be used: they are out of order")
            self._last_group = group
            counts[group] += 1
            sums[group] = add_to_sum(sums[group], request)
        buckets[self._last_bucket] += part[bucket_at:]

    def finish(self) -> None:
        """Replace the content of the window. Raises `BadSnapshot`."""
        content = self._content
        if content is None or len(content.groups) != self._group_count or 0 in self._counts:
            raise BadSnapshot("the request ids are incomplete")
        groups, count, total = content.groups, 0, 0
        for at, group in enumerate(groups):
            count, total = count + self._counts[at], join_sums(total, self._sums[at])
            groups[at] = (group[0], group[1], group[2], count, total)
        self._window.adopt(content)


def _require(holds: bool, problem: str) -> None:
    if not holds:
        raise BadSnapshot(f"the request ids can't be used: {problem}")

"""A plan: the writes that give keys their wanted values, and the keys that it leaves out."""

import collections
import contextlib
import enum
import pickle
import tempfile
from collections.abc import Callable, Iterator
from typing import IO, Final, Generic, Self, TypeAlias, TypeVar

from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.excerpts import format_visibly
from sharedlogkv.cli.past.differences import Difference, Kind
from sharedlogkv.cli.scope import ALL_KEYS
from sharedlogkv.cli.terminal.text import format_count
from sharedlogkv.client import Item
from sharedlogkv.client.model import Json, parse_member, to_key

SHOWN_CREATIONS: Final = 20
"""A creation destroys nothing, so a plan shows only the first ones. It shows all other writes."""

_Row = TypeVar("_Row")
_Side: TypeAlias = tuple[bytes, int, str | None] | None
_Write: TypeAlias = tuple[bytes, _Side, _Side, int | None, str]
"""A `Difference` and its remark. `pickle` reads tuples ten times as fast as objects."""


class Reason(enum.Enum):
    """The reasons why a key stays as it is. The name, in lower case, is for programs."""

    LOCK = "it belongs to a lock or an election"
    LEASED = "it has a lease, and may be a lock; --with-leases includes it"
    WAS_LEASED = "it had a lease or a time to live, and may be a released lock; --with-leases includes it"
    LEASE_ENDED = "its lease has ended, or belongs to another user"
    UNPROVEN = "the past state lacks it, but may be incomplete; check the key, and use `del`"
    CHANGED_LATER = "it has changed afterwards"
    CHANGED_SINCE_PLAN = "it or its lease has changed since the plan"
    TOO_LARGE = "the store does not accept a value of this size"


LEASE_REASONS: Final = frozenset({Reason.LOCK, Reason.LEASED, Reason.WAS_LEASED, Reason.LEASE_ENDED})


def is_in_lock_queue(key: bytes, lease: str) -> bool:
    """Return whether a key is named after its lease, as in the locks and elections of etcd and of our own client.

    No plan writes such a key. A restored lock would never be released, and a deleted lock could get a second holder.
    """
    number = int.from_bytes(bytes.fromhex(lease), "big", signed=True)
    return key.endswith((lease.encode(), b"/%x" % number, b"/%x" % int(lease, 16)))


class Plan:
    """The plan. It is kept in temporary files, so that the memory stays constant. Open it with `with`.

    Each write is a `Difference`: `before` is the present item, and `after` the wanted one. Add keys in their order.

    Attributes:
        scope: covers all keys of the plan.
        revision: the revision that the plan has seen.
        forbids: returns whether a key that the plan has not seen must stay absent.
        moves_leases: True if a write gives a key another lease, or none.
        counts: the number of writes of each kind.
        left_out: the number of keys that stay as they are, by reason.
    """

    def __init__(self) -> None:
        self.scope, self.revision = ALL_KEYS, 0
        self.forbids: Callable[[bytes], bool] = lambda _: False
        self.moves_leases = False
        self.counts = collections.Counter[Kind]()
        self.left_out = collections.Counter[Reason]()
        self._writes = _Spool[_Write]()
        self._kept = _Spool[_Write]()
        self._left_out = _Spool[tuple[bytes, Reason, str]]()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._writes.close()
        self._kept.close()
        self._left_out.close()

    def __len__(self) -> int:
        return self.counts.total()

    def __iter__(self) -> Iterator[Difference]:
        return map(_unpack, self._writes)

    def select(self, *, deletions: bool) -> Iterator[Difference]:
        """Yield the deletions, or the other writes."""
        return (_unpack(row) for row in self._writes if (row[2] is None) is deletions)

    def add(self, write: Difference, remark: str = "") -> None:
        """Add a write. The remark follows it on its line."""
        self._writes.append((write.key, _pack(write.before), _pack(write.after), write.ttl_seconds, remark))
        self.counts[write.kind] += 1
        present, wanted = (item and item.lease for item in (write.before, write.after))
        self.moves_leases |= present != wanted or write.ttl_seconds is not None

    def keep(self, key: bytes, item: Json | None) -> None:
        """Note that an item of the present state must keep its value. A key with a lease is its client's affair."""
        if item is not None and "lease" not in item:
            side = parse_member(item, "value"), item.get("version", 0), None
            self._kept.append((key, side, side, None, ""))

    def read_kept(self) -> Iterator[Difference]:
        """Yield the kept keys, as writes that are done."""
        return map(_unpack, self._kept)

    def leave_out(self, key: bytes, reason: Reason, explanation: str = "") -> None:
        """Note that a key stays as it is. An explanation replaces the words of the reason."""
        self._left_out.append((key, reason, explanation or reason.value))
        self.left_out[reason] += 1

    def read_left_out(self) -> Iterator[tuple[bytes, Reason]]:
        """Yield the keys that stay as they are."""
        return ((key, reason) for key, reason, _ in self._left_out)

    def format_lines(self, *, with_all_creations: bool, with_values: bool) -> Iterator[str]:
        """Yield the writes, the keys that are left out, and the totals."""
        counts, creations = self.counts, 0
        shown_creations = counts["created"] if with_all_creations else SHOWN_CREATIONS
        for row in self._writes:
            key, before, *_, remark = row
            creations += before is None
            if before is not None or creations <= shown_creations:
                line = _unpack(row).format_line()
                line = line if with_values else f"{line[0]} {format_visibly(key)}"
                yield f"{line}   ({remark})" if remark else line
        if creations > shown_creations:
            yield f"+ ... and {creations - shown_creations:,} more to create; --dry-run lists all"
        for key, _, explanation in self._left_out:
            yield f"! {format_visibly(key)}   left out: {explanation}"
        totals = f"{counts['created']:,} to create, {counts['changed']:,} to change, {counts['deleted']:,} to delete"
        yield f"Keys: {totals}."
        if self.left_out:
            yield f"Left out, and still different: {format_count(self.left_out.total(), 'key')}."


def _pack(item: Item | None) -> _Side:
    return None if item is None else (item.value, item.version, item.lease)


def _unpack(row: _Write) -> Difference:
    key, before, after, ttl_seconds, _ = row
    present, wanted = (None if side is None else Item(to_key(key), *side) for side in (before, after))
    return Difference(key, present, wanted, ttl_seconds)


class _Spool(Generic[_Row]):
    """A list in a temporary file. Each iteration has its own position."""

    def __init__(self) -> None:
        self._file: IO[bytes] | None = None
        self._length = 0
        self._is_at_end = True

    def append(self, row: _Row) -> None:
        try:
            self._file = self._file or tempfile.TemporaryFile(prefix="slkv-")  # noqa: SIM115 -- see `close`
            if not self._is_at_end:
                self._file.seek(0, 2)
                self._is_at_end = True
            pickle.dump(row, self._file)
        except OSError as error:
            raise _build_file_error(error) from error
        self._length += 1

    def __iter__(self) -> Iterator[_Row]:
        if self._file is None:
            return
        try:
            self._file.seek(0)  # also writes the buffer
        except OSError as error:
            raise _build_file_error(error) from error
        position = 0
        for _ in range(self._length):
            self._file.seek(position)
            row, position, self._is_at_end = pickle.load(self._file), self._file.tell(), False
            yield row

    def close(self) -> None:
        if self._file is not None:
            with contextlib.suppress(OSError):  # on a full disk the last flush fails; the file is temporary
                self._file.close()


def _build_file_error(error: OSError) -> CommandFailed:
    return CommandFailed(f"can't use a temporary file: {error.strerror}; set TMPDIR to a folder with room")

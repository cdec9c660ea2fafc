"""The history's section of a snapshot: a head, and then the chunks of events, the newest one first.

So a receiver with a smaller limit can ignore the rest. Chunks travel as they are, and the receiver does no work for an
event, unless it has a large value. `core/changes/event_list.py` and `history_check.py` tell how they are checked.

A large value travels once, and the receiver shares it as the donor does:

| the value is | it travels |
|---|---|
| the previous value of an event | before this event's chunk, and gets the next number |
| the new value of an event, and was replaced | as this number, because the replacing event is newer |
| the new value of an event, and was not replaced | in the map, where the receiver finds it by its key |

Feeds, past views and the index by key do not travel. Each replica builds them on demand.
"""

import itertools
from collections.abc import Iterator
from typing import Annotated, Final, TypeAlias, final

import msgspec

from sharedlogkv_replica.core.changes.deletions import KnownDeletions
from sharedlogkv_replica.core.changes.event_list import Chunk, FlatChunk
from sharedlogkv_replica.core.changes.history import History, MergedRevisions, is_undo_only
from sharedlogkv_replica.core.changes.log_clock import LogClock
from sharedlogkv_replica.core.packed_origins import is_packed_origin, time_of
from sharedlogkv_replica.core.records import Position, Revision
from sharedlogkv_replica.core.revisions import RevisionTracker, is_rev
from sharedlogkv_replica.core.snapshot.layout import PART_BYTES
from sharedlogkv_replica.core.storage.store import Store, WithOrigin
from sharedlogkv_replica.errors import BadSnapshot

_NUMBERED_VALUE_BYTES: Final = 120  # memory of an item of `HistorySource._numbers`
_NOT_LARGE: Final = 0
_IN_MAP: Final = 1
_FIRST_NUMBER: Final = 2

_RANGE: Final = msgspec.Meta(ge=0, le=(1 << 63) - 1)
_Number: TypeAlias = Annotated[int, _RANGE]
_Revision: TypeAlias = Annotated[Revision, _RANGE]


class _Head(msgspec.Struct, array_like=True):
    """Everything but the events. `History`, `Deletions` and `LogClock` describe the fields.

    Release 0.4.0 sends no `clock`, and ignores it.
    """

    chunk_events: int
    first_event: _Number
    oldest_revision: _Revision
    previous_unreliable_through: _Revision
    has_every_change: bool
    merged: list[tuple[_Revision, _Revision, bool]]
    hidden_by_foreign: dict[bytes, WithOrigin | None]
    deleted_spans: list[tuple[bytes, bytes, _Revision, _Revision]]
    beginning: _Revision
    known_after: _Revision
    replaced_through: _Revision
    intact_from: Annotated[Position, _RANGE]
    clock: tuple[_Number, _Number, list[tuple[_Number, _Number]]] | None = None


class _ChunkItem(msgspec.Struct, array_like=True, gc=False):
    """A `FlatChunk`, with the numbers of its large values."""

    first: Annotated[int, msgspec.Meta(ge=0, le=1 << 60)]
    last_revision: _Revision
    data: bytes
    offsets: bytes
    large_values: list[_Number]
    checksum: int


_Item: TypeAlias = _ChunkItem | bytes

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_head: Final = msgspec.msgpack.Decoder(_Head).decode
_decode_items: Final = msgspec.msgpack.Decoder(list[_Item]).decode


@final
class HistorySource:
    """The history as it is now, without the older chunks that exceed `limit_bytes`. The map must be complete.

    Attributes:
        size_bytes: approximate size of all parts.
    """

    def __init__(self, history: History, limit_bytes: int | None = None) -> None:
        self.size_bytes = history.size_bytes
        self._events = history.events
        head = _build_head(history)
        self._head: _Head | None = head
        self._unsent, self._last_revisions, newest = history.events.copy_chunks()
        self._unsent.append(newest)
        self._last_revisions.append(history.revision)
        if limit_bytes is not None and self.size_bytes > limit_bytes:
            self._leave_out_older(head, limit_bytes)
        self._dropped_bytes: list[int] = []  # of the first unsent chunks, which the history has dropped
        self._numbers: dict[int, int] = {}  # of the sent values, by their `id`
        self._items = self._list_items()

    def _leave_out_older(self, head: _Head, limit_bytes: int) -> None:
        sizes = itertools.accumulate(chunk.size_bytes for chunk in reversed(self._unsent))
        fitting = list(itertools.takewhile(lambda size_bytes: size_bytes <= limit_bytes, sizes))
        left_out = len(self._unsent) - len(fitting)
        if not fitting:
            self._unsent.append(Chunk(self._events.end).copy_sealed())
            self._last_revisions.append(self._last_revisions[-1])
        if left_out:
            head.oldest_revision = max(head.oldest_revision, self._last_revisions[left_out - 1])
        if head.clock is not None:
            last_ms, _, falls = head.clock
            head.clock = last_ms, last_ms, falls  # as after `History.trim`
        del self._unsent[:left_out], self._last_revisions[:left_out]
        head.first_event, self.size_bytes = self._unsent[0].first, max(fitting, default=0)

    @property
    def pinned_bytes(self) -> int:
        """Memory that the replica would not need without this source."""
        dropped = self._dropped_bytes
        del dropped[len(self._unsent) :]
        while len(dropped) < len(self._unsent) and self._unsent[len(dropped)].first < self._events.first:
            dropped.append(self._unsent[len(dropped)].count_kept_bytes())
        return sum(dropped) + _NUMBERED_VALUE_BYTES * len(self._numbers)

    def next_part(self) -> bytes | None:
        """Return the next part; None after the last one."""
        if self._head is not None:
            head, self._head = self._head, None
            return _encode(head)
        items, size_bytes = list[_Item](), 0
        while size_bytes < PART_BYTES and (item := next(self._items, None)) is not None:
            items.append(item)
            size_bytes += len(item) if isinstance(item, bytes) else len(item.data) + 64 * len(item.large_values)
        return _encode(items) if items else None

    def close(self) -> None:
        """Release the chunks."""
        self._unsent, self._numbers, self._items = [], {}, iter(())

    def _list_items(self) -> Iterator[_Item]:
        numbers = self._numbers  # all values existed at the same time, so they have different ids
        while self._unsent:
            first, data, offsets, values, checksum = self._unsent[-1].flatten()
            for value in filter(None, values[1::2]):
                if id(value) not in numbers:
                    numbers[id(value)] = _FIRST_NUMBER + len(numbers)
                    yield value
            large_values = [numbers.get(id(value), _IN_MAP) if value else _NOT_LARGE for value in values]
            self._unsent.pop()
            yield _ChunkItem(first, self._last_revisions.pop(), data, offsets, large_values, checksum)


def _build_head(history: History) -> _Head:
    known = history.deletions.copy_known()
    return _Head(
        chunk_events=history.events.chunk_events,
        first_event=history.events.first,
        oldest_revision=max(history.oldest_revision, history.events.damaged_through),
        previous_unreliable_through=history.previous_unreliable_through,
        has_every_change=history.has_every_change,
        merged=list(history.merged),
        hidden_by_foreign=dict(history.hidden_by_foreign),
        deleted_spans=known.spans,
        beginning=known.beginning,
        known_after=known.known_after,
        replaced_through=known.replaced_through,
        intact_from=known.intact_from,
        clock=(history.clock.last_ms, history.clock.history_begins_ms, list(history.clock.falls)),
    )


@final
class HistorySink:
    """Fills `history` at the end of the section. `store` and `revisions` must be loaded before the first part."""

    def __init__(self, history: History, store: Store, revisions: RevisionTracker) -> None:
        self._history = history
        self._store = store
        self._revisions = revisions
        self._head: _Head | None = None
        self._values = [b""] * _FIRST_NUMBER  # by number
        self._chunks: list[Chunk] = []  # the newest one first
        self._last_revisions: list[Revision] = []
        self._size_bytes = 0
        self._left_out_through: Revision | None = None  # last revision of the newest chunk that has no room

    def add(self, part: memoryview) -> None:
        """Take the next part. Raises `BadSnapshot`."""
        try:
            if self._head is None:
                self._head = _decode_head(part)
                self._check_head(self._head)
            elif self._left_out_through is None:
                self._add_items(_decode_items(part))
        except msgspec.DecodeError as error:
            raise BadSnapshot(f"the history is malformed: {error}") from error

    def _check_head(self, head: _Head) -> None:
        revision, spans = self._revisions.revision, head.deleted_spans
        merged = [bound for after, last, _ in head.merged for bound in (after, last)]
        _require(head.chunk_events == self._history.events.chunk_events, "its chunks have another length")
        _require(max([head.oldest_revision, head.previous_unreliable_through, *merged]) <= revision, "it is too new")
        _require(merged == sorted(merged), "its merged revisions do not ascend")
        _require(
            all(span[0] <= span[1] for span in spans) and all(a[1] < b[0] for a, b in itertools.pairwise(spans)),
            "its deleted keys do not ascend",
        )
        hidden = [found for found in head.hidden_by_foreign.values() if found]
        _require(all(is_rev(rev) and is_packed_origin(rest) for rev, _, rest in hidden), "a header is malformed")

    def _add_items(self, items: list[_Item]) -> None:
        for item in items:
            if isinstance(item, bytes):
                self._values.append(item)
            elif self._size_bytes > self._history.limit_bytes:
                self._left_out_through = item.last_revision
                return
            else:
                self._add_chunk(item)

    def _add_chunk(self, item: _ChunkItem) -> None:
        _require(max(item.large_values, default=0) < len(self._values), "a large value is missing")
        values = [self._values[number] for number in item.large_values]
        chunk = Chunk.from_flat(FlatChunk(item.first, item.data, item.offsets, values, item.checksum))
        if chunk is None:
            raise BadSnapshot(f"the events up to revision {item.last_revision} have a wrong checksum")
        length = self._history.events.chunk_events
        full_end = (chunk.first // length + 1) * length
        if self._chunks:
            _require(chunk.end == full_end == self._chunks[-1].first, "its chunks do not fit together")
        else:
            _require(chunk.end < full_end, "its newest chunk is too long")
        if _IN_MAP in item.large_values:
            self._share_with_map(chunk, item.large_values[::2])
        self._chunks.append(chunk)
        self._last_revisions.append(item.last_revision)
        self._size_bytes += chunk.size_bytes

    def _share_with_map(self, chunk: Chunk, numbers: list[int]) -> None:
        """Complete a chunk with the large new values that have travelled in the map."""
        for at, event in enumerate(chunk.read(chunk.first, chunk.end)):
            if numbers[at] == _IN_MAP:
                found = self._store.get(event[0])
                if found is None or not (found[0] == event[1] or is_undo_only(event)):
                    raise BadSnapshot("the history has a large value that the map lacks")
                chunk.large_values[2 * at] = found[1]

    def finish(self) -> None:
        """Replace the content of the history. Raises `BadSnapshot`."""
        head, history, chunks = self._head, self._history, self._chunks
        if head is None or not chunks or (self._left_out_through is None and chunks[-1].first != head.first_event):
            raise BadSnapshot("the history is incomplete")
        _require(chunks[0].is_well_formed(), "its newest events are malformed")
        history.restart(self._revisions.revision)
        history.events.adopt(chunks[:0:-1], self._last_revisions[:0:-1], chunks[0])
        history.size_bytes = history.events.size_bytes
        history.oldest_revision = head.oldest_revision
        history.previous_unreliable_through = head.previous_unreliable_through
        history.has_every_change = history.has_every_change and head.has_every_change
        history.merged.extend(itertools.starmap(MergedRevisions, head.merged))
        if head.clock is not None:
            history.clock = LogClock(*head.clock)
        elif len(history.events):  # the donor's events may have any order in time
            newest_ms = time_of(history.events.get(history.events.end - 1)[4])
            history.clock = LogClock(newest_ms, falls=[(0, newest_ms)])
        history.hidden_by_foreign.clear()
        history.hidden_by_foreign.update(head.hidden_by_foreign)
        history.deletions.adopt(
            KnownDeletions(
                head.deleted_spans, head.beginning, head.known_after, head.replaced_through, head.intact_from
            )
        )
        if self._left_out_through is not None:
            history.forget_through(min(self._left_out_through, history.revision))
        history.trim()


def _require(holds: bool, problem: str) -> None:
    if not holds:
        raise BadSnapshot(f"the history can't be used: {problem}")

"""The events of the history in a flat form, without Python objects for each event.

An event has a *number*: the count of the events before it, including the dropped ones. Consecutive events share a
*chunk*. The newest chunk keeps its events as objects, so a lone write and a live watch convert nothing. A full chunk is
*sealed*: its events become one MessagePack array, and each read decodes them again.

A value of more than `INLINE_VALUE_BYTES` is not copied: the chunk refers to the object. The map keeps the same object,
and passes it on as the previous value of the key's next event. So it counts only after this event has replaced it.

**Snapshots** carry sealed chunks as they are. A chunk's *checksum* covers its bytes and its large previous values, and
dates from the replica that has recorded the events. `history_check.py` covers the large new values. A receiver decodes
a chunk only at its first use. If it is malformed, undo-only events take its place, and `damaged_through` rises.
"""

from array import array
from bisect import bisect_right
from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias, cast, final, overload

import msgspec
from xxhash import xxh3_64_intdigest

from sharedlogkv_replica.core.keys import is_user_key
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN, PackedOrigin, is_packed_origin
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import is_rev, revision_of
from sharedlogkv_replica.core.storage.entries import INLINE_VALUE_BYTES, WithOrigin
from sharedlogkv_replica.core.storage.garbage import untrack
from sharedlogkv_replica.core.storage.store import Event

CHUNK_EVENTS: Final = 256

UNDO_ONLY: Final = b" undo"
"""Follows the revision of an undo-only event (`history.py`), in place of the rest of the header `slkv-rev`."""

_CHUNK_BYTES: Final = 600  # the objects of an empty chunk, and its entries in the lists of `EventList`
_OFFSET_BYTES: Final = 4
_POINTER_BYTES: Final = 9  # with the spare room of a list
_TUPLE_BYTES: Final = 96
_BYTES_OBJECT_BYTES: Final = 56  # the headers of a bytes object and of its allocation

_Stored: TypeAlias = tuple[
    bytes, bytes, bytes | int | None, tuple[bytes, bytes | int, PackedOrigin] | None, PackedOrigin
]
"""An event of a sealed chunk. `_LARGE` stands for a large value."""

_LARGE: Final = 0  # takes one byte
_CHECKSUM_MASK: Final = (1 << 60) - 1

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_event: Final = msgspec.msgpack.Decoder(_Stored).decode
_decode_events: Final = msgspec.msgpack.Decoder(list[_Stored]).decode


def _is_large(value: bytes) -> bool:
    return len(value) > INLINE_VALUE_BYTES


def object_bytes(event: Event) -> int:
    """Return an upper bound of the memory of an event's objects, without its large values."""
    key, rev, value, previous, origin = event
    size_bytes = _POINTER_BYTES + _TUPLE_BYTES + 3 * _BYTES_OBJECT_BYTES + len(key) + len(rev) + len(origin)
    if value is not None and not _is_large(value):
        size_bytes += _BYTES_OBJECT_BYTES + len(value)
    if previous is not None:
        size_bytes += _TUPLE_BYTES + 2 * _BYTES_OBJECT_BYTES + len(previous[0]) + len(previous[2])
        if not _is_large(previous[1]):
            size_bytes += _BYTES_OBJECT_BYTES + len(previous[1])
    return size_bytes


def _large_previous_bytes(event: Event) -> int:
    previous = event[3]
    return _BYTES_OBJECT_BYTES + len(previous[1]) if previous is not None and _is_large(previous[1]) else 0


def _sum_large_previous(events: list[Event]) -> int:
    total = 0
    for fields in cast("list[tuple[WithOrigin | None, ...]]", events):  # so compiled code visits only one field
        previous = fields[3]
        if previous is not None and _is_large(previous[1]):
            total += xxh3_64_intdigest(previous[1])
    return total


def _is_well_formed(event: Event) -> bool:
    key, rev, _, previous, origin = event
    if previous is not None and not (is_rev(previous[0]) and is_packed_origin(previous[2])):
        return False
    return is_user_key(key) and is_rev(rev.removesuffix(UNDO_ONLY)) and is_packed_origin(origin)


def _packed_bytes(item: bytes) -> int:
    """Return the length in MessagePack of a byte string (formats bin 8, bin 16 and bin 32 of its specification)."""
    length = len(item)
    return length + (2 if length < 1 << 8 else 3 if length < 1 << 16 else 5)


def _array_header(length: int) -> bytes:
    return b"\xdc" + length.to_bytes(2)  # MessagePack's format array 16


class FlatChunk(NamedTuple):
    """A sealed chunk in a snapshot. `Chunk` describes the fields."""

    first: int
    data: bytes
    offsets: bytes
    large_values: list[bytes]
    checksum: int


@final
class Chunk:
    """Consecutive events. An event never changes or leaves, so a reader may keep a chunk that the list has dropped.

    Attributes:
        first: number of the first event.
        end: number after the last event.
        size_bytes: upper bound of the memory, without the large new values.
        large_values: empty, unless the chunk is sealed and has a large value. Then it has two items for each event: its
            new and its previous value if they are large, and otherwise empty strings.
        is_trusted: False for a chunk from a snapshot, until `is_well_formed` has passed it.
    """

    __slots__ = (
        "_checksum",
        "_data",
        "_events",
        "_offsets",
        "end",
        "first",
        "is_trusted",
        "large_values",
        "size_bytes",
    )

    def __init__(self, first: int) -> None:
        self.first = self.end = first
        self.size_bytes = 0
        self.large_values: list[bytes] = []
        self.is_trusted = True
        self._checksum = 0  # a sum of hashes, so that parts can be added and taken away
        self._events: list[Event] | None = []  # None once the chunk is sealed
        self._data = b""  # the items of the array
        self._offsets = array("I")  # of each event in `_data`, and of the end

    def extend(self, events: list[Event], *, seals: bool) -> None:
        """Add events to a chunk that is not sealed yet, and seal it if `seals` is True."""
        self._add_to_checksum(_sum_large_previous(events))
        self._append(events, seals=seals)

    def _add_to_checksum(self, amount: int) -> None:
        self._checksum = (self._checksum + amount) & _CHECKSUM_MASK

    def _hash_bytes(self) -> int:
        return xxh3_64_intdigest(self._data, xxh3_64_intdigest(self._offsets.tobytes()))

    def _hash_large_previous(self, count: int) -> int:
        """Return the part of the checksum that the large previous values of the first `count` events have."""
        if self._events is not None:
            return _sum_large_previous(self._events[:count])
        return sum([xxh3_64_intdigest(value) for value in self.large_values[1 : 2 * count : 2] if value])

    def _append(self, events: list[Event], *, seals: bool) -> None:
        assert self._events is not None, "the chunk is sealed"
        self._events.extend(events)
        self.end += len(events)
        if seals:
            self._seal(self._events)
        elif events:
            size_bytes = self.size_bytes or _CHUNK_BYTES
            for event in events:
                size_bytes += object_bytes(event) + _large_previous_bytes(event)
            self.size_bytes = size_bytes

    def _seal(self, events: list[Event]) -> None:
        """Encode all events in one call, which is several times faster than a call for each. So compute the offsets."""
        stored, offsets, offset = list[object](events), [0], 0
        for at, (key, rev, value, previous, origin) in enumerate(events):
            offset += 1 + _packed_bytes(key) + _packed_bytes(rev) + _packed_bytes(origin)
            offset += 1 if value is None or _is_large(value) else _packed_bytes(value)
            offset += 1 if previous is None else 1 + _packed_bytes(previous[0]) + _packed_bytes(previous[2])
            if previous is not None:
                offset += 1 if _is_large(previous[1]) else _packed_bytes(previous[1])
            offsets.append(offset)
            if (value is not None and _is_large(value)) or (previous is not None and _is_large(previous[1])):
                new = None if value is None else self._store_value(value, 2 * at)
                old = (
                    None if previous is None else (previous[0], self._store_value(previous[1], 2 * at + 1), previous[2])
                )
                stored[at] = (key, rev, new, old, origin)
        packed = _encode(stored)
        header_bytes = len(packed) - offset
        assert header_bytes == (1 if len(events) < 16 else 3), "the offsets are wrong"
        self._set_sealed(packed[header_bytes:], array("I", offsets))

    def _store_value(self, value: bytes, slot: int) -> bytes | int:
        if not _is_large(value):
            return value
        if not self.large_values:
            self.large_values = [b""] * (2 * (self.end - self.first))
        self.large_values[slot] = value
        return _LARGE

    def _set_sealed(self, data: bytes, offsets: "array[int]") -> None:
        self._events, self._data, self._offsets = None, data, offsets
        self._add_to_checksum(self._hash_bytes())
        self.size_bytes = _CHUNK_BYTES + len(data) + _OFFSET_BYTES * (self.end - self.first)
        if self.large_values:
            untrack(self.large_values)
            for at in range(self.end - self.first):
                self.size_bytes += self._count_large_bytes(at)

    def _count_large_bytes(self, at: int) -> int:
        """Return the memory that an event of a sealed chunk takes in `large_values`."""
        if not self.large_values:
            return 0
        previous = self.large_values[2 * at + 1]
        return 2 * _POINTER_BYTES + (_BYTES_OBJECT_BYTES + len(previous) if previous else 0)

    def get(self, number: int) -> Event:
        """Return an event of this chunk."""
        at = number - self.first
        assert at >= 0, "the event was dropped"
        if self._events is not None:
            return self._events[at]
        start: int = self._offsets[at]
        end: int = self._offsets[at + 1]
        stored: object = _decode_event(self._data[start:end])
        return self._restore(cast("_Stored", stored), at) if self.large_values else cast("Event", stored)

    def read(self, first: int, end: int) -> list[Event]:
        """Return the events with the numbers from `first` up to `end`. This is faster than `get` for each."""
        low, high = first - self.first, end - self.first
        assert low >= 0, "the event was dropped"
        if self._events is not None:
            return self._events[low:high]
        stored = _decode_events(_array_header(high - low) + self._data[self._offsets[low] : self._offsets[high]])
        if not self.large_values:
            return cast("list[Event]", stored)
        return [self._restore(each, low + at) for at, each in enumerate(stored)]

    def _restore(self, stored: _Stored, at: int) -> Event:
        key, rev, value, previous, origin = stored
        return (
            key,
            rev,
            None if value is None else self._restore_value(value, 2 * at),
            None if previous is None else (previous[0], self._restore_value(previous[1], 2 * at + 1), previous[2]),
            origin,
        )

    def _restore_value(self, value: bytes | int, slot: int) -> bytes:
        return value if isinstance(value, bytes) else self.large_values[slot]

    def number_after(self, revision: Revision) -> int:
        """Return the number of the first event after `revision`; `end` if there is none."""
        low, high = self.first, self.end
        while low < high:
            middle = (low + high) // 2
            if revision_of(self.get(middle)[1]) > revision:
                high = middle
            else:
                low = middle + 1
        return low

    def find_cut(self, size_bytes: int) -> int:
        """Return the number of the last event to drop in order to free `size_bytes`, or of the chunk's last event."""
        events, offsets = self._events, self._offsets
        for at in range(self.end - self.first):
            if events is None:
                size_bytes -= offsets[at + 1] - offsets[at] + _OFFSET_BYTES + self._count_large_bytes(at)
            else:
                size_bytes -= object_bytes(events[at]) + _large_previous_bytes(events[at])
            if size_bytes <= 0:
                return self.first + at
        return self.end - 1

    def copy_from(self, number: int) -> "Chunk":
        """Return a chunk without the events before `number`. It is sealed if this chunk is."""
        rest, at = Chunk(number), number - self.first
        rest._add_to_checksum(self._checksum - self._hash_large_previous(at))  # so an earlier damage stays visible
        if self._events is not None:
            rest._append(self._events[at:], seals=False)
        else:
            start: int = self._offsets[at]
            rest.end, rest.large_values = self.end, self.large_values[2 * at :]
            rest._add_to_checksum(-self._hash_bytes())
            rest._set_sealed(self._data[start:], array("I", [offset - start for offset in self._offsets[at:]]))
        return rest

    def count_kept_bytes(self) -> int:
        """Return an upper bound of the memory, with the large new values."""
        values = self.large_values if self._events is None else [event[2] or b"" for event in self._events]
        return self.size_bytes + sum(map(len, values))

    # --- snapshots ---

    def copy_sealed(self) -> "Chunk":
        """Return a sealed copy of a chunk that is not sealed yet."""
        sealed = Chunk(self.first)
        sealed._checksum = self._checksum
        sealed._append(self.read(self.first, self.end), seals=True)
        return sealed

    def flatten(self) -> FlatChunk:
        """Return the fields of a sealed chunk."""
        return FlatChunk(self.first, self._data, self._offsets.tobytes(), self.large_values, self._checksum)

    @staticmethod
    def from_flat(flat: FlatChunk) -> "Chunk | None":
        """Return a chunk that is not trusted yet. None if its checksum or the sizes of its fields are wrong."""
        chunk, count = Chunk(flat.first), len(flat.offsets) // _OFFSET_BYTES - 1
        if count < 0 or len(flat.offsets) % _OFFSET_BYTES or len(flat.large_values) not in (0, 2 * count):
            return None
        chunk.end, chunk.large_values, chunk.is_trusted = flat.first + count, flat.large_values, False
        chunk._set_sealed(flat.data, array("I", flat.offsets))
        chunk._add_to_checksum(chunk._hash_large_previous(count))
        return chunk if chunk._checksum == flat.checksum else None

    def is_well_formed(self) -> bool:
        """Return whether `extend` may have made this sealed chunk, so that no read of it fails."""
        try:
            stored = _decode_events(_array_header(self.end - self.first) + self._data)
            events = [self._restore(each, at) for at, each in enumerate(stored)]
        except (msgspec.DecodeError, IndexError):  # an `IndexError` means that a large value is missing
            return False
        again = Chunk(self.first)
        again._append(events, seals=True)
        return again._data == self._data and again._offsets == self._offsets and all(map(_is_well_formed, events))


@final
class EventList:
    """Events in log order. New ones are added at the end, and old ones are dropped from the front.

    Attributes:
        first: number of the first event.
        end: number of the next event.
        chunk_events: a chunk is sealed when its end is a multiple of this.
        damaged_through: last revision of the newest malformed chunk that was found; 0 if there is none.
    """

    def __init__(self, chunk_events: int = CHUNK_EVENTS) -> None:
        self.first = self.end = 0
        self.chunk_events: Final = chunk_events
        self.damaged_through = Revision(0)
        self._sealed: list[Chunk] = []
        self._last_revisions: list[Revision] = []  # of each sealed chunk
        self._sealed_bytes = 0
        self._open = Chunk(0)

    def __len__(self) -> int:
        return self.end - self.first

    @property
    def size_bytes(self) -> int:
        """Upper bound of the memory that the events take beside the map."""
        return self._sealed_bytes + self._open.size_bytes

    # --- reading ---

    def get(self, number: int) -> Event:
        """Return the event with this number, which must be at least `first`, and below `end`."""
        return self._find_chunk(number).get(number)

    def read(self, first: int, end: int) -> list[Event]:
        """Return the events with the numbers from `first` up to `end`. This is faster than `get` for each."""
        found: list[Event] = []
        assert end <= self.end, "the events do not exist yet"
        while first < end:
            chunk = self._find_chunk(first)
            found.extend(chunk.read(first, min(end, chunk.end)))
            first = chunk.end
        return found

    def read_each(self, numbers: list[int]) -> list[Event]:
        """Return the events with these ascending numbers. There must be at least one."""
        if numbers[-1] - numbers[0] == len(numbers) - 1:
            return self.read(numbers[0], numbers[-1] + 1)
        return [self.get(number) for number in numbers]

    def _find_chunk(self, number: int) -> Chunk:
        if number >= self._open.first:
            return self._open
        return self._use_sealed(number // self.chunk_events - self.first // self.chunk_events)

    def _use_sealed(self, at: int) -> Chunk:
        """Return a sealed chunk that can be read."""
        chunk = self._sealed[at]
        if chunk.is_trusted:
            return chunk
        revision = self._last_revisions[at]
        if chunk.is_well_formed() and revision_of(chunk.get(chunk.end - 1)[1]) == revision:
            chunk.is_trusted = True
            return chunk
        filler = self._sealed[at] = Chunk(chunk.first)
        event: Event = (b"?", b"%d%b" % (revision, UNDO_ONLY), None, None, NO_PACKED_ORIGIN)
        filler.extend([event] * (chunk.end - chunk.first), seals=True)
        self._sealed_bytes += filler.size_bytes - chunk.size_bytes
        self.damaged_through = max(self.damaged_through, revision)
        return filler

    def number_after(self, revision: Revision) -> int:
        """Return the number of the first event after `revision`; `end` if there is none."""
        at = bisect_right(self._last_revisions, revision)
        return (self._use_sealed(at) if at < len(self._sealed) else self._open).number_after(revision)

    def select(self, numbers: list[int]) -> "Selection":
        """Return the events with these ascending numbers, without decoding them. There must be at least one."""
        size = self.chunk_events
        starts = range(numbers[0] // size * size, numbers[-1] + 1, size)
        return Selection(numbers, [self._find_chunk(max(start, self.first)) for start in starts], size)

    def find_cut(self, size_bytes: int) -> int:
        """Return the number of the last event to drop in order to free about `size_bytes`, or of the newest event."""
        for chunk in self._sealed:
            if chunk.size_bytes >= size_bytes:
                return chunk.find_cut(size_bytes)
            size_bytes -= chunk.size_bytes
        return self._open.find_cut(size_bytes)

    # --- changing ---

    def extend(self, events: list[Event]) -> None:
        """Add events at the end."""
        at, room = 0, self.chunk_events - self.end % self.chunk_events
        while len(events) - at >= room:
            chunk = self._open
            chunk.extend(events[at : at + room], seals=True)
            at, room = at + room, self.chunk_events
            self._sealed.append(chunk)
            self._last_revisions.append(revision_of(events[at - 1][1]))
            self._sealed_bytes += chunk.size_bytes
            self._open = Chunk(chunk.end)
        self._open.extend(events[at:] if at else events, seals=False)
        self.end = self._open.end
        size = self.chunk_events
        assert len(self._sealed) == self.end // size - self.first // size, "an event's number tells its chunk"

    def drop_before(self, number: int) -> None:
        """Drop the events before `number`, which must be between `first` and `end`."""
        assert self.first <= number <= self.end, "only existing events are dropped"
        count = number // self.chunk_events - self.first // self.chunk_events
        self._sealed_bytes -= sum([chunk.size_bytes for chunk in self._sealed[:count]])
        del self._sealed[:count]
        del self._last_revisions[:count]
        self.first = number
        if number > self._open.first:
            self._open = self._open.copy_from(number)
        elif self._sealed and number > self._sealed[0].first:
            rest = self._use_sealed(0).copy_from(number)
            self._sealed_bytes += rest.size_bytes - self._sealed[0].size_bytes
            self._sealed[0] = rest

    def clear(self) -> list[Chunk]:
        """Drop all events, and return their chunks for `Garbage`.

        `Garbage` frees a fixed number of items at once. So a chunk is listed again for each item of `large_values`.
        """
        dropped: list[Chunk] = []
        for chunk in self._sealed:
            dropped.extend([chunk] * (1 + len(chunk.large_values)))
        self._sealed, self._last_revisions, self._sealed_bytes = [], [], 0
        self._open, self.first, self.damaged_through = Chunk(self.end), self.end, Revision(0)
        return dropped

    # --- snapshots ---

    def copy_chunks(self) -> tuple[list[Chunk], list[Revision], Chunk]:
        """Return the sealed chunks, their last revisions, and the newest events in a further sealed chunk."""
        return self._sealed.copy(), self.list_last_revisions(), self._open.copy_sealed()

    def list_last_revisions(self) -> list[Revision]:
        """Return the last revision of each sealed chunk."""
        return self._last_revisions.copy()

    def adopt(self, sealed: list[Chunk], last_revisions: list[Revision], newest: Chunk) -> None:
        """Replace all events by a result of `copy_chunks`. The chunks fit together, and `newest` is well-formed."""
        self._sealed, self._last_revisions = sealed, last_revisions
        self._sealed_bytes = sum([chunk.size_bytes for chunk in sealed])
        self._open = Chunk(newest.first)
        self._open.extend(newest.read(newest.first, newest.end), seals=False)
        self.first, self.end = sealed[0].first if sealed else newest.first, newest.end


@final
class Selection:
    """Some events of an `EventList`, to be read like a list. They stay readable after the list has dropped them.

    It takes 8 bytes for an event, so many watches can each hold their part of a long transaction.
    """

    def __init__(self, numbers: list[int], chunks: list[Chunk], chunk_events: int) -> None:
        self._numbers = array("q", numbers)
        self._chunks = chunks
        self._chunk_events = chunk_events

    def __len__(self) -> int:
        return len(self._numbers)

    def __iter__(self) -> Iterator[Event]:
        return map(self._get, self._numbers)

    @overload
    def __getitem__(self, at: int) -> Event: ...

    @overload
    def __getitem__(self, at: slice) -> list[Event]: ...

    def __getitem__(self, at: int | slice) -> Event | list[Event]:
        if isinstance(at, int):
            return self._get(self._numbers[at])
        return [self._get(number) for number in self._numbers[at]]

    def _get(self, number: int) -> Event:
        size = self._chunk_events
        return self._chunks[number // size - self._chunks[0].first // size].get(number)

    def count_dropped_bytes(self, events: EventList) -> int:
        """Return the memory of the chunks that the selection keeps, and that `events` has dropped."""
        return sum([chunk.count_kept_bytes() for chunk in self._chunks if chunk.first < events.first])

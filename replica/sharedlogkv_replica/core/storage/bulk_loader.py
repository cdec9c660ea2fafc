"""Fills an empty `SortedMap` faster than single writes do, because a new key copies no block. See ADR 20.

The keys are divided into ranges, and each range has a *run*. A run collects its entries (`entries.py`) in the order of
their arrival, in *pages*: blocks (`blocks.py`) that are not sorted. A full run is sorted and divided. At the end, one
run after the other is sorted and moved to the map. Each sort handles few keys, which suits the processor's cache.

Keys often ascend, as after a restore or with a counter in their names. Then a new run follows before a run is full, so
no run is divided. If all keys of a run have ascended, its pages become the map's blocks.

A small hash table in each run tells the page of a key, and a later write changes the key there. So a write returns the
previous value as in the map, and replaced or deleted entries take no memory.

No step handles more than two runs, so the time grows linearly, and no step is long. But a read of the map during the
load would sort all runs in one step.
"""

from array import array
from typing import TYPE_CHECKING, Final, final

from sharedlogkv_replica.core.packed_origins import PackedOrigin
from sharedlogkv_replica.core.storage import blocks
from sharedlogkv_replica.core.storage.bounds import Bounds
from sharedlogkv_replica.core.storage.entries import WithOrigin, key_at, size_at, tag_of
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK
from sharedlogkv_replica.core.storage.garbage import Garbage, untrack
from sharedlogkv_replica.core.storage.sorted_map import BLOCK_ENTRIES, SortedMap, divide

if TYPE_CHECKING:
    from mypy_extensions import i64  # see `bounds.py`

RUN_WEIGHT: Final = 6144
"""Most weight that is added to a run (`_weigh`). Each run has its own limit, between a half and all of this.
Otherwise evenly spread keys would fill all runs at the same time, and one batch would sort many of them."""

_NEW_RUN_SHARE: Final = 24  # a new run has about this part of the highest weight
_ASCENDING_RUN_SHARE: Final = 4  # ascending keys fill this part, which leaves room for later keys among them
_ASCENDING_KEYS: Final = 8  # random keys hardly ever have such a streak
_SMALL_RUN_SHARE: Final = 96  # a run with less than this part is merged with its neighbour

# A cell of a table has a *mark* of seven bits of the key's hash, and then 1 + the number of the page.
_MARK_MASK: Final = 0x7F << 9
_PAGE_MASK: Final = (1 << 9) - 1
_CELL_BITS: Final = 13
_CELL_MASK: Final = (1 << _CELL_BITS) - 1
_FREE: Final = 0
_DELETED: Final = _PAGE_MASK  # above the number of pages
_EMPTY_TABLE: Final = bytes(2 << _CELL_BITS)


@final
class _Run:
    """The entries of one range of keys.

    Attributes:
        pages: the full pages. They have the size of the map's blocks, which can therefore take over their memory.
        tail: the entries of the next page.
        room: weight that may still be added. A deletion does not raise it, because the cell stays in use.
        weight: weight of the entries.
        highest_key: the highest key that was added.
        streak: number of consecutive new keys, up to the latest, that have raised `highest_key`.
        is_sorted: True if all keys have arrived in ascending order.
    """

    __slots__ = ("_table", "highest_key", "is_sorted", "pages", "room", "streak", "tail", "weight")

    def __init__(self, entries: list[bytes], limit: int) -> None:
        self._table: Final = array("H", _EMPTY_TABLE)
        self.pages: Final[list[bytes]] = []
        self.tail: Final[list[bytes]] = []
        self.room, self.weight = limit, 0
        self.highest_key, self.streak, self.is_sorted = b"", 0, True
        untrack(self.pages)
        for entry in entries:
            self.write(key_at(entry, 0), entry)

    def write(self, key: bytes, entry: bytes) -> bytes | None:
        """Replace the entry of a key, and return the previous one. An empty `entry` deletes the key."""
        code: i64 = hash(key)
        cell, mark = code & _CELL_MASK, code >> _CELL_BITS & _MARK_MASK
        while True:
            content: i64 = self._table[cell]
            if content == _FREE:
                break
            if content & _MARK_MASK == mark and content != _DELETED:
                previous = self._replace((content & _PAGE_MASK) - 1, key, entry)
                if previous is not None:
                    if not entry:
                        self._table[cell] = _DELETED
                    self._add_weight(_weigh(entry) - _weigh(previous))
                    return previous
            cell = (cell + 1) & _CELL_MASK
        if entry:
            self._table[cell] = mark + len(self.pages) + 1
            self._add_weight(_weigh(entry))
            if key > self.highest_key:
                self.highest_key, self.streak = key, self.streak + 1
            else:
                self.streak, self.is_sorted = 0, False
            self.tail.append(entry)
            if len(self.tail) == BLOCK_ENTRIES:
                self.pages.append(blocks.pack(self.tail))
                self.tail.clear()
        return None

    def _add_weight(self, growth: int) -> None:
        self.weight += growth
        if growth > 0:
            self.room -= growth

    def _replace(self, number: int, key: bytes, entry: bytes) -> bytes | None:
        """Do the work of `write` in the page with this number. Return None if the page lacks the key."""
        if number < len(self.pages):
            page = self.pages[number]
            index, at = blocks.find(page, key)
            if at == blocks.NOT_FOUND:
                return None
            self.pages[number] = blocks.splice(page, index, at, removes=True, entry=entry)
            return page[at : at + size_at(page, at)]
        tag = tag_of(key)
        for index, previous in enumerate(self.tail):
            if previous[0] == tag and key_at(previous, 0) == key:
                self.tail[index : index + 1] = [entry] if entry else []
                return previous
        return None

    def sort(self) -> list[bytes]:
        """Return the entries in the order of their keys."""
        entries: list[bytes] = []
        for page in self.pages:
            entries.extend(blocks.unpack(page))
        entries.extend(self.tail)
        entries.sort(key=_key_as_text)
        return entries


@final
class BulkLoader:
    """Takes the writes for an empty map. The map is complete once `move_slice` has returned False.

    Args:
        target: the map.
        run_weight: from `_SMALL_RUN_SHARE` to `RUN_WEIGHT`.

    Attributes:
        hash_sum: the sum of `hash_entry` over the entries that were moved to the map.
    """

    __slots__ = ("_bounds", "_length", "_run_weight", "_runs", "_target", "hash_sum")

    def __init__(self, target: SortedMap, run_weight: int = RUN_WEIGHT) -> None:
        assert len(target) == 0, "only an empty map can be loaded"
        self._target: Final = target
        self._run_weight: Final = run_weight
        self._bounds: Final = Bounds([b""])
        self._runs: Final = [_Run([], run_weight)]
        self._length = self.hash_sum = 0

    def __len__(self) -> int:
        return self._length

    @property
    def spare_bytes(self) -> int:
        """Approximate memory of the runs beside their entries."""
        return len(_EMPTY_TABLE) * len(self._runs)

    def put(self, key: bytes, rev: bytes, value: bytes, origin: PackedOrigin) -> WithOrigin | None:
        """See `SortedMap.put`."""
        return self._write(key, self._target.codec.encode(key, rev, value, origin))

    def pop(self, key: bytes) -> WithOrigin | None:
        """See `SortedMap.pop`."""
        return self._write(key, b"")

    def move_slice(self) -> bool:
        """Move the first run to the map, and return whether runs remain. No write may follow."""
        run, target = self._runs.pop(0), self._target
        members = [*run.pages, blocks.pack(run.tail)] if run.is_sorted else target.pack(run.sort())
        for block in members:
            self.hash_sum = (self.hash_sum + target.codec.sum_hashes(block, blocks.first_entry_at(block))) & HASH_MASK
        target.extend(members)
        return bool(self._runs)

    def abandon(self, garbage: Garbage) -> None:
        """Leave the remaining runs to `garbage`. The map must be cleared, too."""
        garbage.add([self._runs])  # freed last
        for run in self._runs:
            garbage.add([run.pages, run.tail])

    def _write(self, key: bytes, entry: bytes) -> WithOrigin | None:
        assert len(self._runs) == len(self._bounds.keys), "a write came after `move_slice`"
        number = self._bounds.find(key)
        run = self._runs[number]
        if entry and self._begins_run(run, key):
            number, run = number + 1, _Run([], self._choose_limit(key))
            self._runs.insert(number, run)
            self._bounds.replace(number, number, [key])
        previous = run.write(key, entry)
        if entry:
            self._length += 1
            if run.room <= 0:
                self._rebuild(number, number + 1)
        elif previous is not None and run.weight < self._run_weight // _SMALL_RUN_SHARE and len(self._runs) > 1:
            left = max(0, number - 1)
            self._rebuild(left, left + 2)
        if previous is None:
            return None
        self._length -= 1
        return self._target.codec.release(previous, 0)

    def _begins_run(self, run: _Run, key: bytes) -> bool:
        """Return whether `key` continues the ascending keys of `run`, and `run` has its share of them."""
        is_long = run.streak >= _ASCENDING_KEYS and run.weight * _ASCENDING_RUN_SHARE >= self._run_weight
        return is_long and key > run.highest_key

    def _choose_limit(self, bound: bytes) -> int:
        return self._run_weight - hash(bound) % (self._run_weight // 2)

    def _rebuild(self, first: int, end: int) -> None:
        """Replace the runs from `first` to `end` by new runs of equal length."""
        entries = [entry for run in self._runs[first:end] for entry in run.sort()]
        weight = sum([run.weight for run in self._runs[first:end]])
        parts = divide(entries, max(1, len(entries) * self._run_weight // (_NEW_RUN_SHARE * weight + 1)))
        bounds = [self._bounds.keys[first], *[key_at(part[0], 0) for part in parts[1:]]]
        self._runs[first:end] = [_Run(part, self._choose_limit(bounds[number])) for number, part in enumerate(parts)]
        self._bounds.replace(first, end, bounds)


def _weigh(entry: bytes) -> int:
    """Return 1 for each begun 256 bytes, so that a run's weight limits both its table and its memory."""
    return (len(entry) + 255) >> 8


def _key_as_text(entry: bytes) -> str:
    """Return a text with the order of the entry's key. Python sorts such texts much faster than bytes."""
    return key_at(entry, 0).decode("latin-1")

"""Fills an empty `SortedMap` faster than single writes do, because it copies no block for a write. See ADR 20.

The keys are divided into ranges. Each range has a *run*: a buffer to which its entries (`entries.py`) are appended, and
a small hash table. The table finds the previous value of a key, so a write has the same result as in the map. A full
run is sorted and divided. At the end, one run after the other is sorted and moved to the map.

No step handles more than two runs, so the time grows linearly, and no step is long. A run is measured by *weight*:

| what | weight | so that |
|---|---|---|
| an entry | its size, and at least `_MIN_WEIGHT` | neither the buffer nor the table overflows |
| a replaced or deleted entry | `_DEAD_FACTOR` times its size, in addition | dead entries take little memory |
"""

from array import array
from typing import Final, final

from sharedlogkv_replica.core.storage.bounds import Bounds
from sharedlogkv_replica.core.storage.entries import SLOT_BYTES, Versioned, key_at, size_at
from sharedlogkv_replica.core.storage.garbage import Garbage
from sharedlogkv_replica.core.storage.sorted_map import SortedMap

RUN_WEIGHT: Final = 768 << 10
"""Highest weight of a run. Each run has its own limit, between a half and all of this. Otherwise evenly spread keys
would fill all runs at the same time, and one batch would sort many of them."""

_MIN_WEIGHT: Final = 256
_DEAD_FACTOR: Final = 16
_NEW_RUN_SHARE: Final = 8  # a new run has about this part of the highest weight
_SMALL_RUN_SHARE: Final = 24  # a run whose live entries have less than this part of its limit is merged

# A cell of a table has twelve bits of the key's hash, and 1 + the place of the entry in the buffer.
_CELLS: Final = 4096
_PLACES: Final = 1 << 20
_FREE: Final = 0
_DELETED: Final = _PLACES - 1
_HASH_MASK: Final = (1 << 24) - 1
_EMPTY_TABLE: Final = bytes(4 * _CELLS)


@final
class _Run:
    """The entries of one range of keys, in the order of their arrival."""

    __slots__ = ("buffer", "dead_places", "limit", "live_weight", "table", "weight")

    def __init__(self, limit: int) -> None:
        self.limit: Final = limit
        self.buffer = bytearray()
        self.table: Final = array("I", _EMPTY_TABLE)
        self.dead_places: Final = array("I")
        self.weight = self.live_weight = 0

    def write(self, key: bytes, entry: bytes) -> bytes | None:
        """Replace the entry of a key, and return the previous one. An empty `entry` deletes the key."""
        code = hash(key) & _HASH_MASK
        cell, mark, previous = code % _CELLS, code // _CELLS, None
        while True:
            content: int = self.table[cell]
            if content == _FREE:
                break
            if content // _PLACES == mark and content != _DELETED:
                previous = self._release(content % _PLACES - 1, key)
                if previous is not None:
                    break
            cell = (cell + 1) % _CELLS
        if entry:
            self.table[cell] = mark * _PLACES + len(self.buffer) + 1
            self.buffer += entry
            self.weight += _weigh(entry)
            self.live_weight += _weigh(entry)
        elif previous is not None:
            self.table[cell] = _DELETED
        return previous

    def _release(self, at: int, key: bytes) -> bytes | None:
        """Mark the entry at this place as dead, and return it; None if it has another key."""
        size = size_at(bytes(self.buffer[at : at + SLOT_BYTES]), 0)
        entry = bytes(self.buffer[at : at + size])
        if key_at(entry, 0) != key:
            return None
        self.dead_places.append(at)
        self.weight += _DEAD_FACTOR * size
        self.live_weight -= _weigh(entry)
        return entry

    def copy_to(self, entries: dict[bytes, bytes]) -> None:
        """Add the live entries to `entries`, by key."""
        data, dead_places, at = bytes(self.buffer), set(self.dead_places), 0
        while at < len(data):
            end = at + size_at(data, at)
            if not dead_places or at not in dead_places:
                entries[key_at(data, at)] = data[at:end]
            at = end


@final
class BulkLoader:
    """Takes the writes for an empty map. The map is complete once `move_slice` has returned False.

    Args:
        target: the map.
        run_weight: at most `RUN_WEIGHT`.
    """

    __slots__ = ("_bounds", "_length", "_run_weight", "_runs", "_target")

    def __init__(self, target: SortedMap, run_weight: int = RUN_WEIGHT) -> None:
        assert len(target) == 0, "only an empty map can be loaded"
        self._target: Final = target
        self._run_weight: Final = run_weight
        self._bounds: Final = Bounds([b""])
        self._runs: Final = [_Run(run_weight)]
        self._length = 0

    def __len__(self) -> int:
        return self._length

    @property
    def spare_bytes(self) -> int:
        """Approximate memory of the runs beside their live entries: the tables, and as much for the buffers."""
        return 2 * len(_EMPTY_TABLE) * len(self._runs)

    def put(self, key: bytes, rev: bytes, value: bytes) -> Versioned | None:
        """See `SortedMap.put`."""
        return self._write(key, self._target.codec.encode(key, rev, value))

    def pop(self, key: bytes) -> Versioned | None:
        """See `SortedMap.pop`."""
        return self._write(key, b"")

    def move_slice(self) -> bool:
        """Move the first run to the map, and return whether runs remain. No write may follow."""
        entries: dict[bytes, bytes] = {}
        self._runs.pop(0).copy_to(entries)
        self._target.extend([entries[key] for key in sorted(entries)])
        return bool(self._runs)

    def abandon(self, garbage: Garbage) -> None:
        """Leave the remaining runs to `garbage`. The map must be cleared, too."""
        garbage.add_buffers([run.buffer for run in self._runs])
        garbage.add([self._runs])

    def _write(self, key: bytes, entry: bytes) -> Versioned | None:
        assert len(self._runs) == len(self._bounds.keys), "a write came after `move_slice`"
        number = self._bounds.find(key)
        run = self._runs[number]
        previous = run.write(key, entry)
        if entry:
            self._length += 1
        if previous is not None and run.live_weight < run.limit // _SMALL_RUN_SHARE and len(self._runs) > 1:
            left = max(0, number - 1)
            self._rebuild(left, left + 2)
        elif run.weight > run.limit:
            self._rebuild(number, number + 1)
        if previous is None:
            return None
        self._length -= 1
        return self._target.codec.release(previous, 0)

    def _rebuild(self, first: int, end: int) -> None:
        """Replace the runs from `first` to `end` by new runs of equal weight, without the dead entries."""
        entries: dict[bytes, bytes] = {}
        weight = 0
        for old in self._runs[first:end]:
            old.copy_to(entries)
            weight += old.live_weight
        run_count = max(1, weight * _NEW_RUN_SHARE // self._run_weight)
        new_weight = weight // run_count
        bounds = [self._bounds.keys[first]]
        run = self._create_run(bounds[0])
        runs = [run]
        for key in sorted(entries):
            if run.weight >= new_weight:
                run = self._create_run(key)
                bounds.append(key)
                runs.append(run)
            run.write(key, entries[key])
        self._bounds.replace(first, end, bounds)
        self._runs[first:end] = runs

    def _create_run(self, bound: bytes) -> _Run:
        return _Run(self._run_weight - hash(bound) % (self._run_weight // 2))


def _weigh(entry: bytes) -> int:
    return max(_MIN_WEIGHT, len(entry))

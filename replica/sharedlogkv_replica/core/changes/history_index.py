"""An index of the history by key, so that a watch that catches up does not look at the events of other keys.

The events are divided into blocks, by their numbers. The first search of a block sorts its keys, and all later searches
share the order. So a block without events of a range costs a watch one bisection.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.changes.event_list import EventList
from sharedlogkv_replica.core.changes.history import History, is_undo_only

BLOCK_EVENTS: Final = 1024
_GROUP_KEYS: Final = 16


@final
class _Block:
    """The events with the numbers from `first` up to `end`, in the order of their keys.

    It keeps only the last key of each group of keys, and reads the other ones from the events.
    """

    def __init__(self, events: EventList, first: int, end: int) -> None:
        decoded = events.read(first, end)
        keys = [event[0] for event in decoded]
        places = [at for at, event in enumerate(decoded) if not is_undo_only(event)]
        places.sort(key=keys.__getitem__)
        self.first: Final = first
        self.end: Final = end
        self._events = events
        self._places = array("H", places)
        self._last_keys = [keys[place] for place in places[_GROUP_KEYS - 1 :: _GROUP_KEYS]]

    def find(self, ranges: Sequence[KeyRange]) -> list[int]:
        """Return the numbers of the events in `ranges`, in ascending order."""
        places, numbers = self._places, list[int]()
        for start, end in ranges:
            low = self._count_below(start)
            if low < len(places) and (end is None or self._key_at(low) < end):
                high = len(places) if end is None else self._count_below(end)
                numbers.extend([self.first + place for place in places[low:high]])
        numbers.sort()
        return numbers

    def _count_below(self, key: bytes) -> int:
        low = bisect_left(self._last_keys, key) * _GROUP_KEYS
        high = min(low + _GROUP_KEYS - 1, len(self._places))
        while low < high:
            middle = (low + high) // 2
            if self._key_at(middle) < key:
                low = middle + 1
            else:
                high = middle
        return low

    def _key_at(self, at: int) -> bytes:
        return self._events.get(self.first + self._places[at])[0]


@final
class HistoryIndex:
    """The index of one history. For each event of a searched block, it takes 6 bytes and a sixteenth of the key."""

    def __init__(self, history: History) -> None:
        self._events = history.events
        self._blocks: dict[int, _Block] = {}  # by number

    def search(self, ranges: Sequence[KeyRange], first: int, *, max_new_blocks: int) -> Iterator[tuple[list[int], int]]:
        """Find the events in `ranges` block by block, without undo-only ones. The history must not change meanwhile.

        Args:
            ranges: the keys.
            first: number of the event at which the search begins.
            max_new_blocks: the search ends after it has sorted this many blocks.

        Yields:
            The numbers of the events in one block, and the number at which the block ends.
        """
        events = self._events
        while first < events.end and max_new_blocks > 0:
            number = first // BLOCK_EVENTS
            begin, end = max(number * BLOCK_EVENTS, events.first), min((number + 1) * BLOCK_EVENTS, events.end)
            block = self._blocks.get(number)
            if block is None or block.first != begin or block.end != end:
                block = self._blocks[number] = _Block(events, begin, end)
                max_new_blocks -= 1
            found = block.find(ranges)
            yield found[bisect_left(found, first) :], end
            first = end

    def trim(self) -> None:
        """Drop the blocks that the history has dropped."""
        oldest = self._events.first // BLOCK_EVENTS
        self._blocks = {number: block for number, block in self._blocks.items() if number >= oldest}

"""An index of the history by key, so that a watch that catches up does not look at the events of other keys.

The events are divided into blocks, by their number in the log's order. The first search of a block sorts its keys, and
all later searches share them. So a block without events of a range costs a watch two bisections.
"""

from array import array
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.changes.history import History, is_undo_only
from sharedlogkv_replica.core.storage.store import Event

BLOCK_EVENTS: Final = 1024


@final
class _Block:
    """The keys of one block in byte order, with the places of their events in the block."""

    def __init__(self, events: list[Event], first_place: int) -> None:
        """Index `events`. The first one has `first_place`, which is above 0 if the history has dropped earlier ones."""
        keys = [event[0] for event in events]
        order = sorted([at for at, event in enumerate(events) if not is_undo_only(event)], key=keys.__getitem__)
        self.keys: Final = [keys[at] for at in order]
        self.places: Final = array("H", [first_place + at for at in order])
        self.end_place: Final = first_place + len(events)

    def find(self, ranges: Sequence[KeyRange]) -> list[int]:
        """Return the places of the events in `ranges`, in ascending order."""
        keys, places = self.keys, list[int]()
        for start, end in ranges:
            places.extend(self.places[bisect_left(keys, start) : len(keys) if end is None else bisect_left(keys, end)])
        places.sort()
        return places


@final
class HistoryIndex:
    """The index of one history. It takes 10 bytes for each event of a block that was searched."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._blocks: dict[int, _Block] = {}  # by number

    def search(
        self, ranges: Sequence[KeyRange], first: int, *, max_new_blocks: int
    ) -> Iterator[tuple[list[Event], int]]:
        """Yield the events in `ranges` block by block, without undo-only ones. The history must not change meanwhile.

        Args:
            ranges: the keys.
            first: index in `History.events` at which the search begins.
            max_new_blocks: the search ends after it has sorted this many blocks.

        Yields:
            The events in one block, and the index in `History.events` at which the block ends.
        """
        events, dropped = self._history.events, self._history.dropped_event_count
        while first < len(events) and max_new_blocks > 0:
            number = (dropped + first) // BLOCK_EVENTS
            begin = number * BLOCK_EVENTS - dropped  # negative if the history has dropped a part of the block
            end = min(begin + BLOCK_EVENTS, len(events))
            block = self._blocks.get(number)
            if block is None or begin + block.end_place < end:
                block = self._blocks[number] = _Block(events[max(begin, 0) : end], max(-begin, 0))
                max_new_blocks -= 1
            places = block.find(ranges)
            yield [events[begin + place] for place in places[bisect_left(places, first - begin) :]], end
            first = end

    def trim(self) -> None:
        """Drop the blocks that the history has dropped."""
        oldest = self._history.dropped_event_count // BLOCK_EVENTS
        self._blocks = {number: block for number, block in self._blocks.items() if number >= oldest}

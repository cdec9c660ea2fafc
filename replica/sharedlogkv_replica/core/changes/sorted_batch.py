"""The events of one batch in the order of their keys, so that many ranges can find theirs quickly."""

from typing import Final, TypeAlias, final

from sharedlogkv_replica.core.changes.history import is_undo_only, revision_of_event
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Event

Run: TypeAlias = tuple[int, int]
"""Start and end of a slice of sorted keys."""

_GROUP_KEYS: Final = 32  # see `SortedBatch.find_earliest`


@final
class SortedBatch:
    """New events, sorted by key. So the events of a range are a *run*, which two bisections find.

    Attributes:
        keys: the keys of the events in byte order. Events that only serve past reads are left out.
        first_number: number of the first event in the history.
        last_revision: revision of the last event.
    """

    def __init__(self, events: list[Event], first_number: int) -> None:
        keys = [event[0] for event in events]
        self._events = events
        self._places = sorted([at for at, event in enumerate(events) if not is_undo_only(event)], key=keys.__getitem__)
        self.keys: Final = [keys[at] for at in self._places]
        self.first_number: Final = first_number
        self.last_revision: Final = revision_of_event(events[-1])
        self._group_minimums: list[int] = []  # the lowest of `_places` in each group of keys

    def find_earliest(self, runs: list[Run]) -> Event:
        """Return the first event of these runs in log order. A long run is searched in groups of keys."""
        places, size = self._places, _GROUP_KEYS
        if not self._group_minimums:
            self._group_minimums = [min(places[at : at + size]) for at in range(0, len(places), size)]
        earliest = len(self._events)
        for first, end in runs:
            low, high = first // size + 1, end // size  # the groups within the run
            if low < high:
                candidates = places[first : low * size] + self._group_minimums[low:high] + places[high * size : end]
            else:
                candidates = places[first:end]
            candidates.append(earliest)
            earliest = min(candidates)
        return self._events[earliest]

    def select(self, runs: list[Run]) -> list[int]:
        """Return the places in the batch of the events of these runs, in log order."""
        places: list[int] = []
        for first, end in runs:
            places.extend(self._places[first:end])
        places.sort()
        return places

    def revision_at(self, place: int) -> Revision:
        """Return the revision of the event at this place in the batch."""
        return revision_of_event(self._events[place])

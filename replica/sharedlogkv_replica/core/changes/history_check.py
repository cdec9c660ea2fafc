"""Checks the events of a snapshot against the map, which a digest from the log has confirmed.

Each value that an event has written is either still in the map, or the previous value of a later event. So these two
sums of `hash_entry` are equal for the revisions that the history has:

    the new values of the events  =  the previous values of the events + the entries of the map

The check needs no memory for a key. It finds a write that is changed, missing or invented, a missing deletion of such a
write, and events out of order. It can't see the values from before the history, which only the checksums of the chunks
cover (`event_list.py`).

It takes short steps: first through the events, then through the map. Both change meanwhile:

- A new event may replace an entry. Its previous value counts if the scan of the map has not reached its key yet.
- The history may drop events before the check has read them. So the revisions are divided into *stretches* with sums of
  their own, and such a stretch does not count.

A foreign record replaces a value in its undo-only event. Its rewrite names this value again, which does not count.
"""

from bisect import bisect_left
from typing import Final, final

from sharedlogkv_replica.core.changes.history import History, is_undo_only
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.core.storage.entry_hash import hash_entry
from sharedlogkv_replica.core.storage.store import Event, Store

STEP_BYTES: Final = 2 << 20
"""A step ends after it has hashed this much."""
_ITEM_BYTES: Final = 4096  # an event or a key takes as long as hashing this much


@final
class HistoryCheck:
    """Checks the events that `history` has now.

    Attributes:
        problem: the fault of the events; empty if none was found.
    """

    def __init__(self, store: Store, history: History) -> None:
        self.problem = ""
        self._store = store
        self._history = history
        self._restarts = history.restarts
        self._after: int = history.oldest_revision  # the check covers the revisions above this one
        self._through: int = history.revision
        inner = {each for each in history.events.list_last_revisions() if self._after < each < self._through}
        self._bounds: list[int] = [self._after, *sorted(inner), self._through]  # of the stretches
        self._differences = [0] * len(self._bounds)  # for the stretch that ends at each bound
        self._next_event = history.events.number_after(history.oldest_revision)
        self._end_event = history.events.end
        self._last_revision = self._after
        self._undone_key = b""  # of the last event, if it is undo-only
        self._next_key = b""
        self._room_bytes = 0

    def step(self) -> bool:
        """Continue the check, and return whether to call again."""
        history, events = self._history, self._history.events
        if history.restarts != self._restarts:
            return False
        if self._next_event < events.first:
            self._after, self._next_event = history.oldest_revision, events.first
        self._room_bytes = STEP_BYTES
        is_finished = history.oldest_revision >= self._through
        while not is_finished and self._room_bytes > 0:
            if self._next_event < events.end:
                self._read_events()
            elif self._scan_map():
                self._compare()
                is_finished = True
        if events.damaged_through:
            self.problem = f"the events up to revision {events.damaged_through} are malformed"
        return not is_finished and not self.problem

    def _read_events(self) -> None:
        events = self._history.events
        end = min(events.end, (self._next_event // events.chunk_events + 1) * events.chunk_events)
        for event in events.read(self._next_event, end):
            self._add_event(event)
            self._next_event += 1
            if self._room_bytes <= 0:
                return

    def _add_event(self, event: Event) -> None:
        key, rev, value, previous, _ = event
        revision, is_ordinary = revision_of(rev), not is_undo_only(event)
        self._room_bytes -= _ITEM_BYTES
        if self._next_event < self._end_event and not self._last_revision <= revision <= self._through:
            self.problem = f"the events after revision {self._last_revision} are out of order"
        self._last_revision = revision
        if is_ordinary and value is not None:
            self._add_value(key, rev, value, 1)
        is_rewrite = is_ordinary and key == self._undone_key
        if previous is not None and not is_rewrite and key >= self._next_key:
            self._add_value(key, previous[0], previous[1], -1)
        self._undone_key = b"" if is_ordinary else key

    def _scan_map(self) -> bool:
        """Visit the next keys, and return whether they were the last ones."""
        foreign = self._history.hidden_by_foreign
        for key, found in self._store.scan(self._next_key, None):
            if self._room_bytes <= 0:
                self._next_key = key
                return False
            self._room_bytes -= _ITEM_BYTES
            if key not in foreign:
                self._add_value(key, found[0], found[1], -1)
        return True

    def _add_value(self, key: bytes, rev: bytes, value: bytes, sign: int) -> None:
        revision = revision_of(rev)
        if self._after < revision <= self._through:
            self._room_bytes -= len(value)
            self._differences[bisect_left(self._bounds, revision)] += sign * hash_entry(key, rev, value)

    def _compare(self) -> None:
        bounds = self._bounds
        for at in range(1, len(bounds)):
            if self._differences[at] and bounds[at - 1] >= self._after:
                self.problem = f"the events from revision {bounds[at - 1] + 1} to {bounds[at]} contradict the map"

"""Feeds: the latest events of each watched range. All watches of the same ranges share one feed.

A watch has no queue. It stores only the last revision that it has read, like a consumer offset:

| revision of the watch | it reads |
|---|---|
| at least `Feed.oldest_revision` | its feed, which has only the events of its ranges |
| lower, but within the history | the history, with an index (`core/changes/history_index.py`) |
| lower than both | nothing: `HistoryGone`, unless its ranges were quiet (`core/changes/quiet_ranges.py`) |

So a slow watch costs no memory. A watch of a quiet range survives any number of other writes, because its feed loses no
event when the history drops some. If the feed overflows, each watch notes where its unread events begin
(`Watch.quiet_through`), and needs the history only from there on.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple, TypeAlias, final

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.changes.event_list import Selection
from sharedlogkv_replica.core.changes.history import History, revision_of_event
from sharedlogkv_replica.core.changes.history_index import HistoryIndex
from sharedlogkv_replica.core.changes.range_tree import RangeTree
from sharedlogkv_replica.core.changes.sorted_batch import Run, SortedBatch
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Event

FEED_EVENTS: Final = 256
"""A feed keeps up to twice this number of events. Then it drops the older ones, and keeps about this number."""

COPIED_EVENTS: Final = 10_000
"""The feeds list at most this many events of one batch, in equal shares. A feed with more events overflows."""

READ_BYTES: Final = 64 << 10
"""A read stops at the first end of a transaction after this many bytes."""

SEARCH_BLOCKS: Final = 256  # blocks of the history that one read may search
SEARCH_NEW_BLOCKS: Final = 4  # blocks that one read may sort

_DECODED_EVENTS: Final = 32  # a read decodes this many events at once
_EVENT_JSON_BYTES: Final = 64  # beside its key and its values

MAX_INDEX_ENTRIES: Final = 50_000
"""Limit of the index's entries for feeds of several ranges (`replication/state/watches.py`)."""
INDEX_ENTRY_BYTES: Final = 320

Ranges: TypeAlias = tuple[KeyRange, ...]


class Changes(NamedTuple):
    """The events of one transaction, or of merged revisions (`core/changes/history.py`), in the ranges of a feed.

    Attributes:
        first_revision: revision of the first event that was read. It is lower only if revisions are merged.
        revision: revision of the store after these events.
        events: the events, one for each key. A transaction that exceeds a read is not decoded yet.
    """

    first_revision: Revision
    revision: Revision
    events: list[Event] | Selection


@final
class Watch:
    """A cursor into the events of some ranges.

    Attributes:
        feed: the latest events of its ranges.
        revision: the watch has read all events up to this revision.
        quiet_through: the ranges have no unread event up to this revision. It is kept apart from `revision`, because
            a restart of the history resets it.
        with_previous: True if it needs the previous values of the events.
        on_ready: called in a round (`replication/state/watches.py`) when a read may return something new. It must not
            raise.
        has_lost_map: True if the map was dropped while the watch was open.
        takes_last_write: True if its next event may come from the map (`core/changes/quiet_ranges.py`).
    """

    __slots__ = ("feed", "has_lost_map", "on_ready", "quiet_through", "revision", "takes_last_write", "with_previous")

    def __init__(self, feed: "Feed", revision: Revision, with_previous: bool, on_ready: Callable[[], None]) -> None:
        self.feed = feed
        self.revision = revision
        self.quiet_through = Revision(0)
        self.with_previous = with_previous
        self.on_ready = on_ready
        self.has_lost_map = False
        self.takes_last_write = False


@final
class Feed:
    """The latest events in some ranges.

    Attributes:
        serial: rises with each new feed.
        ranges: the ranges; they ascend, and do not overlap.
        numbers: the numbers in the history of all events in the ranges after `oldest_revision`.
        revisions: the revisions of these events.
        watches: the open watches, in the order of their start.
    """

    def __init__(self, serial: int, ranges: Ranges, revision: Revision) -> None:
        self.serial: Final = serial
        self.ranges: Final = ranges
        self.numbers: Final = array("q")
        self.revisions: Final = array("q")
        self.watches: Final[dict[Watch, None]] = {}
        self.oldest_revision = revision

    def add(self, batch: SortedBatch, runs: list[Run], max_events: int) -> None:
        """Append the events in `runs`. If they exceed `max_events`, they are only in the history."""
        count = 0
        for first, end in runs:
            count += end - first
        if count > max_events:
            self._note_quiet(batch, runs)
            self.clear()
            self.oldest_revision = max(self.oldest_revision, batch.last_revision)
            return
        is_full = len(self.numbers) + count > 2 * FEED_EVENTS
        if is_full:
            self._note_quiet(batch, runs)
        places = batch.select(runs)
        self.numbers.fromlist([batch.first_number + place for place in places])
        self.revisions.fromlist([batch.revision_at(place) for place in places])
        if is_full:
            self.forget(bisect_right(self.revisions, self.revisions[-FEED_EVENTS]))

    def _note_quiet(self, batch: SortedBatch, runs: list[Run]) -> None:
        """Tell each watch that reads the feed where its unread events begin: in the feed, or else in the new runs."""
        revisions = self.revisions
        quiet_through: dict[Revision, Revision] = {}  # by the revision of a watch; many watches have the same
        for watch in self.watches:
            if watch.revision < self.oldest_revision:
                continue
            if watch.revision not in quiet_through:
                at = bisect_right(revisions, watch.revision)
                first_unread = revisions[at] if at < len(revisions) else revision_of_event(batch.find_earliest(runs))
                quiet_through[watch.revision] = Revision(first_unread - 1)
            watch.quiet_through = quiet_through[watch.revision]

    def forget(self, count: int) -> None:
        """Drop the oldest `count` events, which must end with a whole transaction."""
        if count:
            self.oldest_revision = max(self.oldest_revision, Revision(self.revisions[count - 1]))
            del self.numbers[:count]
            del self.revisions[:count]

    def clear(self) -> None:
        """Drop all events."""
        del self.numbers[:]
        del self.revisions[:]


@final
class Feeds:
    """The feeds of one history, and an index that finds the feeds of a key. It has one entry for each range.

    Attributes:
        history_index: finds the events of a range in the history.
    """

    def __init__(self, history: History) -> None:
        self._history = history
        self._feeds: dict[Ranges, Feed] = {}
        self._last_serial = 0
        self._index: RangeTree[Feed] = RangeTree()
        self.history_index: Final = HistoryIndex(history)
        self._last_read: _Read | None = None

    def open(self, ranges: Ranges) -> Feed:
        """Return the feed of these ranges. Create it if there is none."""
        feed = self._feeds.get(ranges)
        if feed is not None:
            return feed
        self._last_serial += 1
        feed = self._feeds[ranges] = Feed(self._last_serial, ranges, self._history.revision)
        for key_range in ranges:
            self._index.add(key_range, feed)
        return feed

    def close(self, feed: Feed) -> None:
        """Remove a feed that no watch uses any more."""
        del self._feeds[feed.ranges]
        self._last_read = None
        feed.clear()  # a cache of encoded lines may still refer to the feed
        for key_range in feed.ranges:
            self._index.remove(key_range, feed)

    def add(self, events: list[Event]) -> set[Feed]:
        """Add the events that the history has just added to their feeds. Return the feeds that got any."""
        self._last_read = None
        if not self._feeds or not events:
            return set()
        assert len(events) <= len(self._history.events), "the history gets the events first"
        batch = SortedBatch(events, self._history.events.end - len(events))
        found = self._index.find_runs(batch.keys)
        max_events = min(2 * FEED_EVENTS, COPIED_EVENTS // max(len(found), 1))
        for feed, runs in found.items():
            feed.add(batch, runs, max_events)
        return set(found)

    def trim(self) -> None:
        """Drop the events that the history has dropped for lack of room."""
        self._last_read = None
        self.history_index.trim()
        for feed in self._feeds.values():
            feed.forget(bisect_left(feed.numbers, self._history.events.first))

    def restart(self) -> None:
        """Drop all events. Call it when the history may have missed events, which may belong to any feed."""
        self._last_read = None
        self.history_index.trim()
        for feed in self._feeds.values():
            feed.clear()
            feed.oldest_revision = self._history.revision
            for watch in feed.watches:
                watch.quiet_through = Revision(0)

    def read(self, watch: Watch) -> tuple[list[Changes], Revision]:
        """Return the next changes of a watch, and the revision up to which they are complete.

        Watches that read the same changes one after the other get the same list, so the caller must not change it.

        Raises:
            HistoryGone: some events after the revision of the watch are no longer known.
        """
        history, feed, with_previous = self._history, watch.feed, watch.with_previous
        after = max(watch.revision, watch.quiet_through)
        is_in_feed = after >= feed.oldest_revision
        if not is_in_feed and after < history.oldest_revision:
            history.require_events(watch.revision, with_previous=with_previous)
        if with_previous:
            history.require_previous(watch.revision)
        last = self._last_read
        if last is not None and last.feed is feed and last.matches(after, with_previous, history.revision):
            return last.found, last.reached
        collector = _Collector(history, with_previous=with_previous)
        if is_in_feed:
            collector.add(feed.numbers[bisect_right(feed.revisions, after) :].tolist())
            reached = max(after, history.revision)
        else:
            reached = self._search(feed.ranges, after, collector)
        found = collector.finish()
        if not history.has_every_change:
            found = [each if each.first_revision == each.revision else _merge_events(each) for each in found]
        reached = found[-1].revision if collector.is_full else reached
        self._last_read = _Read(feed, after, with_previous, history.revision, found, reached)
        return found, reached

    def _search(self, ranges: Ranges, after: Revision, collector: "_Collector") -> Revision:
        """Pass the history's events in `ranges` to `collector`. Return the revision up to which the search got."""
        history, index = self._history, self.history_index
        events, blocks = history.events, 0
        end = events.number_after(after)
        for found, block_end in index.search(ranges, end, max_new_blocks=SEARCH_NEW_BLOCKS):
            collector.add(found)
            end, blocks = block_end, blocks + 1
            if collector.is_full or blocks == SEARCH_BLOCKS:
                break
        if collector.is_full or end == events.end:
            return max(after, history.revision)
        reached = history.visible_at(revision_of_event(events.get(end - 1)))
        last = events.number_after(reached)  # the rest of this transaction is in the next blocks
        for found in _until(index.search(ranges, end, max_new_blocks=last - end), last):
            collector.add(found[: bisect_left(found, last)])
        return reached


@final
class _Read:
    """The arguments and the result of `Feeds.read`."""

    def __init__(
        self, feed: Feed, after: Revision, with_previous: bool, at: Revision, found: list[Changes], reached: Revision
    ) -> None:
        self.feed, self.found, self.reached = feed, found, reached
        self._after, self._with_previous, self._at = after, with_previous, at

    def matches(self, after: Revision, with_previous: bool, at: Revision) -> bool:
        return after == self._after and with_previous == self._with_previous and at == self._at


def _until(blocks: Iterable[tuple[list[int], int]], last: int) -> Iterable[list[int]]:
    """Yield the results of a search, up to the block with the event number `last`."""
    for found, end in blocks:
        yield found
        if end >= last:
            return


@final
class _Collector:
    """Groups consecutive events into changes, until they have `READ_BYTES`.

    Attributes:
        is_full: True once an event was left out. The last of the changes is then complete.
    """

    def __init__(self, history: History, *, with_previous: bool) -> None:
        self.is_full = False
        self._history = history
        self._with_previous = with_previous
        self._size_bytes = 0
        self._found: list[Changes] = []
        self._last_numbers: list[int] = []  # of all events of the last changes
        self._last_events: list[Event] = []  # the decoded ones

    def add(self, numbers: list[int]) -> None:
        """Add the events with these ascending numbers."""
        events, at = self._history.events, 0
        while at < len(numbers) and self._size_bytes < READ_BYTES:
            group = numbers[at : at + _DECODED_EVENTS]
            at += self._add_decoded(group, events.read_each(group))
        if at < len(numbers):  # only the rest of the last transaction, which may be long
            end = bisect_left(numbers, events.number_after(self._found[-1].revision))
            self._last_numbers.extend(numbers[at:end])
            self.is_full = self.is_full or end < len(numbers)

    def _add_decoded(self, numbers: list[int], events: list[Event]) -> int:
        """Add events until the changes have `READ_BYTES`. Return their count."""
        history, found = self._history, self._found
        for at, event in enumerate(events):
            if self._size_bytes >= READ_BYTES:
                return at
            own_revision = revision_of_event(event)
            revision = history.visible_at(own_revision)
            if not found or found[-1].revision != revision:
                self._last_numbers, self._last_events = [], []
                found.append(Changes(own_revision, revision, self._last_events))
            self._last_numbers.append(numbers[at])
            self._last_events.append(event)
            self._size_bytes += sent_bytes(event, self._with_previous)
        return len(events)

    def finish(self) -> list[Changes]:
        """Return the changes."""
        found = self._found
        if len(self._last_numbers) > len(self._last_events):
            selection = self._history.events.select(self._last_numbers)
            found[-1] = Changes(found[-1].first_revision, found[-1].revision, selection)
        return found


def sent_bytes(event: Event, with_previous: bool) -> int:
    """Return the approximate size of an event in a watch."""
    key, _, value, previous, _ = event
    previous_bytes = len(previous[1]) if with_previous and previous is not None else 0
    return _EVENT_JSON_BYTES + len(key) + len(value or b"") + previous_bytes


def _merge_events(changes: Changes) -> Changes:
    """Return merged revisions with one event for each key: its last value, and its first previous value.

    A key that was created and deleted keeps its deletion. Another replica may have shown the key to the client.
    """
    merged: dict[bytes, Event] = {}
    for event in changes.events:
        key, rev, value, _, origin = event
        merged[key] = (key, rev, value, merged[key][3], origin) if key in merged else event
    return Changes(changes.first_revision, changes.revision, list(merged.values()))

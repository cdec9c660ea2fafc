"""Feeds: the latest events of each watched range. All watches of the same ranges share one feed.

A watch has no queue. It stores only the last revision that it has read, like a consumer offset:

| revision of the watch | it reads |
|---|---|
| at least `Feed.oldest_revision` | its feed, which has only the events of its ranges |
| lower, but within the history | the history, in slices |
| lower than both | nothing: it gets `HistoryGone` |

So a slow watch costs no memory. A watch of a quiet range survives any number of other writes, because its feed loses no
event when the history drops some.
"""

from bisect import bisect_right
from typing import Final, NamedTuple, TypeAlias, final

from sharedlogkv_replica.core.authorization import KeyRange
from sharedlogkv_replica.core.history import History, index_after, is_undo_only, revision_of_event
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.store import Event
from sharedlogkv_replica.errors import Overloaded

FEED_EVENTS: Final = 256
"""A feed keeps between this number of events and twice as many."""

READ_EVENTS: Final = 1000
READ_BYTES: Final = 64 << 10
"""A read stops at the first end of a transaction after this many events or bytes."""

MAX_INDEX_ENTRIES: Final = 1_000_000
"""Limit of the size of the index. Only very many different ranges that overlap each other reach it."""

Ranges: TypeAlias = tuple[KeyRange, ...]


class Changes(NamedTuple):
    """The events of one transaction, or of merged revisions (`core/history.py`), in the ranges of a feed.

    Attributes:
        first_revision: revision of the first event that was read. It is lower only if revisions are merged.
        revision: revision of the store after these events.
        events: the events, one for each key.
    """

    first_revision: Revision
    revision: Revision
    events: list[Event]


@final
class Feed:
    """The latest events in some ranges.

    Attributes:
        ranges: the ranges; they ascend, and do not overlap.
        events: all events in the ranges after `oldest_revision`.
    """

    def __init__(self, ranges: Ranges, revision: Revision) -> None:
        self.ranges: Final = ranges
        self.events: Final[list[Event]] = []
        self.oldest_revision = revision

    def contains(self, key: bytes) -> bool:
        """Return whether `key` is in one of the ranges."""
        return any(start <= key and (end is None or key < end) for start, end in self.ranges)

    def forget_through(self, revision: Revision) -> None:
        """Drop the events up to and including `revision`."""
        count = index_after(self.events, revision)
        if count:
            self.oldest_revision = max(self.oldest_revision, revision_of_event(self.events[count - 1]))
            del self.events[:count]


@final
class Feeds:
    """The feeds of one history, and an index that finds the feeds of a key.

    The bounds of all ranges divide the keys into segments. Segment `i` begins at `_bounds[i]`, and `_segments[i]` has
    the feeds that contain it. So one bisection finds all feeds of an event.
    """

    def __init__(self, history: History, *, max_index_entries: int = MAX_INDEX_ENTRIES) -> None:
        self._history = history
        self._max_index_entries = max_index_entries
        self._feeds: dict[Ranges, Feed] = {}
        self._bounds: list[bytes] = [b""]
        self._segments: list[set[Feed]] = [set()]
        self._index_entries = 0

    def open(self, ranges: Ranges) -> Feed:
        """Return the feed of these ranges. Create it if there is none.

        Raises:
            Overloaded: the index has no room for another feed.
        """
        feed = self._feeds.get(ranges)
        if feed is not None:
            return feed
        if self._index_entries > self._max_index_entries:
            raise Overloaded("too many overlapping ranges are watched at this replica; retry on another one")
        feed = self._feeds[ranges] = Feed(ranges, self._history.revision)
        for start, end in ranges:
            first = self._split_at(start)
            last = len(self._bounds) if end is None else self._split_at(end)
            for segment in self._segments[first:last]:
                segment.add(feed)
            self._index_entries += last - first
        return feed

    def close(self, feed: Feed) -> None:
        """Remove a feed that no watch uses any more."""
        del self._feeds[feed.ranges]
        feed.events.clear()  # a cache of encoded lines may still refer to the feed
        for start, end in feed.ranges:
            first = bisect_right(self._bounds, start) - 1
            last = len(self._bounds) if end is None else bisect_right(self._bounds, end) - 1
            for segment in self._segments[first:last]:
                segment.remove(feed)
            self._index_entries -= last - first
            self._join_at(last)
            self._join_at(first)

    def _split_at(self, key: bytes) -> int:
        """Return the index of the segment that begins at `key`. Split a segment if there is none."""
        at = bisect_right(self._bounds, key) - 1
        if self._bounds[at] == key:
            return at
        self._bounds.insert(at + 1, key)
        self._segments.insert(at + 1, set(self._segments[at]))
        self._index_entries += len(self._segments[at])
        return at + 1

    def _join_at(self, at: int) -> None:
        """Join a segment with the one before it if both have the same feeds."""
        if 0 < at < len(self._segments) and self._segments[at] == self._segments[at - 1]:
            self._index_entries -= len(self._segments[at])
            del self._bounds[at], self._segments[at]

    def add(self, events: list[Event]) -> set[Feed]:
        """Add new events of the history to their feeds. Return the feeds that got any."""
        changed: set[Feed] = set()
        for event in events:
            if is_undo_only(event):
                continue
            for feed in self._segments[bisect_right(self._bounds, event[0]) - 1]:
                feed.events.append(event)
                changed.add(feed)
        for feed in changed:
            if len(feed.events) > 2 * FEED_EVENTS:
                feed.forget_through(revision_of_event(feed.events[-FEED_EVENTS]))
        return changed

    def trim(self) -> None:
        """Drop the events that the history has dropped for lack of room, so that their values are freed."""
        for feed in self._feeds.values():
            feed.forget_through(self._history.oldest_revision)

    def restart(self) -> None:
        """Drop all events. Call it when the history may have missed events, which may belong to any feed."""
        for feed in self._feeds.values():
            feed.events.clear()
            feed.oldest_revision = self._history.revision

    def read(self, feed: Feed, after: Revision, *, with_previous: bool) -> tuple[list[Changes], Revision]:
        """Return the next changes after the revision `after`, and the revision up to which they are complete.

        Raises:
            HistoryGone: some events after this revision are no longer known.
        """
        history = self._history
        is_in_feed = after >= feed.oldest_revision
        if not is_in_feed:
            history.require_events(after, with_previous=with_previous)
        elif with_previous:
            history.require_previous(after)
        events = feed.events if is_in_feed else history.events
        found: list[Changes] = []
        first, size_bytes, reached = index_after(events, after), 0, after
        for at in range(first, len(events)):
            event = events[at]
            own_revision = revision_of_event(event)
            revision = history.visible_at(own_revision)
            if revision != reached and (at - first >= READ_EVENTS or size_bytes >= READ_BYTES):
                break
            reached = revision
            if is_in_feed or (feed.contains(event[0]) and not is_undo_only(event)):
                if not found or found[-1].revision != revision:
                    found.append(Changes(own_revision, revision, []))
                found[-1].events.append(event)
                size_bytes += _sent_bytes(event, with_previous)
        else:
            reached = max(after, history.revision)
        return found if history.has_every_change else [_merge_events(changes) for changes in found], reached


def _sent_bytes(event: Event, with_previous: bool) -> int:
    key, _, value, previous = event
    return len(key) + len(value or b"") + (len(previous[1]) if with_previous and previous is not None else 0)


def _merge_events(changes: Changes) -> Changes:
    """Return merged revisions with one event for each key: its last value, and its first previous value.

    A key that was created and deleted keeps its deletion. Another replica may have shown the key to the client.
    """
    merged: dict[bytes, Event] = {}
    for key, rev, value, previous in changes.events:
        merged[key] = (key, rev, value, merged[key][3] if key in merged else previous)
    return Changes(changes.first_revision, changes.revision, list(merged.values()))

"""A map with its history and its feeds, without a log."""

from collections.abc import Mapping

from sharedlogkv_replica.core.changes.feeds import Feeds
from sharedlogkv_replica.core.changes.history import DEFAULT_LIMIT_BYTES, History
from sharedlogkv_replica.core.records import Entry, Offset, Revision, records_from
from sharedlogkv_replica.core.revisions import build_rev
from sharedlogkv_replica.core.storage.store import Event, Store


class RecordedStore:
    """A map whose changes go to a history and to feeds, as in `HistoryRecorder`."""

    def __init__(self, limit_bytes: int = DEFAULT_LIMIT_BYTES) -> None:
        self.store = Store()
        self.history = History(limit_bytes)
        self.feeds = Feeds(self.history)

    def commit(self, changes: Mapping[bytes, bytes | None]) -> list[Event]:
        """Apply a transaction at the next revision, and return its events. None deletes a key."""
        revision, entries, events = Revision(self.history.revision + 1), list[Entry](), list[Event]()
        for key, value in changes.items():
            previous = self.store.get(key)
            rev = build_rev(revision, None if previous is None else previous[0], deletes=value is None)
            entries.append(Entry(key, value, rev))
        self.store.apply(records_from(Offset(0), entries), events)
        self.history.add(events, revision)
        self.feeds.add(events)
        if self.history.size_bytes > self.history.limit_bytes:
            self.history.trim()
            self.feeds.trim()
        return events

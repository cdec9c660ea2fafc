"""Changes in a temporary file. They may arrive in any order, and are read in the order of their revisions."""

import contextlib
import itertools
from collections.abc import Iterator
from datetime import datetime
from operator import itemgetter
from typing import Any, Final

from sharedlogkv.client.database import open_database
from sharedlogkv.client.model import Change, Event, Item, to_bytes, to_key

_SCHEMA: Final = """
    CREATE TABLE events (
        revision INTEGER, time TEXT, user TEXT, key BLOB, version INTEGER, lease TEXT, is_selected INTEGER, value BLOB,
        UNIQUE (key, revision)
    );
    CREATE INDEX selected ON events (revision) WHERE is_selected;
"""
_MAX_INTEGER: Final = (1 << 63) - 1
_ROW: Final = "SELECT revision, time, user, key, version, lease, value FROM events"


class ChangeTable:
    """The selected changes. The table also keeps other events, which only serve as the neighbours of a value."""

    def __init__(self, files: contextlib.ExitStack) -> None:
        self._database = files.enter_context(open_database(_SCHEMA))

    def __iter__(self) -> Iterator[Change]:
        rows = self._database.execute(f"{_ROW} WHERE is_selected ORDER BY revision, rowid")
        return (_build_change(list(group)) for _, group in itertools.groupby(rows, itemgetter(0, 1, 2)))

    def __bool__(self) -> bool:
        return self.find_newest(1) is not None

    def add(self, change: Change, *, is_selected: bool) -> None:
        """Add the events of a change, and their previous values."""
        time = change.time and change.time.isoformat()
        for event in change.events:
            key, item = to_bytes(event.key), event.item
            version, lease, value = (None, None, None) if item is None else (int(item.version), item.lease, item.value)
            row = (change.revision, time, change.user, key, version, lease, is_selected, value)
            self._database.execute("INSERT OR REPLACE INTO events VALUES (?, ?, ?, ?, ?, ?, ?, ?)", row)
            if event.previous is not None:
                statement = "INSERT OR IGNORE INTO events (revision, key, is_selected, value) VALUES (?, ?, 0, ?)"
                self._database.execute(statement, (int(event.previous.version), key, event.previous.value))

    def drop_later(self, change: Change, *, through: int) -> None:
        """Drop the events of the keys of `change` that are after it, up to the revision `through`."""
        rows = [(to_bytes(event.key), change.revision, through) for event in change.events]
        self._database.executemany("DELETE FROM events WHERE key = ? AND revision > ? AND revision <= ?", rows)

    def deselect_through(self, revision: int) -> None:
        """Leave out the changes up to a revision."""
        self._database.execute("UPDATE events SET is_selected = 0 WHERE is_selected AND revision <= ?", (revision,))

    def find_newest(self, count: int) -> int | None:
        """Return the oldest revision of the `count` newest changes; None if there are fewer."""
        query = "SELECT DISTINCT revision FROM events WHERE is_selected ORDER BY revision DESC LIMIT 1 OFFSET ?"
        row = self._database.execute(query, (min(count - 1, _MAX_INTEGER),)).fetchone()
        return None if row is None else int(row[0])

    def find_deletion(self, key: bytes) -> Change | None:
        """Return the last change of a key if it is a deletion, with only its event."""
        rows = self._database.execute(f"{_ROW} WHERE key = ? AND +is_selected ORDER BY revision DESC LIMIT 1", (key,))
        return next((_build_change([row]) for row in rows if row[-1] is None), None)

    def read_keys(self) -> Iterator[bytes]:
        """Yield the changed keys, in order."""
        rows = self._database.execute("SELECT DISTINCT key FROM events WHERE +is_selected ORDER BY key")
        return (key for (key,) in rows)

    def read_changes(self, key: bytes) -> Iterator[Change]:
        """Yield the changes of a key, oldest first, with only its events."""
        rows = self._database.execute(f"{_ROW} WHERE key = ? AND +is_selected ORDER BY revision", (key,))
        return (_build_change([row]) for row in rows)

    def find_neighbours(self, key: bytes, revision: int) -> tuple[bytes | None, bytes | None]:
        """Return the last known value of a key before a revision, and its next selected value."""
        values = "SELECT value FROM events WHERE key = :key AND value IS NOT NULL"
        before = f"{values} AND revision < :revision ORDER BY revision DESC LIMIT 1"
        after = f"{values} AND revision > :revision AND +is_selected ORDER BY revision LIMIT 1"
        row = self._database.execute(f"SELECT ({before}), ({after})", {"key": key, "revision": revision}).fetchone()
        return row[0], row[1]


def _build_change(rows: list[Any]) -> Change:
    revision, text, user = rows[0][:3]
    time = None if text is None else datetime.fromisoformat(text)
    events = [
        Event(to_key(key), None if value is None else Item(to_key(key), value, version, lease, time, user))
        for _, _, _, key, version, lease, value in rows
    ]
    return Change(revision, tuple(events), time, user)

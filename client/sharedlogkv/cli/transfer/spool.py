"""A sorted map in a temporary file, which keeps the memory constant however many keys a command handles."""

import contextlib
from collections.abc import Iterator
from typing import Final

from sharedlogkv.client.database import Database, open_database

_SCHEMA: Final = "CREATE TABLE entries (key BLOB PRIMARY KEY, origin BLOB, value BLOB)"


class Spool:
    """Keys with values. An *origin* is a text about the place that a key came from."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def __contains__(self, key: bytes) -> bool:
        return self._database.execute("SELECT 1 FROM entries WHERE key = ?", (key,)).fetchone() is not None

    def has_prefix(self, prefix: bytes) -> bool:
        """Return whether a key begins with `prefix`."""
        row = self._database.execute("SELECT min(key) FROM entries WHERE key >= ?", (prefix,)).fetchone()
        return row[0] is not None and bool(row[0].startswith(prefix))

    def add(self, key: bytes, value: bytes = b"", origin: str = "") -> bool:
        """Add a key. Return False, and change nothing, if it exists."""
        row = key, origin.encode(errors="surrogateescape"), value
        added = self._database.execute("INSERT OR IGNORE INTO entries VALUES (?, ?, ?)", row).rowcount
        self._count += added
        return bool(added)

    def get(self, key: bytes) -> tuple[bytes, str]:
        """Return the value and the origin of a key. Raises `KeyError` if it is missing."""
        row = self._database.execute("SELECT value, origin FROM entries WHERE key = ?", (key,)).fetchone()
        if row is None:
            raise KeyError(key)
        return row[0], row[1].decode(errors="surrogateescape")

    def read_items(self, *, descending: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """Return the keys with their values, in the order of the keys."""
        return self._database.execute(f"SELECT key, value FROM entries ORDER BY key {'DESC' if descending else 'ASC'}")


@contextlib.contextmanager
def open_spool() -> Iterator[Spool]:
    """Yield an empty spool."""
    with open_database(_SCHEMA, cache_bytes=2 << 20) as database:
        yield Spool(database)

"""The temporary database that keeps the memory constant, however many keys a command handles."""

import contextlib
from collections.abc import Iterator
from typing import TYPE_CHECKING, TypeAlias

from sharedlogkv.client.errors import StoreError

if TYPE_CHECKING:
    import sqlite3

Database: TypeAlias = "sqlite3.Connection"


@contextlib.contextmanager
def open_database(schema: str, *, cache_bytes: int = 32 << 20) -> Iterator[Database]:
    """Yield a new database. Its file has no name, so not even a killed process leaves values behind."""
    import sqlite3  # noqa: PLC0415 -- some builds of Python lack it, and other commands must work there

    try:
        with contextlib.closing(sqlite3.connect("")) as database:
            database.executescript(f"PRAGMA journal_mode = OFF; PRAGMA cache_size = -{cache_bytes >> 10}; {schema}")
            yield database
    except sqlite3.OperationalError as error:
        raise StoreError(f"can't use a temporary file: {error}; set TMPDIR to a folder with room") from error

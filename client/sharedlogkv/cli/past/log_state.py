"""Rebuilds a past state from the changes that `GET /v1/past` sends. A temporary file keeps the memory constant."""

import contextlib
import json
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from sharedlogkv.cli.origins import join_origins
from sharedlogkv.cli.past.scans import encode_point, open_database, read_scan
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.cli.terminal.text import format_duration
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import PAGE_ITEMS, Json, parse_member
from sharedlogkv.client.transport import Transport

if TYPE_CHECKING:
    import sqlite3

PAGE_BYTES: Final = 1 << 20
CLOCK_TOLERANCE_SECONDS: Final = 60

_SCHEMA: Final = """
    CREATE TABLE items (name BLOB PRIMARY KEY, document TEXT) WITHOUT ROWID;
    CREATE TABLE leases (name BLOB PRIMARY KEY, document TEXT) WITHOUT ROWID;
    CREATE TABLE expiries (lease TEXT PRIMARY KEY, time TEXT) WITHOUT ROWID;
"""


class LogState:
    """The keys of a prefix at one revision. Items and leases have the form of `GET /v1/backup/...`."""

    def __init__(self, database: "sqlite3.Connection", revision: int) -> None:
        self.revision = revision
        self._database = database

    def count_keys(self) -> int:
        """Return the number of keys."""
        return int(self._database.execute("SELECT count(document) FROM items").fetchone()[0])

    def find_expiry(self, lease: str) -> datetime | None:
        """Return when the lease of a key with a time to live of its own was going to expire; None for other leases."""
        row = self._database.execute("SELECT time FROM expiries WHERE lease = ?", (lease,)).fetchone()
        return None if row is None else datetime.fromisoformat(row[0])

    async def read_items(self, *, after: bytes = b"") -> AsyncIterator[list[Json]]:
        """Yield pages of the items above the key `after`, in the order of the keys."""
        for page in self._read_pages("items", after):
            yield page

    async def read_leases(self) -> AsyncIterator[list[Json]]:
        """Yield pages of the leases. There are none unless the prefix is empty."""
        for page in self._read_pages("leases", b""):
            yield page

    def _read_pages(self, table: str, after: bytes) -> Iterator[list[Json]]:
        query = f"SELECT document FROM {table} WHERE name > ? AND document IS NOT NULL ORDER BY name"
        page, size_bytes = list[str](), 0
        for (document,) in self._database.execute(query, (after,)):
            page.append(document)
            size_bytes += len(document)
            if len(page) == PAGE_ITEMS or size_bytes >= PAGE_BYTES:
                yield json.loads(f"[{','.join(page)}]")
                page, size_bytes = [], 0
        if page:
            yield json.loads(f"[{','.join(page)}]")


@contextlib.asynccontextmanager
async def open_log_state(
    transport: Transport, scope: Scope, point: Point, *, consistency: str | None
) -> AsyncIterator[LogState]:
    """Yield the state of the keys in `scope` at `point`. Raises `HistoryGone` if it is out of reach."""
    query = {"prefix": scope.name or None, "end": scope.end, "at": encode_point(point), "consistency": consistency}
    with open_database(_SCHEMA) as database:
        began = datetime.now(UTC)
        last_line = await _apply_changes(database, transport, Request("GET", "/v1/past", query))
        if isinstance(point, datetime) and consistency == "linearizable" and "newestTime" in last_line:
            _note_clock(datetime.fromisoformat(last_line["newestTime"]), began)
        yield LogState(database, int(last_line["revision"]))


async def find_revision(transport: Transport, scope: Scope, moment: datetime) -> int:
    """Return the store's revision at a moment, by the log. Raises `HistoryGone` if it is out of reach."""
    async with open_log_state(transport, scope, moment, consistency="eventual") as state:
        return state.revision


def _note_clock(newest: datetime, now: datetime) -> None:
    """Warn if the clocks differ. After a linearizable read, the log's last record is a recent heartbeat or barrier."""
    seconds = (newest - now).total_seconds()
    if abs(seconds) > CLOCK_TOLERANCE_SECONDS:
        difference = f"{format_duration(abs(seconds))} {'ahead of' if seconds > 0 else 'behind'}"
        streams.note(f"the log's clock is {difference} this machine's, and moments count by the log's clock")


async def _apply_changes(database: "sqlite3.Connection", transport: Transport, request: Request) -> Json:
    """Keep the last change of each key and lease in `database`. Return the last line, which has the revision."""
    async with contextlib.aclosing(read_scan(transport, request)) as lines:
        while "revision" not in (line := await anext(lines)):
            items = [(parse_member(each, "key"), _encode(each, "version")) for each in join_origins(line)]
            leases = [(each["id"].encode(), _encode(each, "ttl")) for each in line["leases"]]
            database.executemany("INSERT OR REPLACE INTO items VALUES (?, ?)", items)
            database.executemany("INSERT OR REPLACE INTO leases VALUES (?, ?)", leases)
            database.executemany("INSERT OR REPLACE INTO expiries VALUES (:id, :time)", line.get("expiries", ()))
    return line


def _encode(change: Json, member: str) -> str | None:
    """Return the JSON of a change; None for a deletion, which lacks `member`."""
    return json.dumps(change) if member in change else None

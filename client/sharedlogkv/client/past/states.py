"""The keys at one revision: listed from a replica's memory, or rebuilt from the changes that `GET /v1/past` sends."""

import contextlib
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

from sharedlogkv.client.database import open_database
from sharedlogkv.client.errors import HistoryGone
from sharedlogkv.client.model import PAGE_ITEMS, Consistency, Json, parse_member
from sharedlogkv.client.past.pages import Page, join_origins, read_pages
from sharedlogkv.client.past.sources import Point, Sources, encode_point
from sharedlogkv.client.retries import logger
from sharedlogkv.client.transport import DOUBT_MESSAGE

LIST_PATH: Final = "/v1/kv"
PAGE_BYTES: Final = 1 << 20

_WITHOUT_LOSS: Final = ("compaction may have removed", "the times in the log are out of order")
"""The beginnings of the doubts that no known loss causes. A replica of 0.4.0 sends the others without being asked."""

_SCHEMA: Final = """
    CREATE TABLE items (name BLOB PRIMARY KEY, document TEXT) WITHOUT ROWID;
    CREATE TABLE leases (name BLOB PRIMARY KEY, document TEXT) WITHOUT ROWID;
    CREATE TABLE expiries (lease TEXT PRIMARY KEY, time TEXT) WITHOUT ROWID;
"""


class LogState:
    """The result of a scan, in a temporary file. Items and leases have the form of `GET /v1/backup/...`."""

    def __init__(self, files: contextlib.ExitStack) -> None:
        self.last_line: Json = {"revision": 0}
        self._database = files.enter_context(open_database(_SCHEMA))

    def apply(self, line: Json) -> None:
        """Keep the last change of each key and lease."""
        items = [(parse_member(each, "key"), _encode(each, "version")) for each in join_origins(line)]
        leases = [(each["id"].encode(), _encode(each, "ttl")) for each in line["leases"]]
        self._database.executemany("INSERT OR REPLACE INTO items VALUES (?, ?)", items)
        self._database.executemany("INSERT OR REPLACE INTO leases VALUES (?, ?)", leases)
        self._database.executemany("INSERT OR REPLACE INTO expiries VALUES (:id, :time)", line.get("expiries", ()))

    def count_keys(self) -> int:
        """Return the number of keys."""
        return int(self._database.execute("SELECT count(document) FROM items").fetchone()[0])

    def find_expiry(self, lease: str) -> datetime | None:
        """Return when the lease of a key with a time to live of its own was going to expire; None for other leases."""
        row = self._database.execute("SELECT time FROM expiries WHERE lease = ?", (lease,)).fetchone()
        return None if row is None else datetime.fromisoformat(row[0])

    async def read_pages(self, kind: str, after: bytes = b"") -> AsyncIterator[Page]:
        """Yield the `items` or the `leases` above a name, in order. Only a state of all keys has leases."""
        query = f"SELECT document FROM {kind} WHERE name > ? AND document IS NOT NULL ORDER BY name"
        page, size_bytes = list[str](), 0
        for (document,) in self._database.execute(query, (after,)):
            page.append(document)
            size_bytes += len(document)
            if len(page) == PAGE_ITEMS or size_bytes >= PAGE_BYTES:
                yield Page({kind: json.loads(f"[{','.join(page)}]")})
                page, size_bytes = [], 0
        if page:
            yield Page({kind: json.loads(f"[{','.join(page)}]")})


@dataclass(slots=True)
class State:
    """The keys at one revision. `async for` yields each key with the JSON of its item, in order, and can be repeated.

    Attributes:
        sources: the requests.
        revision: the revision.
        log: None as long as the replica's memory has sufficed.
        keys: the number of keys that the last iteration has yielded.
        doubt: why the state may lack keys, once it was read. It has each present key that has not changed since.
        is_before_beginning: True if the wanted moment is before the store's first record.
    """

    sources: Sources
    revision: int
    log: LogState | None = None
    keys: int = 0
    doubt: str = ""
    is_before_beginning: bool = False
    _expiries: LogState | None = None

    async def __aiter__(self) -> AsyncIterator[tuple[bytes, Json]]:
        self.keys = 0
        async for page in self.read_pages():
            for item in join_origins(page.document):
                self.keys += 1
                yield parse_member(item, "key"), item

    async def read_pages(self, path: str = LIST_PATH) -> AsyncIterator[Page]:
        """Yield the pages of the list `path`. If the memory loses the revision, the log supplies the rest."""
        last_key = b""
        if self.log is None:
            query = {**self.sources.as_range, "revision": self.revision, "consistency": "eventual"}
            with contextlib.suppress(HistoryGone):
                async for page in read_pages(self.sources.store.transport, path, query, self.sources.headers):
                    self._accept(page.doubt)
                    if page.document["items"]:
                        last_key = parse_member(page.document["items"][-1], "key")
                        yield page
                return
            self.log = await scan_state(self.sources, self.revision, needs_leases=path != LIST_PATH)
        self.check_log(self.log)
        async for page in self.log.read_pages("items", last_key):
            yield page

    async def find_expiry(self, lease: str) -> datetime | None:
        """See `LogState`. Only the log has the expiries, so it is read at the first question."""
        if self._expiries is None:
            try:
                log = None if self.log is None or "omitsLeases" in self.log.last_line else self.log
                self._expiries = log or await scan_state(self.sources, self.revision)
            except HistoryGone:
                self._expiries = LogState(self.sources.files)
        return self._expiries.find_expiry(lease)

    def check_log(self, log: LogState) -> None:
        """Warn once, or raise `HistoryGone`, if the log has not proven the state."""
        if (doubt := log.last_line.get("doubt")) and not self.doubt:
            self._accept(doubt)
            logger.warning(DOUBT_MESSAGE, doubt)

    def _accept(self, doubt: str) -> None:
        is_accepted = self.sources.accepts_loss or (self.sources.accepts_doubt and doubt.startswith(_WITHOUT_LOSS))
        if doubt and not is_accepted:
            remedy = "to read it anyway, pass --accept-doubt"
            raise HistoryGone(f"history-gone: revision {self.revision} is out of reach: {doubt}; {remedy}")
        self.doubt = doubt or self.doubt


async def scan_state(
    sources: Sources, point: Point, consistency: Consistency | None = "eventual", *, needs_leases: bool = True
) -> LogState:
    """Return the state at a point, by `GET /v1/past`. Raises `HistoryGone` if it is out of reach."""
    state, began = LogState(sources.files), datetime.now(UTC)
    query = {**sources.as_range, "at": encode_point(point), "consistency": consistency}
    async with contextlib.aclosing(sources.scan("/v1/past", query, needs_leases=needs_leases)) as lines:
        while "revision" not in (line := await anext(lines)):
            state.apply(line)
    # After a linearizable read, the log's last record is a recent heartbeat or barrier.
    if isinstance(point, datetime) and consistency == "linearizable" and "newestTime" in line:
        sources.show_clock((datetime.fromisoformat(line["newestTime"]) - began).total_seconds())
    state.last_line = line
    return state


def _encode(change: Json, member: str) -> str | None:
    """Return the JSON of a change; None for a deletion, which lacks `member`."""
    return json.dumps(change) if member in change else None

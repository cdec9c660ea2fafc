"""The requests with which `slkv` takes a backup: of the present, of a past point, or of one replica's memory."""

import contextlib
import functools
from collections.abc import AsyncIterator, Callable
from typing import Final, NamedTuple, Self, TypeAlias

from sharedlogkv.client.errors import HistoryGone, Refused, StoreError, Unavailable
from sharedlogkv.client.messages import Query, Request, percent_encode
from sharedlogkv.client.model import PAGE_ITEMS, Consistency, Json
from sharedlogkv.client.past.pages import Page, ask_page, read_pages
from sharedlogkv.client.past.states import State
from sharedlogkv.client.store import Store
from sharedlogkv.client.transport import Transport

_KEYS_PATH: Final = "/v1/backup/keys"
_LEASES_PATH: Final = "/v1/backup/leases"
_FORMAT_WITH_ENCRYPTION: Final = 3
_REPEAT: Final = "no backup was saved, so repeat the command"

Connect: TypeAlias = Callable[[], contextlib.AbstractAsyncContextManager["BackupSource"]]
"""Yields a source that stays with one replica."""


class Present(NamedTuple):
    """An answer of `GET /v1/backup`, the consistency of its request, and its consistency token."""

    document: Json
    consistency: Consistency | None
    token: str = ""


class Content(NamedTuple):
    """The revision of a backup, the number of its keys, and the pages of its keys and leases."""

    revision: int
    keys: int
    items: AsyncIterator[Page]
    leases: AsyncIterator[Page]
    lacks_past_leases: bool = False
    is_doubtful: bool = False


class BackupSource:
    """A store, or one of its replicas."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    @classmethod
    def of(cls, store: Store) -> Self:
        """Return the source that uses the connections of a client."""
        return cls(store.transport)

    def list_urls(self) -> list[Connect]:
        """Return `pin` for each URL."""
        return [functools.partial(self.pin, endpoint) for endpoint in range(self._transport.endpoints.count)]

    @contextlib.asynccontextmanager
    async def pin(self, endpoint: int) -> AsyncIterator["BackupSource"]:
        """Yield a source that stays with one replica behind the URL with this index."""
        async with self._transport.pin(endpoint) as pinned:
            yield BackupSource(pinned)

    async def ask(self, level: Consistency | None, accounts: str = "count", timeout_seconds: float = 0) -> Present:
        """Send `GET /v1/backup`. Earlier releases refuse `format`, and the earliest ones `accounts` too."""
        query = {"consistency": level, "accounts": accounts, "format": str(_FORMAT_WITH_ENCRYPTION)}
        while True:
            try:
                answer = await self._transport.call(Request("GET", "/v1/backup", dict(query)), timeout_seconds)
                return Present(answer.json(), level, answer.headers["SLKV-Token"])
            except Refused as error:
                if error.code != "bad-request" or "accounts" not in query:
                    raise
                query.popitem()

    async def has_key(self, key: bytes) -> bool:
        """Return whether the source is known to have a key."""
        with contextlib.suppress(StoreError):
            await self._transport.call(Request("GET", f"/v1/kv/{percent_encode(key)}", {"consistency": "eventual"}))
            return True
        return False

    async def list_first_items(self, revision: int | None) -> list[Json]:
        """Return the first page of the keys. Raises `HistoryGone` if the replica's memory lacks the revision."""
        query = {"revision": revision, "limit": PAGE_ITEMS, "consistency": "eventual"}
        return list((await ask_page(self._transport, _KEYS_PATH, query)).json()["items"])

    async def read_content(self, state: State, present: Present) -> Content:
        """Return the content of a state of all keys. Only a state from the log has past leases."""
        leases = read_pages(self._transport, _LEASES_PATH, {"consistency": present.consistency})
        keys, is_leased = present.document["keys"], False
        if state.log is not None:
            keys, leases = state.log.count_keys(), state.log.read_pages("leases")
        elif state.revision != present.document["revision"]:
            async for _, item in state:
                is_leased = is_leased or "lease" in item
            keys = state.keys
        return Content(state.revision, keys, state.read_pages(_KEYS_PATH), leases, is_leased, bool(state.doubt))

    def read_memory(self, present: Present) -> Content:
        """Return the content in the memory of a pinned replica. The log may be damaged, so it never supplies a page."""
        revision, keys = present.document["revision"], present.document["keys"]

        async def read(path: str, query: Query, expected: int) -> AsyncIterator[Page]:
            listed = 0
            try:
                async for page in read_pages(self._transport, path, {**query, "consistency": "eventual"}):
                    if page.document.get("replica") != present.document.get("replica"):
                        problem = "a proxy spreads the requests of one connection over several replicas"
                        raise Refused(f"{problem}; name the replicas' own URLs, or use `kubectl slkv backup`")
                    listed += len(page.document.get("items", ()))
                    yield page
            except (HistoryGone, Unavailable) as error:
                pushed = f"later writes have pushed revision {revision} out of the history"
                raise Unavailable(f"{pushed if isinstance(error, HistoryGone) else error}; {_REPEAT}") from error
            if listed < expected:
                raise Unavailable(f"the replica had {expected:,} keys, and has listed only {listed:,}; {_REPEAT}")

        return Content(revision, keys, read(_KEYS_PATH, {"revision": revision}, keys), read(_LEASES_PATH, {}, 0))

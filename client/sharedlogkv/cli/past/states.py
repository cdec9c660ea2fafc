"""Reads the keys of a prefix, or one key, as they were at one revision, page by page, while the store goes on changing.

A replica's history in memory is the quick source. The log has what the history lacks. For a moment, the log
is asked first, because only a scan notices a clock that has passed it twice. But the history may reach further.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Final, Protocol, Self

from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.origins import Page, join_origins
from sharedlogkv.cli.past.log_state import open_log_state
from sharedlogkv.cli.past.scans import encode_point
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.scope import Scope
from sharedlogkv.client import Forbidden, HistoryGone, Refused
from sharedlogkv.client.messages import Answer, Query, Request
from sharedlogkv.client.model import Json, parse_member
from sharedlogkv.client.transport import Transport

LIST_PATH: Final = "/v1/kv"
BUSY_PAGE_ITEMS: Final = 100
"""A replica answers nobody while it renders a page. So larger pages would delay the writes of other clients."""
IDLE_PAGE_ITEMS: Final = 1000
IDLE_SECONDS: Final = 1.0
"""A store counts as idle after this time without a write."""
_MAX_PAUSE_SECONDS: Final = 0.01


class State(Protocol):
    """The keys of a prefix at one revision."""

    @property
    def revision(self) -> int:
        """The revision."""

    def read_items(self) -> AsyncIterator[list[Json]]:
        """Yield pages of items, in the order of the keys."""


@dataclass(frozen=True, slots=True)
class Present:
    """The newest revision of a store.

    Attributes:
        document: the answer that has named it.
        consistency: the strongest level that the store offers; None for its default.
    """

    document: Json
    consistency: str | None

    @classmethod
    async def ask(cls, transport: Transport, path: str, query: Query) -> Self:
        """Send a GET as `read` does."""
        return await cls.read(lambda level: _get(transport, path, {**query, "consistency": level}))

    @classmethod
    async def read(cls, send: Callable[[str | None], Awaitable[Answer]]) -> Self:
        """Send a linearizable read, or a plain one if the store is read-only. `send` takes the consistency."""
        try:
            return cls((await send("linearizable")).json(), "linearizable")
        except Refused as error:
            if error.code != "consistency-unavailable":
                raise
        return cls((await send(None)).json(), None)

    @property
    def revision(self) -> int:
        """The revision."""
        return int(self.document["revision"])

    def require_reached(self, point: Point | None) -> None:
        """Raise `CommandFailed` if `point` is a later revision."""
        if isinstance(point, int) and point > self.revision:
            message = f"the store has not reached revision {point}; it is at revision {self.revision}"
            raise CommandFailed(message, ExitStatus.UNAVAILABLE)


@dataclass(frozen=True, slots=True)
class ListedState:
    """A state that the pages of `path` show. If the history loses the revision, the log supplies the rest."""

    transport: Transport
    path: str
    scope: Scope
    revision: int

    async def read_items(self) -> AsyncIterator[list[Json]]:
        """See `State`."""
        async for page in self.read_pages():
            yield join_origins(page.document)

    async def read_pages(self) -> AsyncIterator[Page]:
        """Yield the pages of `read_items` as they have arrived."""
        last_key = b""
        query = {**_select(self.scope), "revision": self.revision, "consistency": "eventual"}
        try:
            async for page in read_pages(self.transport, self.path, query):
                if page.document["items"]:
                    last_key = parse_member(page.document["items"][-1], "key")
                    yield page
        except HistoryGone:
            async with open_log_state(self.transport, self.scope, self.revision, consistency="eventual") as state:
                async for items in state.read_items(after=last_key):
                    yield Page({"items": items})


@contextlib.asynccontextmanager
async def open_states(transport: Transport, scope: Scope, points: Sequence[Point | None]) -> AsyncIterator[list[State]]:
    """Yield the states of the keys in `scope` at `points`. None is the present."""
    present = await Present.ask(transport, LIST_PATH, {**_select(scope), "limit": 1})
    states: list[State] = []
    async with contextlib.AsyncExitStack() as stack:
        for point in points:
            present.require_reached(point)
            if point is None or isinstance(point, int):
                states.append(ListedState(transport, LIST_PATH, scope, present.revision if point is None else point))
            else:
                opening = open_log_state(transport, scope, point, consistency=present.consistency)
                try:
                    states.append(await stack.enter_async_context(opening))
                except HistoryGone as error:
                    revision = await recall_refused(transport, scope, point, error)
                    states.append(ListedState(transport, LIST_PATH, scope, revision))
        yield states


async def recall_refused(transport: Transport, scope: Scope, moment: datetime, refusal: HistoryGone) -> int:
    """Return the revision at a moment that the log has refused, by the replica's history.

    Raises:
        HistoryGone: `refusal`, unless the moment is merely too old for the log, and the history has an earlier change.
    """
    if "oldestTime" in refusal.problem:
        query = {**_select(scope), "from": encode_point(moment), "consistency": "eventual"}
        with (
            contextlib.suppress(Refused),  # also by an earlier release, which takes no moment
            contextlib.closing(await transport.open_stream(Request("GET", "/v1/watch", query))) as answer,
        ):
            if revision := int(answer.json()["revision"]):
                return revision
    raise refusal


async def read_pages(transport: Transport, path: str, query: Query) -> AsyncIterator[Page]:
    """Yield all pages of a list. Each is emptied before the next one arrives, which saves memory.

    While other clients write, the pages are small, and a short pause follows each one. A change of the session's token
    reveals these writes, because the token contains the replica's revision.
    """
    cursor, written_at = None, time.monotonic()
    while True:
        began, token = time.monotonic(), transport.token
        limit = IDLE_PAGE_ITEMS if began - written_at > IDLE_SECONDS else BUSY_PAGE_ITEMS
        answer = await _get(transport, path, {**query, "limit": limit, "cursor": cursor})
        page = Page(answer.json(), answer.body)
        yield page
        if (cursor := page.document.get("cursor")) is None:
            return
        del answer, page.document, page.body
        if transport.token != token:
            written_at = time.monotonic()
            await asyncio.sleep(min(written_at - began, _MAX_PAUSE_SECONDS))


def _select(scope: Scope) -> Query:
    return {"prefix": scope.name or None, "end": scope.end}


async def _get(transport: Transport, path: str, query: Query) -> Answer:
    answer = await transport.call(Request("GET", path, query))
    if "SLKV-Filter" in answer.headers:
        if query.get("end") is not None:
            raise Forbidden("the user may not read this key")
        raise Forbidden("the user may read only a part of the prefix; choose a prefix that it may read as a whole")
    return answer

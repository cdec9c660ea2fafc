"""The two sources of the past. A watch reads a replica's history in memory, which is quick. A scan reads the log."""

import contextlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Protocol, TypeAlias

from sharedlogkv.client.consistency import read_latest
from sharedlogkv.client.errors import HistoryGone, Refused
from sharedlogkv.client.messages import Query, Request
from sharedlogkv.client.model import Consistency, Json
from sharedlogkv.client.store import Store
from sharedlogkv.client.watch import Watch

Point: TypeAlias = int | datetime


class Keys(Protocol):
    """One key, or all keys with a prefix."""

    @property
    def name(self) -> bytes:
        """The key or the prefix."""

    @property
    def end(self) -> bytes | None:
        """For one key, the next possible key; None for a prefix."""


@dataclass(slots=True)
class Sources:
    """The requests for the past of some keys.

    Attributes:
        store: the client.
        keys: the keys.
        consistency: as for `read_latest`.
        accepts_doubt: True if a state that the store can't prove is only worth a warning, unless a loss is known.
        files: closes the temporary files of the results.
        show_scan: takes the number of a scan's offsets, and yields a function that adds to its progress.
        show_clock: takes the seconds by which the log's clock is ahead, after a scan for a moment.
        accepts_loss: True if the user has asked for a state even if a known loss may falsify it.
    """

    store: Store
    keys: Keys
    consistency: Consistency | None
    accepts_doubt: bool
    files: contextlib.ExitStack
    show_scan: Callable[[int], contextlib.AbstractContextManager[Callable[[int], None]]]
    show_clock: Callable[[float], None]
    accepts_loss: bool = False

    @property
    def headers(self) -> dict[str, str]:
        """The header fields of a request for a state."""
        return {"SLKV-Accept-Doubt": "true"} if self.accepts_loss else {}

    @property
    def as_range(self) -> Query:
        """The parameters that select the keys in a state."""
        return {"prefix": self.keys.name or None, "end": self.keys.end}

    @property
    def as_name(self) -> Json:
        """The parameter that selects the keys in changes."""
        return {"key" if self.keys.end else "prefix": self.keys.name or None}

    @contextlib.asynccontextmanager
    async def open_watch(self, after: Point | str | None, **options: Any) -> AsyncIterator[Watch]:
        """Yield a started watch. `Store.watch` describes the arguments."""
        options |= {**self.as_name, "after": encode_point(after)}
        async with contextlib.AsyncExitStack() as stack:
            enter, watch = stack.enter_async_context, self.store.watch
            yield await read_latest(lambda level: enter(watch(consistency=level, **options)), self.consistency)

    async def recall_revision(self, point: Point) -> int | None:
        """Return the revision at a point; None if the replica's memory does not reach back to it."""
        try:
            async with self.open_watch(point) as watch:
                return watch.revision
        except Refused as error:
            if not isinstance(error, HistoryGone) and error.code != "token-invalid":  # a moment, to an earlier release
                raise
            return None

    async def scan(self, path: str, query: Query, *, needs_leases: bool = True) -> AsyncGenerator[Json, None]:
        """Yield the lines of a scan after the first one. The caller closes the iteration at its last line."""
        transport, position = self.store.transport, 0
        headers = self.headers if needs_leases else {**self.headers, "SLKV-Omit-Leases": "true"}
        answer = await transport.open_stream(Request("GET", path, query, headers))
        assert answer.rest is not None
        with contextlib.closing(answer), self.show_scan(answer.json()["end"]) as advance:
            while True:
                line, _ = await answer.rest.read_line("the read of the log", transport.timeout_seconds)
                yield line
                if "position" in line:
                    advance(line["position"] - position)
                    position = line["position"]


def encode_point(point: Point | str | None) -> int | str | None:
    """Return a point as the value of a parameter."""
    if isinstance(point, datetime):
        return point.astimezone(UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")
    return point

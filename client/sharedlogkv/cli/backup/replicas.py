"""Finds the best reachable replica for a backup without the log, and keeps a connection to it.

The best replica has a complete map, and then the highest revision. A Service chooses a replica for each connection, so
each URL is tried with many connections.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple, Self

from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import StoreError, Unavailable
from sharedlogkv.client.backups import BackupSource, Connect, Present
from sharedlogkv.client.model import parse_token
from sharedlogkv.client.retries import ATTEMPTS_PER_TIMEOUT

CONNECTIONS_PER_URL: Final = 32
"""They miss a given one of three replicas twice in a million backups, and one of five once in a thousand."""

_CONCURRENT_CONNECTIONS: Final = 8
_RETRY_SECONDS: Final = 0.5


@dataclass(frozen=True, slots=True)
class MapState:
    """The data in the memory of one replica.

    Attributes:
        log_id: the log from which it came.
        revision: its last change.
        is_complete: False if it is known to lack data, or to be wrong.
        is_last_copy: True if it may have data that the log can't give back.
        position: the next offset to apply. Unlike the revision, it also grows with leases and users.
    """

    log_id: str
    revision: int
    is_complete: bool
    is_last_copy: bool
    position: int = 0

    @classmethod
    def parse(cls, present: Present) -> Self:
        """Parse an answer of `GET /v1/backup`. Earlier releases name only a problem."""
        summary, (log_id, _) = present.document, parse_token(present.token)
        state = summary.get("map") or {
            "complete": summary.get("problem", "") in ("", Reason.WRITES_LOST),
            "lastCopy": False,
        }
        return cls(log_id, summary["revision"], state["complete"], state["lastCopy"], summary.get("position", 0))

    def is_better_than(self, other: "MapState") -> bool:
        """Compare two maps. Raises `CommandFailed` for maps of two stores, unless only one of them is a last copy."""
        if self.log_id == other.log_id:
            own, others = ((each.is_complete, each.revision, each.position) for each in (self, other))
            return own > others
        if self.is_last_copy == other.is_last_copy:
            problem = f"the replicas have the data of two logs, {self.log_id} and {other.log_id}"
            raise CommandFailed(f"{problem}; use `slkv backup` with one replica's URL", ExitStatus.CONDITION_FAILED)
        return self.is_last_copy


class _Candidate(NamedTuple):
    state: MapState
    source: BackupSource
    connection: contextlib.AsyncExitStack


@contextlib.asynccontextmanager
async def open_best_replica(connections: Sequence[Connect], *, timeout_seconds: float) -> AsyncIterator[BackupSource]:
    """Yield the best replica that answers. Without any, raise the error of a connection."""
    deadline = time.monotonic() + timeout_seconds
    async with contextlib.AsyncExitStack() as stack:
        search = _Search(stack, timeout_seconds / ATTEMPTS_PER_TIMEOUT)
        while (best := await search.run(connections)) is None:
            refusals = [error for error in search.errors if not _may_pass(error)]
            if refusals or time.monotonic() + _RETRY_SECONDS > deadline:
                raise (refusals or search.errors)[0]
            await asyncio.sleep(_RETRY_SECONDS)
        for problem in sorted(set(map(str, search.errors))):
            streams.note(f"left out a replica, which may have later writes: {problem}")
        yield best.source


def _may_pass(error: StoreError | CommandFailed) -> bool:
    return (
        error.status is ExitStatus.UNAVAILABLE if isinstance(error, CommandFailed) else isinstance(error, Unavailable)
    )


class _Search:
    """Asks replicas, and closes all connections but the best one. `errors` has the last run's failures."""

    def __init__(self, stack: contextlib.AsyncExitStack, answer_seconds: float) -> None:
        self.errors: list[StoreError | CommandFailed] = []
        self._stack = stack
        self._answer_seconds = answer_seconds

    async def run(self, connections: Sequence[Connect]) -> _Candidate | None:
        self.errors = []
        best: _Candidate | None = None
        while connections:
            group, connections = connections[:_CONCURRENT_CONNECTIONS], connections[_CONCURRENT_CONNECTIONS:]
            answers = await asyncio.gather(*map(self._ask, group))
            if not any(answers):  # a dead URL costs only one wait
                connections = [each for each in connections if each not in group]
            for found in filter(None, answers):
                best, worse = (found, best) if best is None or found.state.is_better_than(best.state) else (best, found)
                if worse is not None:
                    await worse.connection.aclose()
        return best

    async def _ask(self, connect: Connect) -> _Candidate | None:
        connection = await self._stack.enter_async_context(contextlib.AsyncExitStack())
        try:
            source = await connection.enter_async_context(connect())
            state = MapState.parse(await source.ask("eventual", timeout_seconds=self._answer_seconds))
        except (StoreError, CommandFailed) as error:
            self.errors.append(error)
            await connection.aclose()
            return None
        return _Candidate(state, source, connection)

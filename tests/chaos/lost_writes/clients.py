"""Clients that write, compare, list and watch at every replica, in both protocols, and record the answers."""

import asyncio
import itertools
import math
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, asynccontextmanager, suppress
from functools import partial
from typing import Final, TypeVar

from tests.chaos.lost_writes.apis import Api, HistoryGone, Unavailable
from tests.chaos.lost_writes.observations import Cache, Change, Listing, Observations, Write

T = TypeVar("T")

_PAUSE_SECONDS: Final = 0.1
_LIST_PAUSE_SECONDS: Final = 0.3
_ACTIVE_KEYS: Final = 3
_WRITES_PER_KEY: Final = 10
"""Clients move on to new keys. Otherwise later writes would correct the wrong keys of a replica or a watch."""
_LINES_PER_MOVING_WATCH: Final = 10


class Clients:
    """All clients of a run. Each of the `openers` returns a new connection to one replica, in one protocol.

    `slowdown` is a factor for the pauses of the writers and listers.

    Attributes:
        seen: their answers.
        may_lose_writes: set it from the beginning of a loss until the brokers are down.
    """

    def __init__(self, openers: Sequence[Callable[[], Api]], seed: int, *, slowdown: float = 1.0) -> None:
        self.seen = Observations()
        self.may_lose_writes = False
        self._chance = random.Random(seed)
        self._openers = openers
        self._slowdown = slowdown
        self._values = map(str, itertools.count())
        self._group = asyncio.TaskGroup()
        self._tasks: list[asyncio.Task[None]] = []
        self._writers: list[asyncio.Task[None]] = []
        self._is_writing = True

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the clients during the block. A wrong answer ends the block at once."""
        async with self._group:
            self._writers = self._start(self._keep_writing)
            self._start(self._keep_listing)
            self._start(self._keep_watching)
            self._tasks.append(self._group.create_task(self._keep_moving_a_watch()))
            yield
            for task in self._tasks:
                task.cancel()

    async def stop_writing(self) -> None:
        """Return when each writer has ended its last request."""
        self._is_writing = False
        await asyncio.wait(self._writers)

    def resume_watches(self, listing: Listing) -> None:
        """Begin watches after an old listing, as clients do that have slept since then."""

        async def resume(api: Api) -> None:
            cache = Cache(api.name, listing)
            self.seen.caches.append(cache)
            await _until_answered(partial(_follow, api, cache))

        self._start(resume)

    def compare_with(self, puts: Sequence[Change]) -> Callable[[], bool]:
        """Begin writes whose conditions are the revisions of old puts. Return a test whether all are answered."""

        async def compare(api: Api) -> None:
            for put in puts:
                await _until_answered(partial(self._write, api, put.key, compared=put))

        tasks = self._start(compare)
        return lambda: all(task.done() for task in tasks)

    def _start(self, job: Callable[[Api], Awaitable[None]]) -> list[asyncio.Task[None]]:
        """Start a job for each replica and protocol, each with its own connection."""

        async def work(opener: Callable[[], Api]) -> None:
            async with aclosing(opener()) as api:
                await job(api)

        tasks = [self._group.create_task(work(opener)) for opener in self._openers]
        self._tasks += tasks
        return tasks

    async def _keep_writing(self, api: Api) -> None:
        while self._is_writing:
            key = f"k{len(self.seen.writes) // _WRITES_PER_KEY + self._chance.randrange(_ACTIVE_KEYS)}"
            kind = self._chance.random()
            with suppress(Unavailable):
                if kind < 0.4 and self.seen.writes:
                    recent = self._chance.choice(self.seen.writes[-_ACTIVE_KEYS:]).change
                    await self._write(api, recent.key, compared=recent)
                else:
                    await self._write(api, key, is_deletion=kind > 0.9)
            await asyncio.sleep(_PAUSE_SECONDS * self._slowdown)

    async def _write(self, api: Api, key: str, *, compared: Change | None = None, is_deletion: bool = False) -> None:
        value = None if is_deletion else next(self._values)
        may_be_lost = self.may_lose_writes
        revision = await api.write(key, value, if_version=compared.revision if compared else None)
        if revision is not None:
            may_be_lost |= self.may_lose_writes
            self.seen.writes.append(Write(api.name, Change(revision, key, value), compared, may_be_lost))

    async def _keep_listing(self, api: Api) -> None:
        for is_linearizable in itertools.cycle((True, False)):
            with suppress(Unavailable):
                self.seen.listings.append(await api.list(is_linearizable=is_linearizable))
            await asyncio.sleep(_LIST_PAUSE_SECONDS * self._slowdown)

    async def _keep_watching(self, api: Api) -> None:
        while True:
            cache = await self._begin_cache(api)
            await _until_answered(partial(_follow, api, cache))

    async def _keep_moving_a_watch(self) -> None:
        """Resume one watch again and again, each time with the next protocol or replica."""
        cache = None
        for opener in itertools.cycle(self._openers):
            async with aclosing(opener()) as api:
                if cache is None or cache.is_ended:
                    cache = await self._begin_cache(api, client="the moving client")
                with suppress(Unavailable):
                    await _follow(api, cache, most_lines=len(cache.lines) + _LINES_PER_MOVING_WATCH)
            await asyncio.sleep(_PAUSE_SECONDS)

    async def _begin_cache(self, api: Api, *, client: str = "") -> Cache:
        listing = await _until_answered(partial(api.list, is_linearizable=False))
        cache = Cache(client or api.name, listing)
        self.seen.listings.append(listing)
        self.seen.caches.append(cache)
        return cache


async def _until_answered(request: Callable[[], Awaitable[T]]) -> T:
    while True:
        with suppress(Unavailable):
            return await request()
        await asyncio.sleep(_PAUSE_SECONDS)


async def _follow(api: Api, cache: Cache, *, most_lines: float = math.inf) -> None:
    """Resume the watch of a cache, until the cache has `most_lines` or is ended. Raises `Unavailable`."""
    try:
        async with aclosing(api.watch(cache.revision)) as lines:
            async for line in lines:
                # A replica that lags reports its own progress. etcd's client would not go back either.
                if line.changes or line.revision > cache.revision:
                    cache.lines.append(line)
                if len(cache.lines) >= most_lines:
                    return
    except HistoryGone:
        cache.is_ended = True

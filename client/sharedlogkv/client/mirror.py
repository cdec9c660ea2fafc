"""A local copy of the keys with a prefix, which a watch keeps fresh."""

import asyncio
import contextlib
import math
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Self

from sharedlogkv.client.errors import LogChanged, StoreError, Unavailable
from sharedlogkv.client.model import Change, Snapshot, parse_token, to_bytes, to_key
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.watch import Watch


class Mirror(Mapping[str, bytes]):
    """A read-only mapping from keys, without the prefix, to values. `Store.mirror` creates it; `async with` loads it.

    Between two `await`s of the caller it shows the store at one revision. While the store is unreachable, it keeps
    its content, and `staleness_seconds` grows.

    Attributes:
        revision: the revision that the mirror shows.
        error: the reason why the mirror is being loaded again; None at all other times.
    """

    def __init__(self, prefix: bytes, watch: Callable[[], Watch], load: Callable[[], Awaitable[Snapshot]]) -> None:
        self._prefix_bytes = len(prefix)
        self._create_watch = watch
        self._load_snapshot = load
        self._values: dict[str, bytes] = {}
        self._log_id = ""
        self._fresh_at = -math.inf
        self._updated = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._watch_stack = contextlib.AsyncExitStack()
        self.revision = 0
        self.error: StoreError | None = None

    def __getitem__(self, key: str) -> bytes:
        return self._values[key]

    def __iter__(self) -> Iterator[str]:
        return iter(tuple(self._values))

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return f"<Mirror of {len(self)} keys at revision {self.revision}>"

    @property
    def staleness_seconds(self) -> float:
        """Upper bound of the lag: the mirror has all writes acknowledged longer ago. Infinite while unknown."""
        return time.monotonic() - self._fresh_at

    async def wait(self, state: str | int) -> None:
        """Return when the mirror includes a consistency token or a revision. Use `asyncio.timeout` to limit the time.

        Raises:
            LogChanged: the token belongs to another log than the mirror's content.
        """
        log_id, revision = parse_token(state) if isinstance(state, str) else (self._log_id, state)
        while True:
            if self._task is None or self._task.done():
                raise RuntimeError("the mirror is not running; use it inside `async with store.mirror(...) as mirror`")
            if log_id != self._log_id:
                raise LogChanged(f"{state} belongs to the log {log_id}, but the mirror shows the log {self._log_id}")
            if revision <= self.revision:
                return
            await self._updated.wait()

    async def __aenter__(self) -> Self:
        try:
            watch = await self._load()
        except BaseException:
            await self._watch_stack.aclose()
            raise
        self._task = asyncio.create_task(self._follow(watch))
        self._task.add_done_callback(lambda _: self._notify())
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._task is not None
        self._task.cancel()
        try:
            await asyncio.wait([self._task])
        finally:
            await self._watch_stack.aclose()
        if not self._task.cancelled():
            self._task.result()

    async def _load(self) -> Watch:
        """Replace the content, and return the watch that continues it.

        The watch starts before the list, so that it also reports permissions that change during the list.
        Watch and list may reach different replicas, and only one of them may have loaded new access rules.
        """
        watch = await self._watch_stack.enter_async_context(self._create_watch())
        snapshot = await self._load_snapshot()
        if snapshot.access_filter != watch.access_filter:
            raise Unavailable("the rules for the mirrored keys are changing; try again")
        self._values = {self._strip_prefix(item.key): item.value for item in snapshot}
        self._log_id, _ = parse_token(watch.token)
        self.revision, self.error = snapshot.revision, None
        self._fresh_at = time.monotonic() - watch.staleness_seconds
        self._notify()
        return watch

    async def _follow(self, watch: Watch) -> None:
        pauses = backoff_seconds()
        while True:
            try:
                if self.error is not None:
                    watch = await self._load()
                async for change in watch:
                    self._apply(change)
                    self._fresh_at = time.monotonic() - watch.staleness_seconds
                    pauses = backoff_seconds()
            except StoreError as error:
                logger.warning("loading a mirror again: %s", error)
                self.error = error
                await self._watch_stack.aclose()
                await asyncio.sleep(error.retry_after_seconds + next(pauses))

    def _apply(self, change: Change) -> None:
        if change.revision <= self.revision:
            return  # The snapshot includes it.
        for event in change.events:
            if event.item is None:
                self._values.pop(self._strip_prefix(event.key), None)
            else:
                self._values[self._strip_prefix(event.key)] = event.item.value
        self.revision = change.revision
        self._notify()

    def _strip_prefix(self, key: str) -> str:
        return to_key(to_bytes(key)[self._prefix_bytes :])

    def _notify(self) -> None:
        self._updated.set()
        self._updated.clear()

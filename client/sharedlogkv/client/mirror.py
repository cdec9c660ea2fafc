"""A local copy of the keys with a prefix, which a watch keeps fresh."""

import asyncio
import contextlib
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Self

from sharedlogkv.client import checks
from sharedlogkv.client.errors import StoreError, Unavailable
from sharedlogkv.client.mirror_content import MirrorContent, OnChange, State, Value
from sharedlogkv.client.model import Change, Snapshot, parse_token, to_bytes, to_key
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.watch import Watch

_USAGE = "use it inside `async with store.mirror(...) as mirror`"


class Mirror(MirrorContent[Value]):
    """A read-only mapping from keys, without the prefix, to values. `Store.mirror` creates it; `async with` loads it.

    Between two `await`s of the caller it shows the store at one revision. While the store is unreachable, it keeps
    its content, and `staleness_seconds` grows. It loads all keys again if the history is gone, if the caller's
    permissions change, or if the topic was replaced. After the block, it keeps its last content.
    """

    def __init__(
        self,
        prefix: bytes,
        watch: Callable[[], Watch],
        load: Callable[[], Awaitable[Snapshot]],
        *,
        decode: Callable[[str], Value] | None = None,
        on_change: OnChange[Value] | None = None,
    ) -> None:
        super().__init__(prefix, decode)
        self._state = State()
        self._create_watch = watch
        self._load_snapshot = load
        self._on_change = None if on_change is None else checks.function("on_change", on_change, ("changes",))
        self._updated = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []  # The first one follows the store.
        self._watch_stack = contextlib.AsyncExitStack()

    def _peek(self) -> State:
        return self._state

    def _read(self) -> State:
        if not self._state.log_id:
            self._warn_once("load", f"the mirror of {self._name('')!r} is not loaded, so it has no keys; {_USAGE}")
        return self._state

    async def wait(self, state: str | int) -> None:
        """Return when the mirror includes a consistency token or a revision. Use `asyncio.timeout` to limit the time.

        For a write outside of the prefix, this can take `progress_seconds`.

        Raises:
            LogChanged: the token belongs to another log than the mirror's content.
        """
        goal = self._state.locate(state)
        self._require_running()
        while not self._state.includes(*goal):
            await self._wait_for_update()

    async def __aenter__(self) -> Self:
        try:
            watch = await self._load()
        except BaseException:
            await self._watch_stack.aclose()
            raise
        self._tasks = [asyncio.create_task(self._follow(watch))]
        self._tasks[0].add_done_callback(lambda _: self._notify())
        if self._on_change is not None:
            self._tasks.append(asyncio.create_task(self._report(self._on_change, self._state.values.copy())))
        return self

    async def __aexit__(self, *_: object) -> None:
        for task in self._tasks:
            task.cancel()
        try:
            await asyncio.wait(self._tasks)
        finally:
            await self._watch_stack.aclose()
        if not self._tasks[0].cancelled():
            self._tasks[0].result()

    if not TYPE_CHECKING:  # A type checker reports the mistake only if it does not see these methods.

        def __enter__(self, *_):
            raise TypeError(f"this mirror is for asyncio: {_USAGE}, or use BlockingStore")

        __exit__ = __enter__

    def _require_running(self) -> None:
        if not self._tasks or self._tasks[0].done():
            raise RuntimeError(f"the mirror is not running; {_USAGE}")

    async def _wait_for_update(self) -> None:
        self._require_running()
        await self._updated.wait()

    async def _load(self) -> Watch:
        """Replace the content, and return the watch that continues it.

        The watch starts before the list, so that it also reports permissions that change during the list.
        Watch and list may reach different replicas, and only one of them may have loaded new access rules.
        """
        watch = await self._watch_stack.enter_async_context(self._create_watch())
        snapshot = await self._load_snapshot()
        if snapshot.access_filter != watch.access_filter:
            raise Unavailable("the rules for the mirrored keys are changing; try again")
        self._state = State(
            values={self._strip_prefix(item.key): item.value for item in snapshot},
            log_id=parse_token(watch.token)[0],
            revision=snapshot.revision,
            access_filter=snapshot.access_filter,
            fresh_at=time.monotonic() - watch.staleness_seconds,
            edits=self._state.edits + 1,
        )
        self._notify()
        return watch

    async def _follow(self, watch: Watch) -> None:
        pauses = backoff_seconds()
        while True:
            try:
                if self._state.error is not None:
                    watch = await self._load()
                async for change in watch:
                    self._apply(change)
                    self._state.fresh_at = time.monotonic() - watch.staleness_seconds
                    self._notify()
                    pauses = backoff_seconds()
            except StoreError as error:
                logger.warning("loading a mirror again: %s", error)
                self._state.error = error
                self._notify()
                await self._watch_stack.aclose()
                await asyncio.sleep(error.retry_after_seconds + next(pauses))

    async def _report(self, on_change: OnChange[Value], reported: dict[str, bytes]) -> None:
        edits = None
        while True:
            while edits == self._state.edits:
                await self._updated.wait()
            old, reported, edits = reported, self._state.values.copy(), self._state.edits
            try:
                if (changes := self._list_changes(old, reported)) and inspect.isawaitable(done := on_change(changes)):
                    await done
            except Exception as error:  # noqa: BLE001 -- later changes must still be reported
                self._log_failed_callback(error)

    def _apply(self, change: Change) -> None:
        state = self._state
        if change.revision <= state.revision:
            return  # The snapshot includes it.
        for event in change.events:
            if event.item is None:
                state.values.pop(self._strip_prefix(event.key), None)
            else:
                state.values[self._strip_prefix(event.key)] = event.item.value
        state.revision = change.revision
        state.edits += len(change.events)

    def _strip_prefix(self, key: str) -> str:
        name = to_key(to_bytes(key)[len(self._prefix) :])
        if name.startswith("/") and self._prefix[-1:] not in (b"", b"/"):
            message = f"names in the mirror of {self._name('')!r} begin with a slash; mirror {self._name('/')!r}"
            self._warn_once("slash", message)
        return name

    def _notify(self) -> None:
        self._updated.set()
        self._updated.clear()

"""Runs the asyncio mirror of one process, and publishes copies of its state. A published state never changes."""

import asyncio
from collections.abc import Callable
from dataclasses import replace

from sharedlogkv.client.blocking.session import Session
from sharedlogkv.client.errors import StoreError
from sharedlogkv.client.mirror import Mirror
from sharedlogkv.client.mirror_content import State
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.store import Store


class Follower:
    """Follows a prefix until `stop`. Only if there is no inherited state, a failure of the first load ends it.

    Attributes:
        session: the session that it runs in.
        state: the latest state; at first the inherited one.
        has_loaded: True once the state is no longer the inherited one.
    """

    def __init__(self, session: Session, create: Callable[[Store], Mirror], state: State) -> None:
        self.session = session
        self.state = state
        self.has_loaded = False
        self._create = create
        self._updated = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        """Begin to follow. This never blocks."""
        self.session.call_soon(self._start)

    def stop(self) -> None:
        """Stop following. This never blocks."""
        self.session.call_soon(lambda: self._task is not None and self._task.cancel())

    def wait_until(self, condition: Callable[[], bool], timeout_seconds: float | None = None) -> bool:
        """Return True as soon as the condition holds, or False after the timeout.

        Raises:
            StoreError: the first load has failed.
            RuntimeError: the follower was stopped.
        """

        async def wait() -> bool:
            try:
                async with asyncio.timeout(timeout_seconds):
                    while not condition():
                        self._require_running()
                        await self._updated.wait()
            except TimeoutError:
                return False
            return True

        return self.session.call(wait)

    def _require_running(self) -> None:
        if self._task is not None and self._task.done():
            if not self._task.cancelled():
                self._task.result()
            raise RuntimeError("the mirror is closed")

    def _start(self) -> None:
        self._task = self.session.spawn(self._run())
        self._task.add_done_callback(lambda _: self._publish(self.state))

    async def _run(self) -> None:
        for pause_seconds in backoff_seconds():
            try:
                await self._follow()
            except Exception as error:
                if not self.state.log_id:
                    raise
                logger.warning("loading a mirror again: %s", error)
                failure = error if isinstance(error, StoreError) else StoreError(repr(error))
                self._publish(replace(self.state, error=failure))
                await asyncio.sleep(failure.retry_after_seconds + pause_seconds)

    async def _follow(self) -> None:
        async with self._create(self.session.store) as mirror:
            self.has_loaded, edits = True, None
            while True:
                state = mirror._state
                self._publish(replace(state, values=self.state.values if state.edits == edits else state.values.copy()))
                edits = state.edits
                await mirror._wait_for_update()

    def _publish(self, state: State) -> None:
        self.state = state
        self._updated.set()
        self._updated.clear()

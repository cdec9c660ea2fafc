"""The lock that keeps other plans away from the keys of a plan (ADR 55)."""

import asyncio
import contextlib
import itertools
import secrets
from typing import Final, Self

from sharedlogkv.cli.scope import Scope
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client import ConditionFailed, Refused, Store, StoreError
from sharedlogkv.client.plans import call_lock

POLL_SECONDS: Final = 0.2
KEEPALIVE_SECONDS: Final = 3.0
RELEASE_SECONDS: Final = 2.0


class PlanLock:
    """The lock of one command. Open it with `async with`, which keeps it alive and releases it.

    Attributes:
        id: None before `take`.
        last_plan_revision: no other plan has written the keys after this revision. It is None unless the store has
            granted the lock. Earlier releases and stores without a leader grant none.
    """

    def __init__(self, store: Store) -> None:
        self.id: str | None = None
        self.last_plan_revision: int | None = None
        self._store = store

    async def __aenter__(self) -> Self:
        self._keepalives = asyncio.create_task(self._keep_alive())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._keepalives.cancel()
        await self._release()

    async def take(self, scope: Scope) -> None:
        """Wait until no other plan holds one of the keys. Each call takes a new lock in place of the former one."""
        await self._release()
        self.last_plan_revision = None
        for attempt in itertools.count():
            self.id = secrets.token_hex(8)  # If an answer was lost, the last id may belong to a lock that has ended.
            try:
                answer = await call_lock(self._store, "PUT", self.id, {"prefix": scope.name, "end": scope.end})
            except ConditionFailed:
                if not attempt:
                    streams.note(f"waiting for another import or undo that overlaps {scope.describe()}")
                await asyncio.sleep(POLL_SECONDS)
                continue
            except Refused:  # if the cause also forbids the writes, they will name it
                return
            self.last_plan_revision = answer.get("lastPlanRevision")
            return

    async def extend(self, lock_id: str | None) -> bool:
        """Extend a lock, if there is one. Return False if the store says that it has ended."""
        if lock_id is None:
            return True
        try:
            await call_lock(self._store, "POST", lock_id)
        except Refused as error:
            return not isinstance(error, ConditionFailed)
        return True

    @property
    def granted_id(self) -> str | None:
        """The id, if the store has granted the lock."""
        return None if self.last_plan_revision is None else self.id

    async def _keep_alive(self) -> None:
        while True:
            await asyncio.sleep(KEEPALIVE_SECONDS)
            with contextlib.suppress(StoreError):  # the next write notices a lost lock
                await self.extend(self.granted_id)

    async def _release(self) -> None:
        if self.id is not None:
            with contextlib.suppress(StoreError):  # the lock then expires
                await call_lock(self._store, "DELETE", self.id, timeout_seconds=RELEASE_SECONDS)

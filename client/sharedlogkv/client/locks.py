"""A lock with a queue, and an election on top of it. The algorithm follows etcd's `clientv3/concurrency`.

Each contender holds a lease, and creates the key `NAME/lock-LEASE` with it. Such a key is never rewritten, so the
versions of the keys are the order of arrival. The contender with the lowest version holds the lock, and this version
is its fencing number. Each other contender watches only the key before its own. So a release wakes one waiter.

A list need not be linearizable. By the client's token, it includes the contender's own key, and so all earlier keys.
An old list can only show a predecessor that has already left.

The end of the lease removes the key, however the contender leaves. It also stops a put that is still in doubt.
"""

import asyncio
import contextlib
import math
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from dataclasses import dataclass
from typing import Final, Protocol

from sharedlogkv.client import checks
from sharedlogkv.client.errors import (
    ConditionFailed,
    Forbidden,
    HistoryGone,
    LeaseLost,
    LeaseNotFound,
    LockLost,
    LockTimeout,
    LogChanged,
    OutcomeUnknown,
    StoreError,
    Unavailable,
)
from sharedlogkv.client.leases import HeldLease, Leases
from sharedlogkv.client.model import Consistency, Item, Snapshot, Written, to_key
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.transactions import Compare
from sharedlogkv.client.watch import Watch

DEFAULT_TTL_SECONDS: Final = 15

PROGRESS_SECONDS: Final = 1
"""With this interval, the watch of a waiter leaves a hung replica after three seconds."""

UNWATCHED_SECONDS: Final = 0.1
"""A holder begins to watch its own key after this time. So a short block needs no connection for a watch."""


class Keys(Protocol):
    """The part of `Store` that locks use."""

    leases: Leases

    async def put(self, key: str, value: str | bytes, *, if_version: int, lease: str) -> Written:
        """See `Store`."""

    async def list(self, prefix: str, *, consistency: Consistency | None = None) -> Snapshot:
        """See `Store`."""

    def watch(self, prefix: str = "", *, key: str | None = None, after: int, progress_seconds: int) -> Watch:
        """See `Store`."""


class HeldLock:
    """A lock that the block of `Store.lock` or `Election.campaign` holds.

    Attributes:
        key: the holder's key in the queue.
        fencing_number: grows from each holder of the lock to the next.
        guard: a condition for transactions, which holds as long as the lock is held.
        lease: the lease of the key. Other keys may use it, to disappear with the lock.
    """

    def __init__(self, own: Item, lease: HeldLease) -> None:
        self.key = own.key
        self.fencing_number = own.version
        self.guard = Compare(own.key, version=own.version)
        self.lease = lease
        self._is_released = False

    async def release(self) -> None:
        """Release the lock now, and let the block go on. Idempotent."""
        self._is_released = True
        await self.lease.release()


class Lock:
    """The queue of one name."""

    def __init__(self, store: Keys, name: str | bytes) -> None:
        if not (name := checks.key("name", name)):
            raise ValueError("the name of a lock or an election must not be empty")
        self._store = store
        self._name = to_key(name)
        self.prefix = f"{self._name}/lock-"

    def is_entry(self, item: Item) -> bool:
        """Return True for the key of a contender, and False for other keys and for the entries of longer names."""
        return item.lease is not None and item.key == self.prefix + item.lease

    async def read_queue(self, consistency: Consistency | None = None) -> Snapshot:
        """Return the entries in the order of their arrival."""
        snapshot = await self._store.list(self.prefix, consistency=consistency)
        if snapshot.access_filter is not None:
            raise Forbidden(
                f"the lock {self._name!r} needs the action read on all keys that begin with {self.prefix!r}"
            )
        return Snapshot(
            snapshot.revision, tuple(sorted(filter(self.is_entry, snapshot), key=lambda item: item.version))
        )

    @contextlib.asynccontextmanager
    async def hold(
        self, value: str | bytes, ttl_seconds: int, timeout_seconds: float | None
    ) -> AsyncIterator[HeldLock]:
        """See `Store.lock`."""
        value = checks.value("value", value or b"")
        timeout_seconds = checks.optional(checks.seconds, "timeout_seconds", timeout_seconds)
        if timeout_seconds is not None and not timeout_seconds >= 0:
            raise ValueError(f"timeout_seconds is {timeout_seconds}; it must be None, or at least 0")
        deadline = asyncio.get_running_loop().time() + (math.inf if timeout_seconds is None else timeout_seconds)
        lease = None
        try:
            async with self._store.leases.hold(ttl_seconds) as lease:
                own, revision = await self._acquire(lease, value, deadline)
                async with self._interrupt_on_loss(held := HeldLock(own, lease), revision):
                    yield held
        except OutcomeUnknown as error:
            if lease is not None:
                raise
            raise Unavailable(f"the lock {self._name!r} got no lease: {error}", error.problem) from error
        except LeaseLost as error:
            if isinstance(error, LockLost) or (lease is not None and error.lease_id != lease.id):
                raise  # It may come from another lease in the block.
            raise LockLost(f"the lock {self._name!r} is lost: {error}") from error

    async def _acquire(self, lease: HeldLease, value: str | bytes, deadline: float) -> tuple[Item, int]:
        """Join the queue, and wait for its head. Return the own entry, and a revision at which it was the first."""
        key, has_joined, pauses = self.prefix + lease.id, False, backoff_seconds()
        while True:
            try:
                if not has_joined:
                    with contextlib.suppress(ConditionFailed):  # An earlier put has created the key.
                        await self._store.put(key, value, if_version=0, lease=lease.id)
                    has_joined = True
                queue = await self.read_queue()
                place = next((place for place, item in enumerate(queue) if item.key == key), None)
                if place is None:
                    raise LockLost(f"the place in the queue of {self._name!r} is lost: {key!r} was deleted")
                if place == 0:
                    return queue.items[0], queue.revision
                predecessor, holder, revision = queue.items[place - 1].key, queue.items[0].value, queue.revision
                del queue  # Otherwise each waiter would keep a copy of the queue.
                await self._wait_for_predecessor(predecessor, holder, revision, deadline)
            except LeaseNotFound as error:
                raise LockLost(f"the place in the queue of {self._name!r} is lost: {error}") from error
            except (Unavailable, OutcomeUnknown, HistoryGone) as error:
                if asyncio.get_running_loop().time() >= deadline:
                    raise LockTimeout(f"the lock {self._name!r} was not acquired in time: {error}") from error
                await _pause(error, pauses)

    async def _wait_for_predecessor(self, key: str, holder: bytes, revision: int, deadline: float) -> None:
        try:
            async with asyncio.timeout_at(None if deadline == math.inf else deadline):
                await self._wait_for_change(key, revision)
        except TimeoutError:
            error = LockTimeout(f"the lock {self._name!r} was not acquired in time: another client has it")
            error.holder = holder
            raise error from None

    async def _wait_for_change(self, key: str, revision: int) -> None:
        async with self._store.watch(key=key, after=revision, progress_seconds=PROGRESS_SECONDS) as watch:
            await anext(watch)

    @contextlib.asynccontextmanager
    async def _interrupt_on_loss(self, held: HeldLock, revision: int) -> AsyncIterator[None]:
        """Cancel the block as soon as the holder's key is gone. The lease alone would notice it late, or never."""
        timeout = asyncio.timeout(None)

        async def interrupt() -> str:
            await asyncio.sleep(UNWATCHED_SECONDS)
            reason = await self._wait_for_loss(held, revision)
            if not held._is_released:
                timeout.reschedule(asyncio.get_running_loop().time())
            return reason

        watcher = asyncio.create_task(interrupt())
        try:
            async with timeout:
                yield
        except TimeoutError:
            if not timeout.expired():
                raise
            raise LockLost(f"the lock {self._name!r} is lost: {watcher.result()}") from None
        finally:
            watcher.cancel()

    async def _wait_for_loss(self, held: HeldLock, revision: int | None) -> str:
        """Return the reason when the lock is lost. While the key can't be watched, the lease still guards the lock."""
        pauses = backoff_seconds()
        while True:
            try:
                if revision is None:
                    queue = await self.read_queue()
                    if all((item.key, item.version) != (held.key, held.fencing_number) for item in queue):
                        break
                    revision = queue.revision
                await self._wait_for_change(held.key, revision)
                break
            except LogChanged as error:
                return str(error)
            except StoreError as error:
                revision = None
                await _pause(error, pauses)
        return f"its key {held.key!r} was deleted or overwritten"


@dataclass(frozen=True, slots=True)
class Leader:
    """The winner of an election: the value of its campaign, and its fencing number."""

    value: bytes
    fencing_number: int


class Election:
    """An election, which `Store.election` creates. It is the lock of the same name, whose holder announces a value."""

    def __init__(self, store: Keys, name: str | bytes) -> None:
        self._store = store
        self._lock = Lock(store, name)
        self._won: HeldLock | None = None

    @contextlib.asynccontextmanager
    async def campaign(
        self, value: str | bytes, *, ttl_seconds: int = DEFAULT_TTL_SECONDS, timeout_seconds: float | None = None
    ) -> AsyncIterator[HeldLock]:
        """Wait until all earlier candidates have left, lead during the block, and then resign. See `Store.lock`."""
        async with self._lock.hold(value, ttl_seconds, timeout_seconds) as held:
            self._won = held
            yield held

    async def resign(self) -> None:
        """End the leadership that this object has won, and let its block go on. Without one, do nothing."""
        if self._won is not None:
            await self._won.release()

    async def leader(self, *, consistency: Consistency | None = "linearizable") -> Leader | None:
        """Return the leader; None if there is no candidate."""
        return _describe(next(iter(await self._lock.read_queue(consistency)), None))

    async def observe(self) -> AsyncIterator[Leader | None]:
        """Yield the leader now and after each change; None while there is no candidate.

        It continues after every transient fault. If the history is gone, it skips the leaders that it has missed.
        """
        last: Leader | None = None
        is_first = True
        async with contextlib.aclosing(self._follow()) as leaders:
            async for leader in leaders:
                if is_first or leader != last:
                    yield leader
                last, is_first = leader, False

    async def _follow(self) -> AsyncGenerator[Leader | None, None]:
        """Yield the leader after each change of the queue."""
        pauses, prefix = backoff_seconds(), self._lock.prefix
        while True:
            try:
                queue = await self._lock.read_queue()
                entries = {item.key: item for item in queue}  # in the order of their arrival
                yield _describe(next(iter(entries.values()), None))
                async with self._store.watch(prefix, after=queue.revision, progress_seconds=PROGRESS_SECONDS) as watch:
                    async for change in watch:
                        for event in change.events:
                            entries.pop(event.key, None)
                            if event.item is not None and self._lock.is_entry(event.item):
                                entries[event.key] = event.item
                        yield _describe(next(iter(entries.values()), None))
                        pauses = backoff_seconds()
            except (Unavailable, HistoryGone) as error:
                await _pause(error, pauses)


def _describe(entry: Item | None) -> Leader | None:
    return None if entry is None else Leader(entry.value, entry.version)


async def _pause(error: StoreError, pauses: Iterator[float]) -> None:
    logger.debug("retrying a request: %s", error)
    await asyncio.sleep(error.retry_after_seconds + next(pauses))

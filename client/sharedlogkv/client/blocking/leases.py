"""Leases, locks and elections for blocking callers."""

import contextlib
from collections.abc import Callable, Iterator
from typing import Any

from sharedlogkv.client.blocking.block import Block, call_store, hold
from sharedlogkv.client.blocking.iterators import iterate
from sharedlogkv.client.blocking.session import CallAbandoned, Sessions
from sharedlogkv.client.errors import LeaseLost, LockLost
from sharedlogkv.client.leases import HeldLease, Lease, LeaseStatus
from sharedlogkv.client.locks import DEFAULT_TTL_SECONDS, HeldLock, Leader
from sharedlogkv.client.model import Consistency
from sharedlogkv.client.store import Store


class BlockingHeldLease:
    """A lease that a background thread keeps alive. See `HeldLease`.

    A thread can't be cancelled. So once the lease may be lost, each call of the store in the block raises `LeaseLost`,
    and so does the end of the block. Other work must call `check`. A forked child does not hold the lease.
    """

    def __init__(self, block: Block[Any], lease: HeldLease, lost: type[LeaseLost] = LeaseLost) -> None:
        self.id = lease.id
        self.ttl_seconds = lease.ttl_seconds
        self._block = block
        self._lease = lease
        self._lost = lost

    @property
    def remaining_seconds(self) -> float:
        """Lower bound of the time until the lease expires. 0 means that the lease may be lost."""

        async def read() -> float:
            return self._lease.remaining_seconds if self._block.is_open else 0.0

        try:
            return self._block.session.call(read) if self._block.session.is_running else 0.0
        except CallAbandoned:
            return 0.0

    def check(self) -> None:
        """Raise `LeaseLost` unless the lease is certain to be held. This sends no request."""
        if not self.remaining_seconds:
            cause = self._block.wait() if self._block.is_interrupted else None
            raise cause or self._lost(f"this process does not hold the lease {self.id} any more")

    def release(self) -> None:
        """Revoke the lease now, and let the block go on. Idempotent."""
        if self._block.is_open and self._block.session.is_running:
            self._block.session.call(self._lease.release)


class BlockingHeldLock:
    """A held lock. It has the attributes of `HeldLock`, and reports a loss as `BlockingHeldLease` does."""

    def __init__(self, block: Block[HeldLock]) -> None:
        self.key = block.value.key
        self.fencing_number = block.value.fencing_number
        self.guard = block.value.guard
        self.lease = BlockingHeldLease(block, block.value.lease, LockLost)
        self._block = block

    def check(self) -> None:
        """Raise `LockLost` if the lock may be lost. This sends no request."""
        self.lease.check()

    def release(self) -> None:
        """Release the lock now, and let the block go on. Idempotent."""
        if self._block.is_open and self._block.session.is_running:
            self._block.session.call(self._block.value.release)


@contextlib.contextmanager
def hold_lock(
    sessions: Sessions, create: Callable[[Store], contextlib.AbstractAsyncContextManager[HeldLock]]
) -> Iterator[BlockingHeldLock]:
    """Hold the lock that `create` asks for."""
    with hold(sessions, create, LockLost) as block:
        yield BlockingHeldLock(block)


class BlockingLeases:
    """`BlockingStore.leases`. See `Leases`."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions

    @contextlib.contextmanager
    def hold(self, ttl_seconds: int) -> Iterator[BlockingHeldLease]:
        """Grant a lease, keep it alive during the block, and revoke it afterwards."""
        with hold(self._sessions, lambda store: store.leases.hold(ttl_seconds), LeaseLost) as block:
            yield BlockingHeldLease(block, block.value)

    def renewals(self, lease_id: str) -> Iterator[Lease]:
        """Keep an existing lease alive while the caller iterates, and yield it after each confirmed keepalive."""
        return iterate(self._sessions, lambda store: store.leases.renewals(lease_id))

    def grant(self, ttl_seconds: int) -> Lease:
        """Create a lease. The caller must keep it alive."""
        return call_store(self._sessions, lambda store: store.leases.grant(ttl_seconds))

    def keep_alive(self, lease_id: str) -> Lease:
        """Give a lease its full time to live again."""
        return call_store(self._sessions, lambda store: store.leases.keep_alive(lease_id))

    def revoke(self, lease_id: str) -> None:
        """End a lease, and delete its keys at one revision."""
        call_store(self._sessions, lambda store: store.leases.revoke(lease_id))

    def get(self, lease_id: str) -> LeaseStatus:
        """Return the remaining time and the keys of a lease."""
        return call_store(self._sessions, lambda store: store.leases.get(lease_id))

    def list(self) -> tuple[Lease, ...]:
        """Return all leases of the caller."""
        return call_store(self._sessions, lambda store: store.leases.list())


class BlockingElection:
    """An election, which `BlockingStore.election` creates. See `Election`."""

    def __init__(self, sessions: Sessions, name: str | bytes) -> None:
        sessions.store.election(name)  # It checks the name.
        self._sessions = sessions
        self._name = name
        self._won: BlockingHeldLock | None = None

    @contextlib.contextmanager
    def campaign(
        self, value: str | bytes, *, ttl_seconds: int = DEFAULT_TTL_SECONDS, timeout_seconds: float | None = None
    ) -> Iterator[BlockingHeldLock]:
        """Wait until all earlier candidates have left, lead during the block, and then resign."""

        def campaign(store: Store) -> contextlib.AbstractAsyncContextManager[HeldLock]:
            return store.election(self._name).campaign(value, ttl_seconds=ttl_seconds, timeout_seconds=timeout_seconds)

        with hold_lock(self._sessions, campaign) as held:
            self._won = held
            yield held

    def resign(self) -> None:
        """End the leadership that this object has won, and let its block go on. Without one, do nothing."""
        if self._won is not None:
            self._won.release()

    def leader(self, *, consistency: Consistency | None = "linearizable") -> Leader | None:
        """Return the leader; None if there is no candidate."""
        return call_store(self._sessions, lambda store: store.election(self._name).leader(consistency=consistency))

    def observe(self) -> Iterator[Leader | None]:
        """Yield the leader now and after each change; None while there is no candidate."""
        return iterate(self._sessions, lambda store: store.election(self._name).observe())

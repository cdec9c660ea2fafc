"""The leader ends the leases of clients: never early, and also after a change of the leader. Time is virtual."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core.lease.lease_timers import EXPIRY_RETRY_SECONDS, FIRST_CHECKPOINT_SECONDS
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.transactions import ExpireLease, GrantLease, KeepLeaseAlive, Put, Transaction
from sharedlogkv_replica.errors import LeaseNotFound
from sharedlogkv_replica.replication.leadership.lease_expiry import CHECK_SECONDS, expire_leases
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.owned_store import owned_replica
from tests.unit.replication.committer_bench import CommitterBench, bench

LEASE = LeaseId("694d77aa9e38260f")
TTL_SECONDS = 20
LATE_SECONDS = 2 * CHECK_SECONDS + 0.05
GRANT = Transaction((GrantLease(LEASE, TTL_SECONDS), Put(b"a", b"1", LEASE), Put(b"b", b"1", LEASE)))
KEEPALIVE = Transaction((KeepLeaseAlive(LEASE),))


def now() -> float:
    return asyncio.get_running_loop().time()


async def await_end(store: Store) -> float:
    """Wait until a key of the lease is deleted, and return the time. The other key and the lease must be gone, too."""
    await eventually(lambda: store.get(b"a") is None, timeout_seconds=2 * TTL_SECONDS, every_seconds=0.02)
    assert (len(store), len(store.leases.granted)) == (0, 0)
    return now()


def test_the_keys_of_a_lease_are_deleted_at_one_revision_one_time_to_live_after_the_last_keepalive() -> None:
    async def main() -> None:
        async with owned_replica(MemoryBroker(), "prod") as replica:
            await replica.write(GRANT)
            revision = replica.revision
            for _ in range(3):
                await asyncio.sleep(TTL_SECONDS - 1)
                await replica.write(KEEPALIVE)
            sent_at = now()  # a write takes no virtual time
            assert 0 <= await await_end(replica.store) - sent_at - TTL_SECONDS <= LATE_SECONDS
            assert replica.revision == revision + 1
            with pytest.raises(LeaseNotFound):
                await replica.write(KEEPALIVE)

    virtual_time.run(main())


def test_a_new_leader_gives_a_lease_without_a_checkpoint_its_whole_time_to_live() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        async with owned_replica(broker, "prod") as old:
            await old.write(GRANT)
            await asyncio.sleep(FIRST_CHECKPOINT_SECONDS - 1)
        async with owned_replica(broker, "prod") as new:
            await eventually(lambda: new.committer is not None and new.committer.term is not None)
            leads_at = now()
            assert -0.01 <= await await_end(new.store) - leads_at - TTL_SECONDS <= LATE_SECONDS

    virtual_time.run(main())


@asynccontextmanager
async def leader_with_lease() -> AsyncIterator[CommitterBench]:
    """Run a committer that leads and ends leases, and grant `LEASE`."""
    async with bench() as made:
        task = asyncio.create_task(expire_leases(made.follower.state.store.leases, made.committer))
        try:
            await made.take_over()
            await made.write(GRANT)
            yield made
        finally:
            task.cancel()
            await asyncio.wait([task])


def test_a_replica_that_leads_again_forgets_the_deadlines_of_its_earlier_term() -> None:
    """Another leader may have confirmed keepalives between the two terms."""

    async def main() -> None:
        async with leader_with_lease() as made:
            await asyncio.sleep(1)
            made.committer.end_term("another replica leads")
            await asyncio.sleep(2 * TTL_SECONDS)
            await made.take_over()
            leads_at = now()
            assert 0 <= await await_end(made.follower.state.store) - leads_at - TTL_SECONDS <= LATE_SECONDS

    virtual_time.run(main())


def test_an_expiry_that_the_log_has_refused_is_tried_again() -> None:
    async def main() -> None:
        async with leader_with_lease() as made:
            made.broker.fault = Fault.WRITE_REFUSED
            await asyncio.sleep(TTL_SECONDS + LATE_SECONDS)
            assert made.committer.queue.counters.refused
            made.broker.fault, refused_at = None, now()
            assert await await_end(made.follower.state.store) - refused_at <= EXPIRY_RETRY_SECONDS + LATE_SECONDS

    virtual_time.run(main())


def test_a_keepalive_ahead_of_the_expiry_in_the_queue_saves_the_lease() -> None:
    async def main() -> None:
        async with bench() as made:
            await made.take_over()
            await made.write(GRANT)
            timers = made.follower.state.store.leases.timers
            assert timers is not None
            timers.poll_expired(now(), limit=1)
            await asyncio.sleep(TTL_SECONDS + 1)
            assert timers.poll_expired(now(), limit=1) == [LEASE]
            await asyncio.gather(made.write(KEEPALIVE), made.write(Transaction((ExpireLease(LEASE),))))
            assert len(made.follower.state.store) == 2

    virtual_time.run(main())

"""A lease ends although the leader changes more often than its time to live, and never early. Time is virtual."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from sharedlogkv_replica.core.control_records import CLAIM_KEY, Claim, decode_control_record, encode_control_record
from sharedlogkv_replica.core.lease.lease_records import encode_lease, lease_key
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.writes.transactions import DescribeLease, GrantLease, KeepLeaseAlive, Put, Transaction
from sharedlogkv_replica.replication.leadership.lease_expiry import CHECK_SECONDS, CHECKPOINTS_PER_CHECK
from sharedlogkv_replica.replication.leadership.take_over import QUIET_SECONDS
from sharedlogkv_replica.replication.replica import Replica
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.owned_store import await_owner, copy_log, owned_replica
from tests.unit.replication.committer_bench import keys_in, records_in

LEASE = LeaseId("694d77aa9e38260f")
TTL_SECONDS = 90
TERM_SECONDS = 20
GRANT = Transaction((GrantLease(LEASE, TTL_SECONDS), Put(b"a", b"1", LEASE)))


@asynccontextmanager
async def new_leader(broker: MemoryBroker) -> AsyncIterator[Replica]:
    async with owned_replica(broker, "prod") as replica:
        await eventually(lambda: replica.store.leases.timers is not None, every_seconds=0.05)
        yield replica


async def remaining_seconds(leader: Replica) -> float:
    return (await leader.write(Transaction((DescribeLease(LEASE),)))).results[0].remaining_seconds


async def log_with_checkpoint() -> MemoryBroker:
    broker = MemoryBroker(compaction_lag_seconds=10)
    async with new_leader(broker) as leader:
        await leader.write(GRANT)
        await asyncio.sleep(TERM_SECONDS)
        assert leader.store.leases.checkpoint_count == 1
    return broker


def append_claim(broker: MemoryBroker, *, version: int) -> None:
    claim = decode_control_record(CLAIM_KEY, [value for _, key, value, _ in records_in(broker) if key == CLAIM_KEY][-1])
    assert isinstance(claim, Claim)
    broker.append([encode_control_record(replace(claim, version=version))])


def test_a_lease_ends_although_no_term_lasts_for_its_time_to_live() -> None:
    async def main() -> None:
        broker = await log_with_checkpoint()
        for terms in range(2, 20):
            broker.compact()
            async with new_leader(broker) as leader:
                await asyncio.sleep(TERM_SECONDS)
                if not leader.store.leases.granted:
                    assert TTL_SECONDS <= terms * TERM_SECONDS <= 3 * TTL_SECONDS
                    assert leader.store.get(b"a") is None
                    return
        pytest.fail("the lease has not ended")

    virtual_time.run(main())


def test_a_keepalive_removes_the_checkpoint_before_it_is_confirmed() -> None:
    async def main() -> None:
        broker = await log_with_checkpoint()
        async with new_leader(broker) as leader:
            assert await remaining_seconds(leader) < TTL_SECONDS - 4
            records, revision = keys_in(broker).count(lease_key(LEASE)), leader.revision
            for _ in range(2):
                await leader.write(Transaction((KeepLeaseAlive(LEASE),)))
                assert (keys_in(broker).count(lease_key(LEASE)), leader.revision) == (records + 1, revision)
        async with new_leader(broker) as leader:
            assert await remaining_seconds(leader) > TTL_SECONDS - 1

    virtual_time.run(main())


@pytest.mark.parametrize(
    ("versions", "is_compacted", "is_used"), [((2, 2), False, True), ((1, 2), False, False), ((1, 2), True, False)]
)
def test_a_checkpoint_is_void_if_an_earlier_release_may_have_led_since(
    versions: tuple[int, ...], is_compacted: bool, is_used: bool
) -> None:
    async def main() -> None:
        broker = await log_with_checkpoint()
        for version in versions:
            append_claim(broker, version=version)
        if is_compacted:
            await asyncio.sleep(11)
            broker.compact()
            assert keys_in(broker).count(CLAIM_KEY) == 1
        for _ in range(2):  # the next leader must not return to a void checkpoint
            async with new_leader(broker) as leader:
                await asyncio.sleep(2)
                assert (await remaining_seconds(leader) < TTL_SECONDS - 4) == is_used

    virtual_time.run(main())


def test_a_checkpoint_is_void_after_a_take_over() -> None:
    async def main() -> None:
        async with owned_replica(copy_log(await log_with_checkpoint()), "staging") as replica:
            await asyncio.sleep(QUIET_SECONDS)
            replica.take_over.request((await await_owner(replica, "prod")).store_id)
            await await_owner(replica, "staging")
            assert await remaining_seconds(replica) > TTL_SECONDS - 2

    virtual_time.run(main())


def test_the_rate_of_checkpoints_is_limited() -> None:
    async def main() -> None:
        async with new_leader(MemoryBroker()) as leader:
            grants = [Transaction((GrantLease(LeaseId(f"{number:016x}"), 600),)) for number in range(3000)]
            await asyncio.gather(*map(leader.write, grants))
            while (count := leader.store.leases.checkpoint_count) < len(grants):
                await asyncio.sleep(5 * CHECK_SECONDS)
                assert leader.store.leases.checkpoint_count - count <= 6 * CHECKPOINTS_PER_CHECK

    virtual_time.run(asyncio.wait_for(main(), 60))


def test_keys_that_an_earlier_release_has_left_at_the_end_of_their_lease_are_deleted() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        async with new_leader(broker) as leader:
            await leader.write(Transaction((GrantLease(LEASE, TTL_SECONDS), Put(bytes(8), b"1", LEASE))))
        broker.append([encode_lease(LEASE, None)])
        async with new_leader(broker) as leader:
            await eventually(lambda: leader.store.get(bytes(8)) is None)
            assert not leader.store.leases.orphans

    virtual_time.run(main())

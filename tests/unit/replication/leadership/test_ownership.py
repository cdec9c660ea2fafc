"""Stores of several Kubernetes clusters on one log: one of them writes, the others refuse."""

import asyncio
from contextlib import AsyncExitStack

import pytest

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    CLAIM_KEY,
    OWNERSHIP_KEY,
    Ownership,
    encode_control_record,
)
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LogRefused, NotReady, TakeOverRefused
from sharedlogkv_replica.replication.leadership.take_over import QUIET_SECONDS, TAKE_OVER_SECONDS
from sharedlogkv_replica.replication.replica import Replica
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.owned_store import await_owner, copy_log, new_store, owned_replica, owners_in
from tests.support.replica.status import describe_replica
from tests.support.replica.transactions import is_written, put
from tests.unit.replication.committer_bench import keys_in

pytestmark = pytest.mark.asyncio

WRITING = [WriteMode.LEADER, WriteMode.LEADERLESS]


def foreign_record(broker: MemoryBroker) -> Entry:
    """Return a record that names `staging` as the owner."""
    return encode_control_record(Ownership("staging", broker.log_id, "s1"))


async def take_over(replica: Replica) -> None:
    """Request a take-over of the store in the log, as the operator does."""
    await asyncio.sleep(QUIET_SECONDS)
    assert replica.ownership.current is not None
    replica.take_over.request(replica.ownership.current.store_id)


@pytest.mark.parametrize("write_mode", WRITING)
async def test_a_store_names_its_owner_without_a_write(write_mode: WriteMode) -> None:
    broker = MemoryBroker()
    async with owned_replica(broker, "prod", write_mode=write_mode) as replica:
        record = await await_owner(replica, "prod")
        assert record.log_id == broker.log_id
        assert describe_replica(replica)["ownership"] == {
            "owner": "prod",
            "topicId": broker.log_id,
            "storeId": record.store_id,
        }
        await asyncio.sleep(60)
    assert keys_in(broker).count(OWNERSHIP_KEY) == 1


async def test_a_read_only_store_neither_names_nor_checks_the_owner() -> None:
    broker = await new_store("prod")
    records = keys_in(broker)
    async with owned_replica(broker, "staging", write_mode=WriteMode.READ_ONLY) as replica:
        await asyncio.sleep(60)
        assert replica.readiness.ready
        with pytest.raises(TakeOverRefused, match="ReadOnly"):
            await take_over(replica)
    assert keys_in(broker) == records


@pytest.mark.parametrize("write_mode", WRITING)
async def test_a_replica_of_another_store_writes_nothing_and_does_not_become_ready(write_mode: WriteMode) -> None:
    broker = await new_store("prod")
    records = keys_in(broker)
    async with owned_replica(broker, "staging", write_mode=write_mode) as replica:
        await asyncio.sleep(60)
        assert replica.readiness.reason is Reason.LOG_OWNED_ELSEWHERE
        with pytest.raises(NotReady, match="belongs to prod, not to staging"):
            replica.require_ready()
        with pytest.raises(LogRefused, match="belongs to prod"):
            await replica.write(put(b"key", b"2"))
        with pytest.raises(LogRefused, match="belongs to prod"):
            await replica.read_index(timeout_seconds=5)
    assert keys_in(broker) == records


@pytest.mark.parametrize("write_mode", WRITING)
async def test_a_copied_log_is_not_written(write_mode: WriteMode) -> None:
    broker = copy_log(await new_store("prod", write_mode=write_mode))
    records = keys_in(broker)
    async with owned_replica(broker, "prod", write_mode=write_mode) as replica:
        await asyncio.sleep(60)
        assert replica.readiness.reason is Reason.LOG_OWNED_ELSEWHERE
        assert "is a copy" in replica.readiness.message
    assert keys_in(broker) == records


@pytest.mark.parametrize("first", WRITING)
@pytest.mark.parametrize("second", WRITING)
async def test_one_of_two_clusters_that_start_at_the_same_time_becomes_the_owner(
    first: WriteMode, second: WriteMode
) -> None:
    broker = MemoryBroker()
    async with (
        owned_replica(broker, "a", write_mode=first) as a,
        owned_replica(broker, "b", write_mode=second, jitter=0.01) as b,
    ):
        await asyncio.sleep(60)
        owner, other = (a, b) if owners_in(broker)[-1] == "a" else (b, a)
        assert is_written(await owner.write(put(b"key", b"1")))
        with pytest.raises(LogRefused):
            await other.write(put(b"key", b"2"))
        changes = owners_in(broker)
        await asyncio.sleep(60)
        assert owners_in(broker) == changes, "the owner no longer changes"


@pytest.mark.parametrize("write_mode", WRITING)
async def test_a_take_over_gives_a_suspended_store_to_another_cluster(write_mode: WriteMode) -> None:
    broker = await new_store("prod", write_mode=write_mode)
    async with owned_replica(broker, "staging", write_mode=write_mode) as replica:
        await take_over(replica)
        await await_owner(replica, "staging")
        await eventually(lambda: replica.readiness.ready)
        assert is_written(await replica.write(put(b"key", b"2")))
    async with owned_replica(broker, "prod", write_mode=write_mode) as former:
        await asyncio.sleep(60)
        assert not former.readiness.ready
    assert owners_in(broker) == ["prod", "staging"]


async def test_a_copy_continues_above_the_revisions_that_it_may_lack() -> None:
    broker = await new_store("prod")
    copy = copy_log(broker)
    async with owned_replica(broker, "prod") as original:
        lost = [await original.write(put(b"key", b"lost")) for _ in range(3)]
    async with owned_replica(copy, "prod") as replica:
        await take_over(replica)
        await eventually(lambda: replica.readiness.ready)
        result = await replica.write(put(b"key", b"2"))
        assert is_written(result)
        assert all(is_written(earlier) and earlier.revision < result.revision - 1 for earlier in lost)


async def test_a_copy_has_a_leader_within_seconds_although_its_last_term_is_above_its_offsets() -> None:
    """A term is an offset of the original log. The copy lacks the gaps that compaction has left there."""
    broker = MemoryBroker()
    broker.skip(5_000_000)
    async with owned_replica(broker, "prod") as original:
        await original.write(put(b"key", b"1"))
        await await_owner(original, "prod")
        original.begin_stop()
        await eventually(lambda: keys_in(broker).count(CLAIM_KEY) == 2, what="the claim and the resignation")
    broker.compact()
    # Without jitter, failing claims would repeat without a pause, and virtual time would never reach the timeout.
    async with owned_replica(copy_log(broker), "prod", jitter=0.5) as replica:
        await take_over(replica)
        async with asyncio.timeout(10):
            await eventually(replica.is_latest)
        await eventually(lambda: replica.readiness.ready)
        assert is_written(await replica.write(put(b"key", b"2")))


async def test_the_former_owner_continues_to_serve_reads_after_a_take_over() -> None:
    broker = await new_store("prod", write_mode=WriteMode.LEADERLESS)
    async with (
        owned_replica(broker, "prod", write_mode=WriteMode.LEADERLESS) as former,
        owned_replica(broker, "staging", write_mode=WriteMode.LEADERLESS) as replica,
    ):
        await take_over(replica)
        await await_owner(former, "staging")
        assert former.readiness.ready
        with pytest.raises(LogRefused, match="belongs to staging"):
            await former.write(put(b"key", b"2"))


@pytest.mark.parametrize("write_mode", WRITING)
async def test_one_of_two_simultaneous_take_overs_succeeds(write_mode: WriteMode) -> None:
    broker = await new_store("prod", write_mode=write_mode)
    async with AsyncExitStack() as stack:
        rivals = [
            await stack.enter_async_context(owned_replica(broker, owner, write_mode=write_mode, jitter=jitter))
            for owner, jitter in (("a", 0.0), ("b", 0.001))
        ]
        assert rivals[0].ownership.current is not None
        store_id = rivals[0].ownership.current.store_id
        await asyncio.sleep(QUIET_SECONDS)
        for rival in rivals:
            rival.take_over.request(store_id)
        await asyncio.sleep(60)
        winners = [rival for rival in rivals if rival.readiness.ready and rival.ownership.refusal is None]
        assert len(winners) == 1
        assert is_written(await winners[0].write(put(b"key", b"2")))


async def test_a_take_over_is_refused_while_the_store_runs() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod"), owned_replica(broker, "staging") as replica:
        await asyncio.sleep(10)
        with pytest.raises(TakeOverRefused, match="stop the other store"):
            await take_over(replica)


@pytest.mark.parametrize("write_mode", WRITING)
async def test_a_request_for_a_take_over_expires_unless_it_is_repeated(write_mode: WriteMode) -> None:
    broker = await new_store("prod", write_mode=write_mode)
    async with owned_replica(broker, "staging", write_mode=write_mode) as replica:
        await asyncio.sleep(QUIET_SECONDS)
        broker.fault = Fault.UNREACHABLE
        await take_over(replica)
        await asyncio.sleep(TAKE_OVER_SECONDS + 1)
        broker.fault = None
        await asyncio.sleep(60)
        assert owners_in(broker) == ["prod"]
        await take_over(replica)
        await await_owner(replica, "staging")


async def test_a_take_over_of_another_store_id_is_refused() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "staging") as replica:
        await asyncio.sleep(QUIET_SECONDS)
        with pytest.raises(TakeOverRefused, match="there is no store s1"):
            replica.take_over.request("s1")
    async with owned_replica(MemoryBroker(), "") as replica:
        with pytest.raises(TakeOverRefused, match="names no owner"):
            replica.take_over.request("s1")


async def test_a_leader_resigns_if_the_log_gets_another_owner() -> None:
    """A replica without a leader may append its record at the same time."""
    broker = MemoryBroker()
    async with owned_replica(broker, "prod") as replica:
        await eventually(replica.is_latest)
        await await_owner(replica, "prod")
        broker.append([foreign_record(broker)])
        await eventually(lambda: replica.committer is not None and replica.committer.term is None)
        assert replica.readiness.ready
        await asyncio.sleep(60)
        assert replica.leader_view.term is None


async def test_a_replica_that_reads_of_another_owner_with_its_claim_resigns_before_it_leads() -> None:
    broker = MemoryBroker()
    log = SlowLog(broker)
    async with owned_replica(broker, "prod", jitter=0.9, log=log) as replica:
        log.is_connected.clear()  # its reader receives the next two records together
        broker.append([foreign_record(broker)])
        await eventually(lambda: CLAIM_KEY in keys_in(broker))
        log.is_connected.set()
        await eventually(lambda: keys_in(broker).count(CLAIM_KEY) == 2, what="the claim and the resignation")
        assert replica.ownership.refusal is not None
        await asyncio.sleep(60)
    assert BATCH_HEADER_KEY not in keys_in(broker)

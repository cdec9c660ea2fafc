"""Whole replicas on a log that loses its end, in virtual time: no revision gets a second meaning."""

import asyncio
import random
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.core import lost_revisions
from sharedlogkv_replica.core.control_records import LOSS_KEY, SKIP_KEY, Ownership, encode_control_record
from sharedlogkv_replica.core.records import BARRIER, Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import HistoryGone, ReadOnlyStore, ReplicaError
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_replica
from tests.support.replica.status import describe_replica
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import keys_in

WRITERS = pytest.mark.parametrize("mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
SETTLE_SECONDS = 20


@asynccontextmanager
async def running(broker, mode=WriteMode.LEADER, *, name="a", jitter=0.0, **settings):
    replica = build_replica(
        FaultyLog(broker),
        name=name,
        write_mode=mode,
        write_timeout_seconds=5.0,
        value_limit_bytes=1000,
        jitter=jitter,
        **settings,
    )
    task = asyncio.create_task(replica.run())
    try:
        await asyncio.sleep(1)
        yield replica
        assert not task.done(), task.exception()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await replica.log.close()


def new_broker():
    return MemoryBroker(compaction_lag_seconds=600)


async def write(*replicas, value=b"v"):
    """Return the revision of the first write that one of the replicas accepts. They have no peer connections."""
    async with asyncio.timeout(120):
        while True:
            for replica in replicas:
                if replica.readiness.ready and (replica.leader_mode is None or replica.committer.term is not None):
                    try:
                        return (await replica.write(put(b"key", value))).revision
                    except ReplicaError:
                        pass
            await asyncio.sleep(0.01)


async def lose_writes(broker, replica, count=5):
    """Let the log lose acknowledged writes. Return the last of their revisions."""
    await write(replica, value=b"kept")
    end = broker.end
    lost = [await write(replica, value=b"lost") for _ in range(count)]
    broker.lose_from(end)
    return lost[-1]


@WRITERS
def test_revisions_continue_above_the_lost_ones_and_watches_are_told(mode):
    async def main():
        async with running(broker := new_broker(), mode) as replica:
            lost = await lose_writes(broker, replica)
            await asyncio.sleep(SETTLE_SECONDS)

            assert replica.store.get(b"key")[1] == b"kept"
            assert describe_replica(replica)["store"]["skippedTo"] > lost
            assert "WritesLost" in replica.warnings()
            with pytest.raises(HistoryGone):
                replica.history.require_events(lost, with_previous=False)
            assert await write(replica) > lost
            assert keys_in(broker).count(SKIP_KEY) == 1

    virtual_time.run(main())


@WRITERS
def test_a_write_right_after_the_loss_gets_no_lost_revision(mode):
    async def main():
        async with running(broker := new_broker(), mode) as replica:
            lost = await lose_writes(broker, replica, count=600)
            await asyncio.sleep(0.1)
            assert await write(replica) > lost

    virtual_time.run(main())


@WRITERS
def test_a_replica_that_has_not_seen_the_loss_learns_of_it_from_the_log(mode):
    async def main():
        broker = new_broker()
        async with running(broker, mode) as witness:
            lost = await lose_writes(broker, witness)
            await eventually(lambda: LOSS_KEY in keys_in(broker), every_seconds=0.001)
        async with running(broker, mode, name="new") as replica:
            assert await write(replica) > lost
            assert "WritesLost" in replica.warnings()

    virtual_time.run(main())


def test_a_loss_is_found_after_the_log_has_grown_past_the_old_end():
    async def main():
        async with running(broker := new_broker()) as replica:
            lost = await lose_writes(broker, replica)
            await eventually(lambda: not replica.state.has_map)
            broker.append([BARRIER] * 100)
            assert await write(replica) > lost

    virtual_time.run(main())


def test_a_leader_finds_the_loss_of_a_batch_that_its_reader_had_not_read():
    async def main():
        async with running(broker := new_broker()) as replica:
            await write(replica)
            with replica.log.stalled_reader():
                await write(replica, value=b"kept")  # the stalled reader holds this batch, and fetches no further one
                await asyncio.sleep(0.01)
                end = broker.end
                lost = await write(replica, value=b"lost")
                broker.lose_from(end)
                broker.append([BARRIER] * 100)
            await asyncio.sleep(SETTLE_SECONDS)
            assert replica.store.get(b"key")[1] == b"kept"
            assert await write(replica) > lost

    virtual_time.run(main())


def test_a_lost_skip_is_repeated():
    async def main():
        async with running(broker := new_broker()) as replica:
            await lose_writes(broker, replica)
            end = broker.end
            await asyncio.sleep(SETTLE_SECONDS)
            lost = await write(replica)
            broker.lose_from(end)
            await asyncio.sleep(0.1)
            assert await write(replica) > lost

    virtual_time.run(main())


@WRITERS
def test_a_replay_of_a_whole_log_skips_nothing(mode):
    async def main():
        async with running(broker := new_broker(), mode) as replica:
            await write(replica)
            log_id, broker.log_id = broker.log_id, "another"
            await asyncio.sleep(3)
            assert not replica.state.follows_log
            broker.log_id = log_id
            await asyncio.sleep(SETTLE_SECONDS)
            assert await write(replica) < 100
            assert (replica.warnings(), {LOSS_KEY, SKIP_KEY} & set(keys_in(broker))) == ({}, set())

    virtual_time.run(main())


@pytest.mark.parametrize("is_complete", [False, True])
def test_only_a_complete_map_proves_that_the_revision_has_fallen(is_complete):
    lost = lost_revisions.LostRevisions()
    lost.map_dropped(lost_revisions.ReadMark(10**6 + 1, 10**6, None, is_complete, 0))
    lost.end_replay(500)
    assert bool(lost.pending) == is_complete


@WRITERS
def test_a_new_log_skips_the_revisions_of_its_predecessor_once(mode):
    async def main():
        broker = new_broker()
        for _ in range(2):
            async with running(broker, mode, lost_revision=300, owner="c/n/s") as replica:
                assert await write(replica) > 300
        assert keys_in(broker).count(SKIP_KEY) == 1

    virtual_time.run(main())


def test_a_new_log_that_skips_still_awaits_its_restore():
    async def main():
        async with running(new_broker(), lost_revision=300, await_restore=True) as replica:
            await asyncio.sleep(SETTLE_SECONDS)
            assert (replica.revision > 300, describe_replica(replica)["restore"]["state"]) == (True, "Awaited")

    virtual_time.run(main())


def test_a_store_without_a_leader_does_not_fill_a_billion_offsets():
    async def main():
        async with running(broker := new_broker(), WriteMode.LEADERLESS, lost_revision=10**9) as replica:
            await write(replica)
            assert (broker.end < 10, "discard their ETags" in replica.warnings()["WritesLost"]) == (True, True)
            lost = await lose_writes(broker, replica)
            await asyncio.sleep(SETTLE_SECONDS)
            assert (keys_in(broker).count(SKIP_KEY), replica.history.oldest_revision > lost - 5) == (2, True)

    virtual_time.run(main())


@WRITERS
def test_a_repeated_report_changes_nothing(mode):
    async def main():
        async with running(broker := new_broker(), mode) as replica:
            revision = await write(replica)
            for _ in range(2):
                replica.skip_revisions(revision)
                await asyncio.sleep(SETTLE_SECONDS)
            assert (keys_in(broker).count(SKIP_KEY), replica.revision > revision) == (1, True)

    virtual_time.run(main())


def test_the_warning_ends_after_a_day():
    async def main():
        async with running(new_broker(), lost_revision=7) as replica:
            await write(replica)
            lost = replica.state.lost
            last_ms = lost.skip.time_ms + lost_revisions.WARNING_SECONDS * 1000
            assert (
                bool(lost.describe(replica.revision, now_ms=last_ms)),
                lost.describe(replica.revision, now_ms=last_ms + 1),
            ) == (True, "")

    virtual_time.run(main())


@pytest.mark.parametrize("mode", [WriteMode.READ_ONLY, WriteMode.LEADER])
def test_a_replica_that_may_not_write_only_warns(mode):
    async def main():
        broker = new_broker()
        broker.append([encode_control_record(Ownership("c/n/other", broker.log_id, "1")), Entry(b"key", b"v")])
        async with running(broker, mode, owner="c/n/s") as replica:
            broker.lose_from(1)
            await asyncio.sleep(SETTLE_SECONDS)
            assert (broker.end, "WritesLost" in replica.warnings()) == (1, True)

    virtual_time.run(main())


def test_a_read_only_replica_refuses_a_report():
    async def main():
        async with running(new_broker(), WriteMode.READ_ONLY) as replica:
            with pytest.raises(ReadOnlyStore):
                replica.skip_revisions(5)

    virtual_time.run(main())


@WRITERS
@pytest.mark.parametrize("seed", range(5))
def test_acknowledged_revisions_rise_through_random_losses_and_restarts(mode, seed):
    async def main():
        rng, broker, revisions = random.Random(seed), new_broker(), []
        async with running(broker, mode, name="witness", jitter=rng.random()) as witness:
            await write(witness)  # this record stays, because an emptied log is no lost tail
            for number in range(6):
                async with running(broker, mode, name=f"r{number}", jitter=rng.random()) as other:
                    revisions += [await write(*rng.sample([witness, other], 2)) for _ in range(rng.randrange(1, 6))]
                    await asyncio.sleep(0.1)
                    broker.lose_from(rng.randrange(1, broker.end))
                    await asyncio.sleep(rng.choice([0.1, 1, 10]))
            revisions.append(await write(witness))
        assert revisions == sorted(set(revisions))

    virtual_time.run(main())

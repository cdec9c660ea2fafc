"""A replica reports a log that is damaged, held up or copied in part, and never goes back to an older state."""

import asyncio

import pytest

from sharedlogkv_replica.core.control_records import Claim, encode_control_record
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import TakeOverRefused
from sharedlogkv_replica.replication.leadership.take_over import QUIET_SECONDS
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.app import build_follower
from tests.support.replica.owned_store import await_owner, copy_log, new_store, owned_replica
from tests.support.replica.status import describe_replica
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import records_in

pytestmark = pytest.mark.asyncio


async def copy_with_last_batches() -> tuple[MemoryBroker, list[Entry], list[Entry]]:
    """Return a copied log, and its last two batches. They set `key` to `old` and to `new`."""
    broker = await new_store("prod")
    async with owned_replica(broker, "prod") as replica:
        for value in (b"old", b"new"):
            await replica.write(put(b"key", value))
    entries = [Entry(key or b"", value, rev) for _, key, value, rev in records_in(broker)]
    return copy_log(broker), entries[-4:-2], entries[-2:]


async def test_repeated_records_of_a_copy_are_held_back_and_delay_the_take_over() -> None:
    copy, old, new = await copy_with_last_batches()
    async with owned_replica(copy, "prod") as replica:
        store_id = (await await_owner(replica, "prod")).store_id
        state = replica.revision, replica.store.get(b"key")
        offset = copy.append(old)
        await asyncio.sleep(2 * QUIET_SECONDS)
        assert (replica.revision, replica.store.get(b"key")) == state
        assert list(replica.follower.warnings()) == ["CopyIncomplete"]
        with pytest.raises(TakeOverRefused, match=f"repeats older records from offset {offset} on"):
            replica.take_over.request(store_id)
        copy.append(new)
        await asyncio.sleep(2 * QUIET_SECONDS)
        assert (replica.revision, replica.store.get(b"key")) == state
        replica.take_over.request(store_id)
        await eventually(lambda: replica.readiness.ready)


async def test_a_replay_waits_until_the_copy_has_repeated_all_records() -> None:
    copy, old, new = await copy_with_last_batches()
    copy.append(old)
    follower = build_follower(SlowLog(copy))
    async with asyncio.TaskGroup() as tasks:
        run = tasks.create_task(follower.run())
        await eventually(lambda: follower.state.readiness.reason is Reason.COPY_INCOMPLETE)
        copy.append(new)
        await eventually(lambda: follower.state.has_map)
        assert follower.state.store.get(b"key") == (new[1].rev, b"new")
        run.cancel()


async def test_a_read_only_replica_starts_during_an_open_transaction_and_reports_it() -> None:
    broker = MemoryBroker()
    broker.append([Entry(b"committed", b"1")])
    broker.begin_transaction([Entry(b"open", b"1")])
    async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY) as replica:
        assert replica.readiness.ready
        assert [key for key, _ in replica.store.scan(b"", None)] == [b"committed"]
        await eventually(lambda: list(replica.follower.warnings()) == ["ForeignTransaction"])
        broker.end_transaction(commit=True)
        await eventually(lambda: replica.store.get(b"open") and describe_replica(replica)["warnings"] == [])


async def test_a_skipped_record_is_reported_until_a_replay_has_read_everything() -> None:
    broker = await new_store("prod")
    log = SlowLog(broker)
    async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY, log=log) as replica:
        log.counters.undecodable_records += 1
        assert list(replica.follower.warnings()) == ["RecordLost"]
        broker.lose_from(broker.end - 1)
        await eventually(lambda: replica.follower.starts == 2 and replica.readiness.ready)
        assert list(replica.follower.warnings()) == ["WritesLost"]  # the cause of the replay


async def test_a_write_that_an_earlier_release_would_get_wrong_is_not_sent_to_its_leader() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod") as replica:
        claim = Claim(broker.next_epoch(), "old", "old:8081", 3000, version=1)
        offset = broker.append([encode_control_record(claim)])
        await eventually(lambda: replica.position > offset)
        assert "zero byte" in replica.leader_mode.write_router._find_missing_feature(put(bytes(8), b""))
        await eventually(replica.is_latest, timeout_seconds=60)  # the old leader does not answer
        assert (await replica.write(put(bytes(8), b""))).succeeded

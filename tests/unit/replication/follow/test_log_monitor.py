"""A replica notices deleted records and new settings of its log, and goes on serving."""

import asyncio

import pytest

from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.replication.follow.log_monitor import CHECK_SECONDS, LogMonitor
from tests.support.background import in_background
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, FaultyLog, MemoryBroker
from tests.support.log.site import numbered
from tests.support.replica.app import build_replica
from tests.support.replica.owned_store import new_store, owned_replica
from tests.support.replica.status import describe_replica
from tests.support.replica.transactions import put

pytestmark = pytest.mark.asyncio


@pytest.mark.parametrize("write_mode", WriteMode)
async def test_a_running_replica_keeps_the_keys_of_a_lost_beginning_and_a_new_one_says_that_it_lacks_them(
    write_mode: WriteMode,
) -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod", write_mode=write_mode) as running:
        await asyncio.sleep(2.5 * CHECK_SECONDS)
        assert describe_replica(running)["warnings"] == []
        broker.delete_before(Position(broker.end - 1))
        await eventually(running.warnings)
        assert "this replica still has their keys, but" in running.warnings()["BeginningLost"]
        assert (running.readiness.ready, running.follower.starts) == (True, 1)
        assert running.store.get(b"key") is not None
    async with owned_replica(broker, "prod", write_mode=write_mode) as new:
        message = new.warnings()["BeginningLost"]
        assert all(command in message for command in ("kubectl slkv rescue", "slkv backup", "slkv restore"))
        assert f"begins at offset {broker.begin} instead of 0" in message
        assert "this replica lacks their keys" in message
        assert describe_replica(new)["warnings"] == [{"reason": "BeginningLost", "message": message}]
        await eventually(lambda: new.readiness.ready, timeout_seconds=70)  # until the old replica counts as gone


@pytest.mark.parametrize("outage_seconds", [100, 101, 102])
@pytest.mark.parametrize(("beginning", "starts"), [(9, 1), (0, 2)], ids=["only copy", "whole log"])
async def test_after_an_outage_in_which_deletions_may_have_expired_only_the_only_copy_is_kept(
    beginning: int, starts: int, outage_seconds: int
) -> None:
    broker = MemoryBroker(tombstone_seconds=60)
    broker.append(numbered(10))
    async with owned_replica(broker, "prod", write_mode=WriteMode.READ_ONLY) as replica:
        await asyncio.sleep(1)
        broker.fault = Fault.UNREACHABLE
        await asyncio.sleep(outage_seconds)
        broker.delete_before(Position(beginning))
        broker.skip(1)
        broker.append([Entry(b"new", b"1")])
        broker.fault = None
        await eventually(lambda: replica.store.get(b"new") is not None, every_seconds=0.1)
        assert (len(replica.store), replica.follower.starts) == (11, starts)


async def test_only_a_beginning_above_the_known_first_offset_is_a_loss() -> None:
    broker = MemoryBroker()
    broker.append(numbered(10))
    broker.delete_before(Position(5))
    monitor = LogMonitor(FaultyLog(broker), first_offset=Position(5), on_settings=lambda _: None)
    monitor.log_opened()
    async with in_background(monitor.run):
        await asyncio.sleep(2 * CHECK_SECONDS)
        assert monitor.warnings() == {}
        broker.delete_before(Position(6))
        await eventually(monitor.warnings)
        assert "begins at offset 6 instead of 5" in monitor.warnings()["BeginningLost"]


async def test_compaction_is_no_loss() -> None:
    broker = await new_store("prod")
    async with owned_replica(broker, "prod") as replica:
        await replica.write(put(b"key", b"2"))
        broker.compact()
        await asyncio.sleep(2 * CHECK_SECONDS)
        assert replica.warnings() == {}


async def test_settings_that_are_corrected_apply_without_a_replay() -> None:
    broker = MemoryBroker(compaction_lag_seconds=0, batch_limit_bytes=50_000)
    async with owned_replica(broker, "prod") as replica:
        assert not replica.history.has_every_change
        assert replica.value_limit_bytes < 50_000
        broker.compaction_lag_seconds, broker.batch_limit_bytes = 3600, 200_000
        await eventually(lambda: replica.history.has_every_change)
        await replica.write(put(b"key", bytes(100_000)))
        assert (replica.value_limit_bytes, replica.window.window_ms) == (100_000, 3_600_000)
        assert replica.follower.starts == 1


@pytest.mark.asyncio
async def test_a_long_history_does_not_make_a_replica_remember_requests_for_as_long():
    log = MemoryLog(MemoryBroker(compaction_lag_seconds=86_400))
    settings = {"write_timeout_seconds": 1, "value_limit_bytes": 100, "idempotency_seconds": 600}
    replica = build_replica(log, name="r", write_mode=WriteMode.LEADERLESS, **settings)
    async with in_background(replica.run):
        await eventually(lambda: replica.state.has_map)
    assert replica.window.window_ms == 600_000

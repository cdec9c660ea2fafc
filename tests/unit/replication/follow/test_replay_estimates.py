"""The progress of a replay, and the estimate of a start without peers, also for a log with a year of gaps."""

import asyncio
from unittest.mock import Mock

import pytest

from sharedlogkv_replica.core.records import START, Entry, Position
from sharedlogkv_replica.replication.follow import cold_start
from sharedlogkv_replica.replication.follow.cold_start import RECORD_SECONDS, estimate_replay_seconds
from sharedlogkv_replica.replication.follow.replay import Replay
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_replica

YEAR_OFFSETS = 3_000_000_000


def test_a_replay_counts_records_and_not_compacted_offsets() -> None:
    replay = Replay(Position(YEAR_OFFSETS + 8000), started=0)
    replay.advance(1000, Position(YEAR_OFFSETS // 2), 0)
    assert (replay.ratio < 0.1, replay.remaining_seconds(1)) == (True, None)
    replay.advance(1000, Position(YEAR_OFFSETS), 0)
    replay.advance(2000, Position(YEAR_OFFSETS + 2000), 0)
    assert (replay.ratio, replay.remaining_seconds(4)) == (0.4, 6)
    replay.advance(6000, replay.target, 0)
    assert (replay.ratio, replay.remaining_seconds(10)) == (1, 0)


def test_the_progress_after_a_snapshot_counts_only_the_tail() -> None:
    replay = Replay(Position(YEAR_OFFSETS + 4000), started=0, position=Position(YEAR_OFFSETS))
    assert (replay.ratio, replay.remaining_seconds(0)) == (0, None)
    replay.advance(1000, Position(YEAR_OFFSETS + 1000), 0)
    assert (replay.ratio, replay.remaining_seconds(1)) == (0.25, 3)


@pytest.mark.asyncio
@pytest.mark.parametrize("gap_offsets", [0, 1, YEAR_OFFSETS // 5000])
async def test_the_estimate_follows_the_records_that_compaction_has_left(gap_offsets: int) -> None:
    broker = MemoryBroker()
    for _ in range(5000):
        broker.append([Entry(b"key", b"")])
        broker.skip(gap_offsets)
    tail = broker.end
    for _ in range(500):
        broker.append([Entry(b"key", b"")] * 100)
    log = FaultyLog(broker)
    log.scan = Mock(wraps=log.scan)
    assert await estimate_replay_seconds(log, START, broker.end) == pytest.approx(55_000 * RECORD_SECONDS, rel=0.3)
    assert log.scan.call_count < 60
    assert await estimate_replay_seconds(log, tail, broker.end) == pytest.approx(50_000 * RECORD_SECONDS, rel=0.01)


@pytest.mark.asyncio
async def test_a_replica_estimates_from_the_position_at_which_a_start_would_read(monkeypatch) -> None:
    monkeypatch.setattr(cold_start, "FIRST_PAUSE_SECONDS", 0)
    monkeypatch.setattr(cold_start, "PAUSE_SECONDS", 0.01)
    broker = MemoryBroker()
    broker.append([Entry(b"key", b"")] * 1000)
    replica = build_replica(FaultyLog(broker))
    task = asyncio.create_task(replica.run())
    try:
        await eventually(lambda: round(replica.cold_start.seconds / RECORD_SECONDS, -2) == 1000)
        replica.cold_start.find_start = lambda: asyncio.sleep(0, Position(800))
        await eventually(lambda: round(replica.cold_start.seconds / RECORD_SECONDS, -2) == 200)
    finally:
        task.cancel()
        await asyncio.wait([task])

"""Counters of the replica's work, and load shedding."""

import asyncio
import mmap
import threading
import time

import pytest

from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.records import Batch, Offset, Position
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.load_shedding import LoadShedder
from sharedlogkv_replica.replication.resources.cpu_wait import CpuWait
from sharedlogkv_replica.replication.resources.load import BACKGROUND, READS, RECORDS, WRITES, LoadMeter
from sharedlogkv_replica.replication.resources.meter import ProcessMeter
from tests.support.log.memory import MemoryBroker
from tests.support.replica.app import build_follower
from tests.support.replica.meter import FixedMeter

BATCH = Batch([(Offset(0), b"key", b"value", None), (Offset(1), b"key", None, None)], Position(2), 1)


def test_the_wait_for_a_batch_ends_when_the_batch_arrives() -> None:
    load = LoadMeter(ProcessMeter())
    assert load.fetch_wait_seconds == 0.0
    load.wait_for_batch()
    time.sleep(0.02)
    waiting = load.fetch_wait_seconds
    assert waiting >= 0.01
    load.end_wait()
    waited = load.fetch_wait_seconds
    load.begin_batch(BATCH)
    assert load.fetch_wait_seconds == waited >= waiting


def test_bytes_are_estimated_from_the_last_record_of_each_batch() -> None:
    load = LoadMeter(ProcessMeter())
    for batch in (BATCH, Batch([(Offset(2), b"key", b"value", None)], Position(3), 1), Batch([], Position(9), 0)):
        load.begin_batch(batch)
    assert load.applied_bytes == 2 * 3 + 8


def test_the_status_counts_memory_once_it_is_resident() -> None:
    load, size_bytes = LoadMeter(ProcessMeter()), 64 << 20
    with mmap.mmap(-1, size_bytes) as memory:
        before = load.status(applied_records=0).memory_bytes
        memory.write(b"x" * size_bytes)
        after = load.status(applied_records=0).memory_bytes
    assert isinstance(before, int)
    assert after == pytest.approx(before + size_bytes, abs=size_bytes / 2)


def behind(seconds: float) -> Follower:
    """Return a follower that is Ready and has this lag."""
    follower = build_follower(MemoryLog(MemoryBroker()))
    follower.state.readiness = Readiness(True, Reason.SERVING, "serving")
    lag_to(follower, seconds)
    return follower


def lag_to(follower: Follower, seconds: float) -> None:
    follower.state.parts.lag.end = Position(10)
    follower.state.parts.lag.applied_ms = int((time.time() - seconds) * 1000)


def test_refused_reads_are_spread_evenly_and_shedding_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    follower = behind(0.0)
    shedder = LoadShedder(follower, limit_seconds=100.0)
    shedder.check(waiting_share=0.0)
    assert not any(shedder.sheds() for _ in range(100))
    lag_to(follower, 52.8)
    shedder.check(waiting_share=0.0)
    assert shedder.share == pytest.approx(0.5, abs=0.01)
    assert 48 <= sum(shedder.sheds() for _ in range(100)) <= 52
    assert follower.is_urgent
    lag_to(follower, 1.0)
    shedder.check(waiting_share=0.0)
    assert shedder.share == 0.0
    assert [record.message for record in caplog.records] == ["shedding reads", "shedding no more reads"]
    assert not follower.is_urgent


def test_reads_are_refused_only_after_the_map_was_once_current() -> None:
    follower = behind(90.0)
    shedder = LoadShedder(follower, limit_seconds=100.0)
    shedder.check(waiting_share=0.0)
    assert shedder.share == 0.0
    lag_to(follower, 1.0)
    shedder.check(waiting_share=0.0)
    lag_to(follower, 90.0)
    shedder.check(waiting_share=0.0)
    assert shedder.share > 0
    follower.state.readiness = Readiness(False, Reason.REPLAYING, "the log is replayed")
    shedder.check(waiting_share=0.0)
    follower.state.readiness = Readiness(True, Reason.SERVING, "serving")
    shedder.check(waiting_share=0.0)
    assert shedder.share == 0.0


@pytest.mark.asyncio
async def test_without_a_limit_no_read_is_refused() -> None:
    async with asyncio.timeout(5):
        await LoadShedder(behind(1e6), limit_seconds=0.0).run()


class SteppedMeter(FixedMeter):
    """Reports the CPU time that the test sets, and counts the readings."""

    seconds = 0.0
    readings = 0

    def read_thread_seconds(self):
        self.readings += 1
        return self.seconds


def test_cpu_time_goes_to_the_account_of_the_latest_work_and_the_start_is_background():
    meter = SteppedMeter()
    load = LoadMeter(meter)
    meter.seconds = 8
    for account, seconds in ((READS, 1), (WRITES, 2), (RECORDS, 4), (BACKGROUND, 16), (READS, 32)):
        load.book_to(account)
        meter.seconds += seconds
    status = load.status(applied_records=0)
    assert [getattr(status, f"{name}_cpu_seconds") for name in ("serve", "write", "apply", "background")] == [
        33,
        2,
        4,
        24,
    ]


def test_a_run_of_reads_reads_the_clock_once():
    meter = SteppedMeter()
    load = LoadMeter(meter)
    for _ in range(100):
        load.book_to(READS)
    assert meter.readings == 1


def test_the_wait_for_the_cpu_does_not_fall_when_a_thread_ends(tmp_path):
    wait = CpuWait(tmp_path)
    assert wait.read_seconds() == 0
    statistics = tmp_path / f"{threading.get_native_id()}/schedstat"
    statistics.parent.mkdir()
    for seconds in (2, 3):
        statistics.write_text(f"7 {seconds}000000000 9\n")
        assert wait.read_seconds() == seconds
    statistics.unlink()
    assert wait.read_seconds() == 3

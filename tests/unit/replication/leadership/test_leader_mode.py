"""A replica in the write mode `Leader` whose writer hangs or fails, or whose log does not fence."""

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import asynccontextmanager

import pytest

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.core.writes.transactions import RequestId
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LogUnavailable, NoLeader, WaitTimeout
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim, FencedWriter
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.replication.replica import HANG_TIMEOUT_SECONDS, Replica
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, MemoryBroker
from tests.support.replica.app import build_replica
from tests.support.replica.status import describe_replica
from tests.support.replica.transactions import is_written, put, repeated


class HangingWriter(FencedWriter):
    """A writer that ignores its deadline, as after a bug or the end of a thread."""

    def __init__(self) -> None:
        pass  # it uses nothing of its base class

    async def wait_until_connected(self) -> None:
        pass

    async def claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        *,
        open_producer_ids: Collection[int],
        timeout_seconds: float,
    ) -> AcknowledgedClaim:
        raise AssertionError(await asyncio.Event().wait())

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        raise AssertionError(await asyncio.Event().wait())

    async def close(self) -> None:
        pass


class LogWithHangingAppends(MemoryLog):
    """A log whose appends without a claim never end."""

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        raise AssertionError(await asyncio.Event().wait())


class FaultyWriter(HangingWriter):
    """A writer with a bug."""

    async def claim(
        self,
        build_batch: Callable[[ProducerIdentity], Sequence[Entry]],
        *,
        open_producer_ids: Collection[int],
        timeout_seconds: float,
    ) -> AcknowledgedClaim:
        raise ZeroDivisionError


class LogWithWriter(MemoryLog):
    """A log that returns the given fenced writer."""

    def __init__(self, broker: MemoryBroker, producer: FencedWriter) -> None:
        super().__init__(broker)
        self._other = producer

    def fenced_writer(self) -> FencedWriter:
        return self._other


def replica_on(log: MemoryLog) -> Replica:
    """Return a replica that is not running yet."""
    return build_replica(log, name="me", write_mode=WriteMode.LEADER, value_limit_bytes=100_000)


@asynccontextmanager
async def running(log: MemoryLog) -> AsyncIterator[Replica]:
    """Run a replica on the log."""
    replica = replica_on(log)
    task = asyncio.create_task(replica.run())
    try:
        yield replica
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await log.close()


def test_a_hanging_claim_does_not_delay_linearizable_reads() -> None:
    async def main() -> None:
        async with running(LogWithWriter(MemoryBroker(), HangingWriter())) as replica:
            await eventually(lambda: replica.leader_view.role is Role.CANDIDATE)
            assert await replica.read_index(timeout_seconds=1) == 0

    virtual_time.run(main())


def test_the_status_has_the_cause_of_a_failed_claim_until_a_claim_succeeds() -> None:
    async def main() -> None:
        log = MemoryLog(MemoryBroker())
        writer = log.fenced_writer()
        log.fenced_writer = lambda: writer

        async def fail(*_, **__) -> None:
            raise LogUnavailable("tls.key is empty")

        writer.claim = fail
        async with running(log) as replica:
            await eventually(lambda: describe_replica(replica)["leader"]["claimFailure"] == "tls.key is empty")
            del writer.claim
            assert is_written(await replica.write(put(b"k", b"1")))
            assert describe_replica(replica)["leader"]["claimFailure"] is None

    virtual_time.run(main())


def test_a_hanging_barrier_does_not_delay_the_election() -> None:
    async def main() -> None:
        async with running(LogWithHangingAppends(MemoryBroker())) as replica:
            await eventually(lambda: replica.readiness.ready, every_seconds=0)
            with pytest.raises(WaitTimeout):  # no replica leads yet, so the read needs a barrier
                await replica.read_index(timeout_seconds=0.1)
            assert is_written(await replica.write(put(b"k", b"1")))

    virtual_time.run(main())


def test_a_hanging_append_fails_the_liveness_check() -> None:
    async def main() -> None:
        async with running(LogWithWriter(MemoryBroker(), HangingWriter())) as replica:
            committer = replica.committer
            assert committer is not None
            await eventually(lambda: committer.append_age_seconds > HANG_TIMEOUT_SECONDS / 2, timeout_seconds=1e9)
            assert replica.liveness_problem() is None, "it may only be slow"
            await eventually(lambda: committer.append_age_seconds > HANG_TIMEOUT_SECONDS, timeout_seconds=1e9)
            assert "an append or claim has hung" in str(replica.liveness_problem())

    virtual_time.run(main())


def test_a_hanging_election_fails_the_liveness_check() -> None:
    async def main() -> None:
        replica = replica_on(MemoryLog(MemoryBroker()))
        assert replica.liveness_problem() is None
        await asyncio.sleep(HANG_TIMEOUT_SECONDS + 1)
        replica.follower.last_active_at = clock.monotonic()
        assert "the election has hung" in str(replica.liveness_problem())

    virtual_time.run(main())


def test_a_bug_in_the_writer_ends_the_replica_and_its_writes() -> None:
    async def main() -> None:
        replica = replica_on(LogWithWriter(MemoryBroker(), FaultyWriter()))
        with pytest.raises(ExceptionGroup) as ended:
            await replica.run()
        assert ended.group_contains(ZeroDivisionError)
        with pytest.raises(NoLeader):
            await replica.write(put(b"k", b"1"))

    virtual_time.run(main())


def test_no_replica_leads_on_a_log_that_does_not_fence_and_the_reason_is_reported() -> None:
    async def main() -> None:
        broker = MemoryBroker()
        broker.fault = Fault.UNFENCED
        async with running(MemoryLog(broker)) as replica:
            await eventually(lambda: replica.leader_view.refusal, timeout_seconds=1e9)
            await asyncio.sleep(60)
            assert replica.leader_view.term is None
            assert replica.leader_view.refusal is not None
            assert replica.leader_view.refusal.startswith(
                "the broker does not fence producers: it accepts a batch of an earlier epoch"
            )

    virtual_time.run(main())


def test_requests_are_remembered_if_the_log_keeps_records_for_long_only_after_it_was_opened() -> None:
    async def main() -> None:
        broker = MemoryBroker(compaction_lag_seconds=0)
        async with running(MemoryLog(broker)) as replica:
            await eventually(replica.is_latest)
            broker.compaction_lag_seconds = 600
            write = put(b"k", b"1", request=RequestId("id", "print"))
            result = await replica.write(write)
            assert is_written(result)
            await asyncio.sleep(300)
            assert await replica.write(write) == repeated(result.revision)

    virtual_time.run(main())

"""A committer on an in-memory broker, without an election."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    ProducerIdentity,
    Term,
    encode_control_record,
    term_of,
)
from sharedlogkv_replica.core.records import START, Entry, LogRecord, Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim
from sharedlogkv_replica.replication.commit.committer import CommitSettings
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_follower


@dataclass
class RecordingCallbacks:
    """Records the calls of a `LeaderCommitter`; implements `CommitterCallbacks`.

    Attributes:
        end_term: called when the claim is lost, as the election does.
    """

    end_term: Callable[[str], None] = lambda _reason: None
    has_lease: bool = True
    can_append: bool = True
    claimed: list[AcknowledgedClaim] = field(default_factory=list)
    failed: list[ReplicaError] = field(default_factory=list)
    committed: int = 0
    suspensions: int = 0
    lost: list[bool] = field(default_factory=list)
    resigned: list[ReplicaError | None] = field(default_factory=list)

    def may_append(self) -> bool:
        return self.can_append

    def on_upload(self, *, until: float) -> None:
        del until

    def on_batch_acknowledged(self, *, sent_at: float) -> None:
        del sent_at
        self.committed += 1

    def read_lease_holds(self) -> bool:
        return self.has_lease

    def on_append_deadline(self) -> None:
        self.suspensions += 1

    def on_claimed(self, claimed: AcknowledgedClaim, *, sent_at: float) -> None:
        del sent_at
        self.claimed.append(claimed)

    def on_claim_failed(self, error: ReplicaError) -> None:
        self.failed.append(error)

    def on_claim_lost(self, *, fenced: bool) -> None:
        self.lost.append(fenced)
        self.end_term("the claim was lost")

    def on_resigned(self, error: ReplicaError | None) -> None:
        self.resigned.append(error)


class CommitterBench:
    """A committer, and a map that follows its log. The tasks `committing` and `following` run them."""

    def __init__(
        self,
        broker: MemoryBroker,
        window: IdempotencyWindow,
        *,
        timeout_seconds: float,
        needs_term: bool,
        limits: QueueLimits | None,
    ) -> None:
        self.broker = broker
        self.log = FaultyLog(broker)
        self.window = window
        self.window.window_ms = 600_000
        self.callbacks = RecordingCallbacks()
        self.follower = build_follower(self.log)
        parts = (self.log, self.follower.state, self.window)
        settings = CommitSettings(100_000, limits or QueueLimits(), timeout_seconds)
        if needs_term:
            self.committer = LeaderCommitter(*parts, settings)
            self.committer.attach_election(self.callbacks)
            self.callbacks.end_term = self.committer.end_term
            self.follower.state.subscribe(on_applied=self._on_applied, on_lost=lambda: None)
        else:
            self.committer = PlainCommitter(*parts, settings, is_writer=True)
        self._timeout_seconds = timeout_seconds
        self._completions = CompletionQueue()
        self.following = asyncio.create_task(self.follower.run())
        self.committing = asyncio.create_task(self.committer.run())

    def write(self, transaction: Transaction) -> PendingWrite:
        """Submit a write to the committer."""
        deadline = asyncio.get_running_loop().time() + self._timeout_seconds
        pending = PendingWrite(transaction, deadline, self._completions)
        self.committer.queue.submit(pending)
        return pending

    def _on_applied(self, control_records: Sequence[tuple[Offset, ControlRecord]]) -> None:
        for offset, record in control_records:
            if isinstance(record, BatchHeader):
                self.window.add(record, timestamp_ms=self.follower.state.parts.lag.applied_ms, now=clock.monotonic())
            self.committer.record_applied(offset, record)

    def build_claim(self, producer: ProducerIdentity) -> list[Entry]:
        return [encode_control_record(Claim(producer, "me", "", 3000))]

    async def claim(self) -> Term:
        """Claim the log, and wait until the map has applied the claim."""
        before = len(self.callbacks.claimed)
        self.committer.claim(self.build_claim, open_producer_ids=())
        await eventually(lambda: len(self.callbacks.claimed) > before)
        claimed = self.callbacks.claimed[-1]
        await eventually(lambda: self.follower.state.position > claimed.offset)
        return term_of(claimed.offset)

    async def take_over(self) -> Term:
        """Claim the log, and accept writes."""
        term = await self.claim()
        self.committer.start_term(term)
        return term


@asynccontextmanager
async def bench(
    broker: MemoryBroker | None = None,
    *,
    window: IdempotencyWindow | None = None,
    timeout_seconds: float = 5.0,
    needs_term: bool = True,
    limits: QueueLimits | None = None,
) -> AsyncIterator[CommitterBench]:
    """Run a committer, and a follower of its log."""
    made = CommitterBench(
        broker or MemoryBroker(),
        IdempotencyWindow() if window is None else window,
        timeout_seconds=timeout_seconds,
        needs_term=needs_term,
        limits=limits,
    )
    tasks = [made.following, made.committing]
    try:
        await eventually(lambda: made.follower.state.readiness.ready)
        yield made
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)


def records_in(broker: MemoryBroker) -> list[LogRecord]:
    """Return all records of the log."""
    batch = broker.fetch(START)
    return [] if batch is None else list(batch.records)


def keys_in(broker: MemoryBroker) -> list[bytes | None]:
    """Return the keys of all records of the log."""
    return [key for _, key, _, _ in records_in(broker)]

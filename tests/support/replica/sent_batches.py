"""Batches that a leader has sent, with their writes, for tests of their outcomes."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.control_records import BatchHeader, Term
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import WriteResult
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.in_doubt import InDoubtBatches, SentBatch
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteQueue
from tests.support.replica.transactions import put

TERM = Term(10)
OURS = 7
"""Producer id of the leader."""


@dataclass(frozen=True)
class Sent:
    """A batch, and its writes."""

    batch: SentBatch
    writes: list[PendingWrite]


class SentBatches:
    """The queue of a leader, and its batches in doubt."""

    def __init__(self) -> None:
        window = IdempotencyWindow()
        self._completions = CompletionQueue()
        self.queue = WriteQueue(
            window, CommitDelay(asyncio.Event()), limits=QueueLimits(), batch_limit_bytes=100_000, refusal=None
        )
        self.in_doubt = InDoubtBatches(self.queue)

    def send(
        self,
        number: int,
        plan: Sequence[WriteResult],
        *,
        deadlines: Sequence[float] | None = None,
        on_failure: Callable[[PendingWrite, ReplicaError], object] | None = None,
    ) -> Sent:
        """Send a batch with one write for each planned result; by default, the deadlines are far away."""
        far = asyncio.get_running_loop().time() + 1_000
        writes = [
            PendingWrite(put(b"k", b"v"), far if deadlines is None else deadlines[index], self._completions, on_failure)
            for index in range(len(plan))
        ]
        for write in writes:
            self.queue.submit(write)
        planner = BatchPlanner(Store(), revision=Revision(20), room_bytes=self.queue.batch_room_bytes, now=0.0)
        self.queue.take_batch(planner, leader_lease_holds=lambda: True)
        batch = SentBatch(
            list(zip(writes, plan, strict=True)), BatchHeader(TERM, number, len(plan), Revision(20 + len(plan))), OURS
        )
        self.in_doubt.add(batch)
        return Sent(batch, writes)

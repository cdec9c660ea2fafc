"""Batches in doubt: they were sent, and this replica does not know yet whether they were written.

A batch is added before it is sent, and removed once its outcome is known. The first of these events answers its writes:

| event | answer to the writes |
|---|---|
| the append is acknowledged, or the map applies the batch header | their results |
| the append fails with an error that means "nothing was written" | this error |
| the map applies a later claim with the same producer id | `NoLeader`: nothing was written |
| the map applies `ProducerFenced` for this producer id | `NoLeader`: nothing was written |
| one of these two records follows a gap in the offsets | `OutcomeUnknown` |
| a batch of several writes is too large (`RecordTooLarge`) | none yet: the writes return to the queue |
| the deadline of a write comes (`replication/commit/write_queue.py`) | `OutcomeUnknown` for this write |
| the map is dropped, or the replica stops | `OutcomeUnknown` |

The batch header in the log proves that the batch was written. The map may apply it before the acknowledgement arrives.
If a claim or `ProducerFenced` arrives first, the log refuses the batch from there on, so it will never be written.
But a gap may hide the batch header: compaction may have removed it, or the reader has skipped it as damaged.

A record proves something only if the log can't lose it any more. Some logs show a record earlier
(`SharedLog.shows_only_durable_records`). There, its proof counts once a later term has begun: the leader of a term has
the acknowledgement of its claim, which makes all earlier records durable too.
"""

import asyncio
from collections.abc import Sequence

from sharedlogkv_replica.core.control_records import BatchHeader, ControlRecord, Term, rules_out_batches, term_of
from sharedlogkv_replica.core.records import START, Entry, Offset, Position
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, ReplicaError
from sharedlogkv_replica.replication.commit.write_queue import PlannedWrite, WriteQueue


class SentBatch:
    """A batch, and the writes that wait for its outcome.

    Attributes:
        writes: the writes in order of arrival, each with its planned result.
        header: the batch header; None if the batch is appended without a leader.
        producer_id: producer id with which a leader appends the batch.
        position: position of the map before the batch was sent.
        entries: the records of the batch.
        store_bytes: `Store.size_bytes` after a leader's batch, according to its plan.
        needs_read_back: True if the batch is appended without a leader, and the next one depends on its place.
        key: term and number of the batch, by which its header in the log is recognized.
        shown_at: offset of the record that shows the outcome; None until the map has applied it.
        shown_error: the outcome that this record shows; None if the batch was written.
    """

    def __init__(
        self,
        writes: list[PlannedWrite],
        header: BatchHeader | None = None,
        producer_id: int = -1,
        position: Position = START,
        *,
        entries: Sequence[Entry] = (),
        store_bytes: int = 0,
        needs_read_back: bool = False,
    ) -> None:
        self.writes = writes
        self.header = header
        self.producer_id = producer_id
        self.position = position
        self.entries = entries
        self.store_bytes = store_bytes
        self.needs_read_back = needs_read_back
        self.key: tuple[Term, int] | None = None if header is None else (header.term, header.batch)
        self.shown_at: Offset | None = None
        self.shown_error: ReplicaError | None = None


class InDoubtBatches:
    """The batches of one committer whose outcome is not known yet.

    Args:
        queue: answers the writes.

    Attributes:
        resolved: number of batches whose batch header was applied before the acknowledgement, or instead of it.
    """

    def __init__(self, queue: WriteQueue) -> None:
        self.resolved = 0
        self._queue = queue
        self._batches: dict[tuple[Term, int] | None, SentBatch] = {}

    def __len__(self) -> int:
        return len(self._batches)

    def __contains__(self, batch: SentBatch) -> bool:
        return batch.key in self._batches

    @property
    def has_writes(self) -> bool:
        """True if a write may still be acknowledged. Without its log, a batch stays in doubt beyond all deadlines."""
        now = asyncio.get_running_loop().time()
        return any(pending.deadline > now for batch in self._batches.values() for pending, _ in batch.writes)

    def add(self, batch: SentBatch) -> None:
        """Add a batch that is about to be sent."""
        self._batches[batch.key] = batch

    def batch_written(self, batch: SentBatch, revision_base: int = 0) -> None:
        """Answer the writes of a batch that is in the log. For `revision_base` see `WriteQueue.end_batch`."""
        if self._remove(batch):
            self._queue.end_batch(batch.writes, revision_base)

    def batch_failed(self, batch: SentBatch, error: ReplicaError) -> None:
        """End the writes of a batch with `error`."""
        if self._remove(batch):
            self._queue.fail_batch(batch.writes, error)

    def take_back(self, batch: SentBatch) -> None:
        """Put the writes of a batch back into the queue, because the batch was not written."""
        if self._remove(batch):
            self._queue.put_back(batch.writes)

    def _remove(self, batch: SentBatch) -> bool:
        """Remove the batch. Return False if its outcome was already known.

        In this case its writes were answered, and some of them may already be sent to the next leader.
        """
        return self._batches.pop(batch.key, None) is not None

    def record_applied(
        self, offset: Offset, record: ControlRecord, *, gapless_from: Position = START, is_durable: bool = True
    ) -> None:
        """Process a control record that the map has applied, in log order. It may show the outcome of a batch.

        From the position `gapless_from` on, this replica has read a record at every offset. `is_durable` is False if
        the log may still lose the record.
        """
        if not self._batches:
            return
        for batch in list(self._batches.values()):
            if batch.shown_at is None:
                _note_outcome(batch, offset, record, gapless_from)
            if is_durable and batch.shown_at is not None:
                self._end_as_shown(batch)
        if isinstance(record, BatchHeader):
            self.term_began(record.term)

    def term_began(self, term: Term) -> None:
        """End the batches whose outcome is shown up to the claim of `term`, which was acknowledged and applied."""
        for batch in list(self._batches.values()):
            if batch.shown_at is not None and term_of(batch.shown_at) <= term:
                self._end_as_shown(batch)

    def _end_as_shown(self, batch: SentBatch) -> None:
        if batch.shown_error is None:
            self.resolved += 1
            self.batch_written(batch)
        else:
            self.batch_failed(batch, batch.shown_error)

    def fail_all(self, reason: str) -> None:
        """End all writes with `OutcomeUnknown`: the log can't show their outcome any more, or the replica stops."""
        for batch in list(self._batches.values()):
            self.batch_failed(batch, OutcomeUnknown(f"{reason} while the write was on its way"))


def _note_outcome(batch: SentBatch, offset: Offset, record: ControlRecord, gapless_from: Position) -> None:
    """Note in `batch` the outcome that `record` shows, if it shows one."""
    header = batch.header
    if isinstance(record, BatchHeader):
        if (record.term, record.batch) == batch.key:
            batch.shown_at = offset
    elif header is not None and rules_out_batches(record, offset, term=header.term, producer_id=batch.producer_id):
        batch.shown_at = offset
        if batch.position < gapless_from:
            batch.shown_error = OutcomeUnknown("another term began, and the log does not show the outcome")
        else:
            batch.shown_error = NoLeader("another term began before the write reached the log; nothing was written")

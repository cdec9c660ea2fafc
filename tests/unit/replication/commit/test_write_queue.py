"""When the answer to a write may leave: the table in `replication/commit/write_queue.py`."""

import asyncio

import pytest

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest, Term
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import Entry, LeaseId, Offset, Revision, records_from
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import (
    Get,
    KeepLeaseAlive,
    LeaseState,
    RequestId,
    RequestMismatch,
    RevokeLease,
    Transaction,
    TransactionResult,
)
from sharedlogkv_replica.errors import LeaseNotFound, NoLeader, RecordTooLarge
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteQueue
from tests.support.replica.transactions import condition_failed, delete, deleted, if_absent, put, repeated, written

pytestmark = pytest.mark.asyncio

LEASE, UNKNOWN_LEASE = LeaseId("a" * 16), LeaseId("b" * 16)
KEEPALIVE = Transaction((KeepLeaseAlive(LEASE),))

WITHOUT_RECORDS = pytest.mark.parametrize(
    ("transaction", "outcome"),
    [
        (put(b"old", b"2", if_absent(b"old")), condition_failed(9)),
        (delete(b"missing"), deleted(9, keys=0)),
        (Transaction((Get(b"old"),)), TransactionResult(Revision(9), results=([(b"old", b"7", b"1")],))),
        (KEEPALIVE, TransactionResult(Revision(9), results=(LeaseState(60, 60.0),))),
        (Transaction((KeepLeaseAlive(UNKNOWN_LEASE),)), LeaseNotFound),
    ],
    ids=["failed condition", "missing key", "read", "keepalive", "unknown lease"],
)


class PlannedBatch:
    """A batch that was planned at revision 9. The store has the key `old`, `LEASE`, and the request id `done`."""

    def __init__(self, *transactions: Transaction, lease_holds: bool) -> None:
        store, window = Store(), IdempotencyWindow()
        store.apply(records_from(Offset(0), [Entry(b"old", b"1", b"7"), encode_lease(LEASE, Lease(60, "", False))]))
        requests = (RecordedRequest(Revision(7), "done", "print"),)
        window.add(BatchHeader(Term(1), 1, 1, Revision(7), requests), timestamp_ms=0, now=0.0)
        self.queue = WriteQueue(
            window, CommitDelay(asyncio.Event()), limits=QueueLimits(), batch_limit_bytes=100_000, refusal=None
        )
        deadline = asyncio.get_running_loop().time() + 1000
        self.writes = [PendingWrite(transaction, deadline, CompletionQueue()) for transaction in transactions]
        for write in self.writes:
            self.queue.submit(write)
        planner = BatchPlanner(store, revision=Revision(9), room_bytes=self.queue.batch_room_bytes, now=0.0)
        self.planned = self.queue.take_batch(planner, leader_lease_holds=lambda: lease_holds)

    def outcomes(self) -> list[object]:
        """Return the result of each write, or the class of its error; None if it has no answer yet."""
        return [outcome_of(write) if write.done() else None for write in self.writes]


def outcome_of(write: PendingWrite) -> object:
    error = write.exception()
    return write.result() if error is None else type(error)


async def test_repetitions_and_exceeded_limits_are_answered_at_once_also_without_the_leader_lease() -> None:
    batch = PlannedBatch(
        put(b"new", b"1"),
        put(b"old", b"1", request=RequestId("done", "print")),
        put(b"old", b"2", request=RequestId("done", "another")),
        put(b"large", bytes(100_000)),
        lease_holds=False,
    )
    assert batch.outcomes() == [None, repeated(7), RequestMismatch(), RecordTooLarge]
    assert [write for write, _ in batch.planned] == batch.writes[:1]


@WITHOUT_RECORDS
async def test_with_the_leader_lease_a_write_without_records_is_answered_at_once(
    transaction: Transaction, outcome: object
) -> None:
    batch = PlannedBatch(transaction, lease_holds=True)
    assert (batch.outcomes(), batch.planned) == ([outcome], [])


@WITHOUT_RECORDS
async def test_without_the_leader_lease_a_write_without_records_waits_for_the_batch(
    transaction: Transaction, outcome: object
) -> None:
    batch = PlannedBatch(transaction, lease_holds=False)
    assert batch.outcomes() == [None]
    batch.queue.end_batch(batch.planned)
    assert batch.outcomes() == [outcome]


async def test_a_read_waits_for_the_batch_only_if_it_is_behind_a_record() -> None:
    read = Transaction((Get(b"new"),))
    batch = PlannedBatch(read, put(b"new", b"1"), read, lease_holds=True)
    assert batch.outcomes() == [TransactionResult(Revision(9), results=([],)), None, None]
    batch.queue.end_batch(batch.planned)
    assert batch.outcomes()[1:] == [written(10), TransactionResult(Revision(10), results=([(b"new", b"10", b"1")],))]


async def test_a_failed_condition_with_a_request_id_waits_until_the_id_is_in_the_log() -> None:
    creation = put(b"old", b"2", if_absent(b"old"), request=RequestId("new", "print"))
    batch = PlannedBatch(creation, creation, lease_holds=True)
    assert batch.outcomes() == [None, None]
    batch.queue.end_batch(batch.planned)
    assert batch.outcomes() == [condition_failed(9), repeated(9, succeeded=False)]


async def test_a_keepalive_behind_a_revocation_that_is_not_written_does_not_learn_that_the_lease_has_ended() -> None:
    batch = PlannedBatch(Transaction((RevokeLease(LEASE),)), KEEPALIVE, lease_holds=True)
    batch.queue.fail_batch(batch.planned, NoLeader("fenced"))
    assert batch.outcomes() == [NoLeader, NoLeader]

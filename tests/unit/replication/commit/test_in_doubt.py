"""Batches without an acknowledgement: the log shows their outcome."""

import asyncio

import pytest

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    ProducerFenced,
    ProducerIdentity,
    Term,
)
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.writes.transactions import RequestMismatch, WriteResult
from sharedlogkv_replica.errors import NoLeader
from sharedlogkv_replica.replication.commit.write_queue import WriteCounters
from tests.support.replica.sent_batches import OURS, SentBatches
from tests.support.replica.transactions import condition_failed, deleted, repeated, written

OTHERS = OURS + 1
WRITTEN = written(21)


class BatchInDoubt:
    """A sent batch of term 10 with one write."""

    def __init__(self) -> None:
        self._sent = SentBatches()
        [self.answer] = self._sent.send(1, [WRITTEN]).writes

    def observe(self, offset: int, record: ControlRecord, *, is_durable: bool = True) -> None:
        self._sent.in_doubt.record_applied(Offset(offset), record, is_durable=is_durable)


def claim_of(producer_id: int) -> Claim:
    return Claim(ProducerIdentity(producer_id, 3), "other", "", 3000)


@pytest.mark.asyncio
async def test_a_claim_that_the_log_may_lose_rules_out_a_batch_only_once_its_term_has_begun() -> None:
    batch_in_doubt = BatchInDoubt()
    batch_in_doubt.observe(20, claim_of(OURS), is_durable=False)
    batch_in_doubt.observe(21, BatchHeader(Term(15), 1, 0, Revision(20)), is_durable=False)
    assert not batch_in_doubt.answer.done()
    batch_in_doubt.observe(22, BatchHeader(Term(20), 1, 0, Revision(20)), is_durable=False)
    with pytest.raises(NoLeader, match="nothing was written"):
        await batch_in_doubt.answer


@pytest.mark.asyncio
async def test_the_batch_header_in_the_log_proves_that_the_batch_was_written() -> None:
    batch_in_doubt = BatchInDoubt()
    batch_in_doubt.observe(11, BatchHeader(Term(10), 1, 1, Revision(21)))
    assert await batch_in_doubt.answer == WRITTEN


@pytest.mark.parametrize("record", [claim_of(OURS), ProducerFenced(OURS)])
@pytest.mark.asyncio
async def test_a_record_that_fences_the_producer_id_proves_that_the_batch_was_not_written(
    record: ControlRecord,
) -> None:
    batch_in_doubt = BatchInDoubt()
    batch_in_doubt.observe(20, record)
    with pytest.raises(NoLeader, match="nothing was written"):
        await batch_in_doubt.answer


@pytest.mark.asyncio
async def test_a_claim_with_another_producer_id_proves_nothing() -> None:
    batch_in_doubt = BatchInDoubt()
    batch_in_doubt.observe(20, claim_of(OTHERS))
    batch_in_doubt.observe(21, ProducerFenced(OTHERS))
    assert not batch_in_doubt.answer.done()
    batch_in_doubt.observe(22, BatchHeader(Term(10), 1, 1, Revision(21)))
    assert await batch_in_doubt.answer == WRITTEN


@pytest.mark.asyncio
async def test_a_late_result_does_not_end_a_write_that_already_has_failed() -> None:
    sent, errors = SentBatches(), list[str]()
    batch = sent.send(1, [WRITTEN], on_failure=lambda _, error: errors.append(str(error)))
    sent.in_doubt.record_applied(Offset(20), claim_of(OURS))
    await asyncio.sleep(0)
    assert len(errors) == 1
    sent.in_doubt.batch_failed(batch.batch, NoLeader("refused by the broker"))
    sent.in_doubt.batch_written(batch.batch)
    assert not batch.writes[0].done()


@pytest.mark.asyncio
async def test_each_write_of_a_batch_gets_its_own_result_and_is_counted() -> None:
    results: list[WriteResult] = [
        WRITTEN,
        written(22),
        repeated(22),
        condition_failed(22),
        deleted(22, keys=0),
        RequestMismatch(),
        written(23),
    ]
    sent = SentBatches()
    batch = sent.send(1, results)
    batch.writes[-1].cancel()
    sent.in_doubt.batch_written(batch.batch)
    assert [write.result() for write in batch.writes[:-1]] == results[:-1]
    assert sent.queue.counters == WriteCounters(
        batches=1, written=2, repeated=1, condition_failures=1, unchanged=1, mismatches=1
    )


@pytest.mark.asyncio
async def test_a_late_outcome_does_not_answer_a_write_that_waits_for_another_batch() -> None:
    sent = SentBatches()
    first = sent.send(1, [WRITTEN], on_failure=lambda write, _: sent.queue.submit(write))
    sent.in_doubt.record_applied(Offset(20), claim_of(OURS))
    await asyncio.sleep(0)
    assert len(sent.queue) == 1
    sent.in_doubt.batch_written(first.batch)
    assert not first.writes[0].done()

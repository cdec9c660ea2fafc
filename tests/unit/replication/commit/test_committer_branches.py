"""The operations of etcd's API on their way through the queue, the committer and the log."""

import asyncio

import pytest

from sharedlogkv_replica.core.records import BARRIER
from sharedlogkv_replica.core.writes.branches import Branch, Range, Update
from sharedlogkv_replica.core.writes.transactions import Compact, Transaction
from sharedlogkv_replica.errors import FutureRevision, KeyNotFound, NoLeader, RevisionCompacted
from tests.support.eventually import eventually
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import bench

pytestmark = pytest.mark.asyncio


def read_and_write(revision):
    return Transaction((Branch(then=(Range(b"k", revision=revision), Update(b"other", b""))),))


async def test_a_transaction_reads_a_revision_of_the_batch_that_it_arrives_with():
    async with bench() as made:
        await made.take_over()
        revision = (await made.write(put(b"k", b"0"))).revision
        writes = [made.write(each) for each in (put(b"k", b"1"), put(b"k", b"2"), read_and_write(revision + 1))]
        *_, result = await asyncio.gather(*writes)
        assert [value for _, _, value in result.steps[0].items] == [b"1"]
        assert result.revision == revision + 3


async def test_a_compaction_takes_no_revision_and_binds_the_next_leader():
    async with bench() as first:
        await first.take_over()
        revision = [(await first.write(put(b"k", b"v"))).revision for _ in range(3)][-1]
        assert (await first.write(Transaction((Compact(revision - 1),)))).revision == revision
        assert first.follower.state.parts.compact_revision == revision - 1
    async with bench(first.broker) as second:
        await second.take_over()
        for transaction in (Transaction((Compact(revision - 1),)), read_and_write(revision - 2)):
            with pytest.raises(RevisionCompacted):
                await second.write(transaction)
        assert (await second.write(read_and_write(revision - 1))).revision == revision + 1


@pytest.mark.parametrize(
    ("operation", "error"),
    [(Compact(99), FutureRevision), (Branch(then=(Update(b"k", b"", keeps_value=True),)), KeyNotFound)],
    ids=["Compact", "Update"],
)
async def test_a_deposed_leader_states_no_conflict_with_its_outdated_map(operation, error):
    async with bench() as made:
        await made.take_over()
        with pytest.raises(error):
            await made.write(Transaction((operation,)))
        made.callbacks.has_lease = False
        made.broker.append([BARRIER], made.broker.next_epoch())
        with pytest.raises(NoLeader):
            await made.write(Transaction((operation,)))
        await eventually(lambda: made.callbacks.lost == [True])

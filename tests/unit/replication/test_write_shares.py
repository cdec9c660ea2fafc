"""One tenant's flood of writes leaves the others room in each queue, and does not make them wait behind it."""

import asyncio

import pytest

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Put, Transaction
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteQueue
from tests.support.replica.peers import leading
from tests.unit.replication.write_routing import cluster

pytestmark = pytest.mark.asyncio


def put(user: str, size_bytes: int = 0) -> Transaction:
    return Transaction((Put(user.encode(), bytes(size_bytes)),), user=user, is_admin=user == "admin")


@pytest.mark.parametrize("size_bytes", [0, 1 << 20], ids=["many", "large"])
async def test_the_leader_takes_other_tenants_writes_into_the_next_batch(size_bytes: int) -> None:
    limits, delay = QueueLimits(writes=1000, size_bytes=8 << 20), CommitDelay(asyncio.Event())
    queue = WriteQueue(IdempotencyWindow(), delay, limits=limits, batch_limit_bytes=4 << 20, refusal=None)
    transactions = [put("flood", size_bytes)] * 1000 + [put("quiet", size_bytes), put("admin")]
    *flood, quiet, admin = writes = [PendingWrite(each, 1e12, CompletionQueue()) for each in transactions]
    for write in writes:
        queue.submit(write)
    assert "the user 'flood' has used up its share" in str(flood[-1].exception())
    assert sum(not write.done() for write in flood) == (8 if size_bytes else 900)
    planner = BatchPlanner(Store(), revision=Revision(1), room_bytes=queue.batch_room_bytes, now=0.0)
    planned = queue.take_batch(planner, leader_lease_holds=lambda: True)
    assert [write for write, _ in planned[:3]] == [flood[0], quiet, admin]


async def test_writes_that_wait_for_a_leader_have_shares_and_leave_in_turns() -> None:
    async with cluster() as here:
        flood = [here.router.write(put("flood", 1 << 20)) for _ in range(70)]
        quiet = here.router.write(put("quiet"))
        assert [flood[0].done(), flood[-1].done(), quiet.done()] == [False, True, False]
        here.router.set_leader(leading(term=2))
        await quiet
        assert [each.user for each in here.me.taken[:3]] == ["flood", "quiet", "flood"]

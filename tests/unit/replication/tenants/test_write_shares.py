"""One tenant's flood of writes leaves the others room in each queue, and does not make them wait behind it."""

import asyncio

import pytest

from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.changes.past_view import STEP_EVENTS
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.branches import Branch, Range, Update
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Put, Transaction
from sharedlogkv_replica.errors import LogUnavailable, ShareUsedUp
from sharedlogkv_replica.replication.commit.commit_delay import CommitDelay
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_queue import QueueLimits, WriteQueue
from tests.support.replica.peers import leading
from tests.unit.core.test_branches import Leader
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
    assert isinstance(flood[-1].exception(), ShareUsedUp)
    assert sum(not write.done() for write in flood) == (8 if size_bytes else 900)
    planner = BatchPlanner(Store(), revision=Revision(1), room_bytes=queue.batch_room_bytes, now=0.0)
    planned = queue.take_batch(planner, leader_lease_holds=lambda: True)
    assert [write for write, _ in planned[:3]] == [flood[0], quiet, admin]


async def test_a_tenant_is_not_blamed_for_a_queue_that_others_have_filled() -> None:
    limits, delay = QueueLimits(writes=1000), CommitDelay(asyncio.Event())
    queue = WriteQueue(IdempotencyWindow(), delay, limits=limits, batch_limit_bytes=1 << 20, refusal=None)
    transactions = [put("quiet"), *[put("admin")] * 999, put("quiet")]
    writes = [PendingWrite(each, 1e12, CompletionQueue()) for each in transactions]
    for write in writes:
        queue.submit(write)
    assert type(writes[-1].exception()) is LogUnavailable
    assert "1000 writes" in str(writes[-1].exception())


async def test_a_write_that_waits_for_a_distant_view_holds_up_only_its_own_tenant() -> None:
    leader, delay = Leader(2 * STEP_EVENTS + 1), CommitDelay(asyncio.Event())
    leader.commit(dict.fromkeys(leader.keys))
    queue = WriteQueue(IdempotencyWindow(), delay, limits=QueueLimits(), batch_limit_bytes=1 << 20, refusal=None)
    distant = Transaction((Branch(then=(Update(b"a", b""), Range(b"k", revision=1))),), user="flood")
    writes = [PendingWrite(each, 1e12, CompletionQueue()) for each in (distant, put("flood"), put("quiet"))]
    for write in writes:
        queue.submit(write)
    batches = [queue.take_batch(leader.plan(), leader_lease_holds=lambda: True) for _ in range(3)]
    assert [write for batch in batches for write, _ in batch] == [writes[2], writes[0], writes[1]]


async def test_writes_that_wait_for_a_leader_have_shares_and_leave_in_turns() -> None:
    async with cluster() as here:
        flood = [here.router.write(put("flood", 1 << 20)) for _ in range(70)]
        quiet = here.router.write(put("quiet"))
        assert [flood[0].done(), flood[-1].done(), quiet.done()] == [False, True, False]
        here.router.set_leader(leading(term=2))
        await quiet
        assert [each.user for each in here.me.taken[:3]] == ["flood", "quiet", "flood"]

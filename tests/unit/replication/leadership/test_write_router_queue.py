"""The queue of the write router: deadlines, limits and stopping."""

import asyncio

import pytest

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.leadership.leader_view import NO_LEADER, LeaderView, Role
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown
from sharedlogkv_replica.peers.limits import PeerLimits
from sharedlogkv_replica.replication.leadership.write_router import WriteRouterLimits
from tests.support.eventually import eventually
from tests.support.replica import transactions
from tests.support.replica.peers import leading, led_by
from tests.support.replica.transactions import written
from tests.unit.replication.write_routing import A, cluster, put, sent

pytestmark = pytest.mark.asyncio


async def test_a_write_waits_for_a_leader() -> None:
    async with cluster() as here:
        here.add(A)
        write = here.router.write(put())
        await asyncio.sleep(4)
        here.router.set_leader(led_by(A))
        assert await write == written(1)


async def test_without_a_leader_a_write_ends_at_its_deadline_with_no_leader() -> None:
    async with cluster() as here:
        began = asyncio.get_running_loop().time()
        with pytest.raises(NoLeader, match="nothing was written"):
            await here.router.write(put())
        assert asyncio.get_running_loop().time() - began == pytest.approx(5)
        assert here.router.waiting_writes == here.router.in_flight_writes == 0


@pytest.mark.parametrize(
    "view",
    [
        NO_LEADER,
        LeaderView(Role.CANDIDATE, Term(1), "a", A),
        LeaderView(Role.FOLLOWER, None, None, None),
        LeaderView(Role.FOLLOWER, Term(1), "a", ""),
    ],
    ids=["nobody", "candidate", "no term", "no address"],
)
async def test_a_write_waits_while_no_leader_can_be_reached(view: LeaderView) -> None:
    async with cluster() as here:
        here.add(A)
        here.router.set_leader(view)
        write = here.router.write(put())
        await asyncio.sleep(1)
        assert here.router.waiting_writes == 1
        here.router.set_leader(leading(term=2))
        assert await write == written(1)
        assert here.me.taken == [put()]


async def test_a_full_queue_refuses_writes_at_once() -> None:
    async with cluster(WriteRouterLimits(timeout_seconds=5, waiting_writes=3)) as here:
        waiting = [here.router.write(put(n)) for n in range(3)]
        refused = here.router.write(put(3))
        assert refused.done()
        with pytest.raises(NoLeader, match="3 writes already wait"):
            await refused
        here.router.set_leader(leading())
        assert await asyncio.gather(*waiting) == [written(n + 1) for n in range(3)]


async def test_the_queue_also_has_a_limit_in_bytes() -> None:
    async with cluster(WriteRouterLimits(timeout_seconds=5, waiting_bytes=1000)) as here:
        waiting = here.router.write(transactions.put(b"k", bytes(700)))
        with pytest.raises(NoLeader):
            await here.router.write(transactions.put(b"k", bytes(700)))
        here.router.set_leader(leading())
        assert await waiting == written(1)
        here.router.set_leader(NO_LEADER)
        again = here.router.write(transactions.put(b"k", bytes(700)))
        assert not again.done()
        again.cancel()


async def test_a_cancelled_write_is_removed_from_the_queue() -> None:
    async with cluster() as here:
        cancelled, kept = here.router.write(put(0)), here.router.write(put(1))
        cancelled.cancel()
        here.router.set_leader(leading())
        assert await kept == written(1)
        assert here.me.taken == [put(1)]
        assert here.router.waiting_writes == here.router.in_flight_writes == 0


async def test_writes_above_the_limit_of_open_requests_wait() -> None:
    async with cluster(peer_limits=PeerLimits(open_requests=10)) as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        writes = [here.router.write(put(n)) for n in range(30)]
        await eventually(lambda: here.router.waiting_writes == 20)
        while leader.kept:
            assert len(leader.taken) <= 30
            assert len(leader.kept) <= 10
            leader.release()
            await asyncio.sleep(0.01)
        assert len(await asyncio.gather(*writes)) == 30


async def test_writes_wait_while_the_leader_reads_no_bytes() -> None:
    async with cluster(WriteRouterLimits(timeout_seconds=2)) as here:
        here.add(A)
        here.router.set_leader(led_by(A))
        await here.router.write(put())
        here.network.freeze()
        first = [here.router.write(transactions.put(b"k", bytes(1 << 20))) for _ in range(2)]
        await asyncio.sleep(0.1)
        waiting = here.router.write(put(1))
        assert here.router.waiting_writes == 1
        here.network.thaw()
        assert len(await asyncio.gather(*first, waiting)) == 3


async def test_after_a_stop_sent_writes_are_unknown_and_the_others_end_with_no_leader() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        in_flight = here.router.write(put())
        await sent(leader)
        here.router.set_leader(NO_LEADER)
        waiting = here.router.write(put())
    assert isinstance(in_flight.exception(), OutcomeUnknown)
    assert isinstance(waiting.exception(), NoLeader)
    late = here.router.write(put())
    assert isinstance(late.exception(), NoLeader)

"""Requests to a leader on another replica, except for writes: read index, leadership check and report."""

import asyncio

import pytest

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.replication.leadership.leader import Leader, PeerReport
from tests.support.eventually import eventually
from tests.support.replica.peers import Cluster, led_by
from tests.unit.replication.write_routing import A, cluster, put

pytestmark = pytest.mark.asyncio


async def connected(here: Cluster) -> Leader:
    """Return the leader at A, once it is connected."""
    here.router.set_leader(led_by(A))
    await here.router.write(put())
    assert here.router.leader is not None
    return here.router.leader


async def test_a_leader_returns_its_read_index() -> None:
    async with cluster() as here:
        here.add(A).index = Offset(41)
        leader = await connected(here)
        assert await leader.read_index() == 41
        here.leaders[A].index = None
        assert await leader.read_index() is None
        counters = here.connector.counters
        assert (counters.read_indexes, counters.read_index_failures) == (2, 1)


async def test_without_a_connection_there_is_no_read_index() -> None:
    async with cluster() as here:
        here.router.set_leader(led_by(A))
        assert here.router.leader is not None
        assert await here.router.leader.read_index() is None


async def test_a_lost_connection_ends_the_request_for_a_read_index() -> None:
    async with cluster() as here:
        here.add(A)
        leader = await connected(here)
        here.network.freeze()
        index = asyncio.create_task(leader.read_index())
        await asyncio.sleep(0.1)
        assert not index.done()
        here.network.cut()
        assert await index is None


async def test_a_leader_answers_whether_it_leads_a_term() -> None:
    async with cluster() as here:
        here.add(A).terms = {Term(3)}
        here.router.set_leader(led_by(A, term=3))
        assert here.router.leader is not None
        assert await here.router.leader.holds_term(Term(3)) is True
        assert await here.router.leader.holds_term(Term(2)) is False


async def test_each_replica_reports_to_the_leader_and_an_idle_one_also_pings_it() -> None:
    async with cluster() as here:
        leader = here.add(A)
        here.router.set_leader(led_by(A))
        await eventually(lambda: leader.peers)
        assert leader.peers == {"replica-1": PeerReport(Position(7), is_eligible=True)}
        before = here.connector.counters.requests
        await asyncio.sleep(10)
        assert here.connector.counters.requests - before == pytest.approx(30, abs=5)

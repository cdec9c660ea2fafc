"""Reads that share one request for an offset."""

import asyncio

import pytest

from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.errors import LogUnavailable, WaitTimeout
from sharedlogkv_replica.replication.state.singleflight import Singleflight
from sharedlogkv_replica.replication.state.waiters import Waiters
from tests.support.eventually import eventually
from tests.unit.replication.state.map_position import MapPosition

pytestmark = pytest.mark.asyncio


class ScriptedRequests:
    """Requests whose answers the test sets.

    Attributes:
        answers: one future for each request so far.
    """

    def __init__(self) -> None:
        self.answers: list[asyncio.Future[Offset]] = []

    async def ask(self) -> Offset:
        """Send one request."""
        self.answers.append(asyncio.get_running_loop().create_future())
        return await self.answers[-1]


async def test_concurrent_reads_share_one_request() -> None:
    store = MapPosition()
    requests, waiters = ScriptedRequests(), Waiters("offset", lambda: store.position - 1)
    singleflight = Singleflight(requests.ask, waiters)
    reads = [singleflight.join(timeout_seconds=60) for _ in range(1000)]
    await eventually(lambda: len(requests.answers) == 1)
    requests.answers[0].set_result(Offset(7))
    await eventually(lambda: waiters.heap_size == 1000)
    assert not any(read.done() for read in reads)
    store.position = Position(8)
    waiters.release()
    await asyncio.gather(*reads)
    assert len(requests.answers) == 1


async def test_a_read_that_arrives_after_the_request_shares_the_next_one() -> None:
    store = MapPosition()
    requests, waiters = ScriptedRequests(), Waiters("offset", lambda: store.position - 1)
    singleflight = Singleflight(requests.ask, waiters)
    store.position = Position(100)
    waiters.release()
    early = singleflight.join(timeout_seconds=60)
    await eventually(lambda: len(requests.answers) == 1)
    late = [singleflight.join(timeout_seconds=60) for _ in range(2)]
    requests.answers[0].set_result(Offset(7))
    await early
    await eventually(lambda: len(requests.answers) == 2)
    assert not any(read.done() for read in late)
    requests.answers[1].set_result(Offset(9))
    await asyncio.gather(*late)


async def test_no_request_is_sent_for_reads_that_have_ended() -> None:
    requests = ScriptedRequests()
    singleflight = Singleflight(requests.ask, Waiters("offset", lambda: 7))
    first = singleflight.join(timeout_seconds=60)
    await eventually(lambda: len(requests.answers) == 1)
    singleflight.join(timeout_seconds=60).cancel()
    requests.answers[0].set_result(Offset(7))
    await first
    await asyncio.sleep(1)
    assert len(requests.answers) == 1


@pytest.mark.parametrize("error", [LogUnavailable("out of reach"), ZeroDivisionError("a bug")])
async def test_a_failed_request_ends_only_the_reads_that_share_it(error: Exception) -> None:
    store = MapPosition()
    requests, waiters = ScriptedRequests(), Waiters("offset", lambda: store.position - 1)
    singleflight = Singleflight(requests.ask, waiters)
    reads = [singleflight.join(timeout_seconds=60) for _ in range(3)]
    await eventually(lambda: len(requests.answers) == 1)
    later = singleflight.join(timeout_seconds=60)
    requests.answers[0].set_exception(error)
    for read in reads:
        with pytest.raises(type(error), match=str(error)):
            await read
    await eventually(lambda: len(requests.answers) == 2)
    requests.answers[1].set_result(Offset(-1))
    await later


async def test_a_read_does_not_wait_longer_than_its_timeout() -> None:
    store = MapPosition()
    requests, waiters = ScriptedRequests(), Waiters("offset", lambda: store.position - 1)
    singleflight = Singleflight(requests.ask, waiters)
    with pytest.raises(WaitTimeout):
        await singleflight.join(timeout_seconds=0.01)
    requests.answers[0].set_result(Offset(7))
    await eventually(lambda: len(waiters) == 0)
    assert waiters.heap_size == 0

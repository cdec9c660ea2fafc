"""Opening and renewing the connection to one broker, in virtual time."""

import asyncio
import math

import pytest

from sharedlogkv.kafka.cluster.backoff import Backoff
from sharedlogkv.kafka.cluster.link import ATTEMPTS_LIMIT, IDLE_SECONDS, NEXT_ATTEMPT_SECONDS, Link
from sharedlogkv.network.steps import STEP_SECONDS, Step, StepFailed
from tests.support.log.virtual_cluster import FIRST, ROUND_TRIPS, VirtualCluster, now
from tests.support.virtual_time import in_virtual_time


@pytest.mark.parametrize("step", ROUND_TRIPS)
@in_virtual_time
async def test_a_slow_step_outlasts_its_callers_and_is_named(step):
    cluster = VirtualCluster()
    cluster.delays[step] = 20.5
    link = Link(FIRST, cluster.connect, Backoff())
    for _ in range(20):
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(link.connection(), 1)
        assert link.problem == f"can't connect to first:9092: {step.value} gets no answer"
        assert len(asyncio.all_tasks()) <= 2 + ATTEMPTS_LIMIT
    await link.connection()
    assert now() == pytest.approx(20.5)
    await asyncio.sleep(60)
    assert len(cluster.connections) == 1


@in_virtual_time
async def test_each_step_has_its_own_time():
    cluster = VirtualCluster()
    cluster.delays = dict.fromkeys(Step, STEP_SECONDS - 1)
    assert (await Link(FIRST, cluster.connect, Backoff()).connection()).alive
    cluster.delays[Step.TLS] += 2
    with pytest.raises(StepFailed, match="TLS handshake gets no answer"):
        await Link(FIRST, cluster.connect, Backoff()).connection()


@in_virtual_time
async def test_lost_attempts_do_not_delay_the_return_of_a_broker():
    cluster = VirtualCluster(is_frozen=True, lost_at=0)
    asyncio.get_running_loop().call_later(20, setattr, cluster, "lost_at", math.inf)
    await Link(FIRST, cluster.connect, Backoff()).connection()
    assert now() <= 20 + NEXT_ATTEMPT_SECONDS


@pytest.mark.parametrize(("session_seconds", "dns_seconds"), [(30, 0), (6, 0), (15, 5)])
@in_virtual_time
async def test_no_request_waits_for_the_renewal_of_a_login(session_seconds, dns_seconds):
    cluster = VirtualCluster(round_trip_seconds=0.15)
    cluster.session_seconds, cluster.delays = session_seconds, {Step.DNS: dns_seconds}
    link = Link(FIRST, cluster.connect, Backoff())
    await link.connection()
    while (began := now()) < 10 * session_seconds:
        await (await link.connection()).read_versions()
        assert (now() - began, cluster.count_open()) == (pytest.approx(0.15), 1)
    assert 10 < len(cluster.attempts) < 20


@in_virtual_time
async def test_a_failed_renewal_keeps_the_connection_and_is_rarely_repeated():
    cluster = VirtualCluster()
    cluster.session_seconds = 3600
    link = Link(FIRST, cluster.connect, Backoff())
    first = await link.connection()
    cluster.has_password = False
    while now() < 3600:
        assert await link.connection() is first
        await asyncio.sleep(10)
    with pytest.raises(StepFailed, match="the login has failed: wrong password"):
        await link.connection()
    assert 5 < len(cluster.attempts) < 40


@pytest.mark.parametrize("session_seconds", [30, math.inf])
@in_virtual_time
async def test_an_unused_connection_is_closed(session_seconds):
    cluster = VirtualCluster()
    cluster.session_seconds = session_seconds
    await Link(FIRST, cluster.connect, Backoff()).connection()
    await asyncio.sleep(IDLE_SECONDS + 1)
    assert (cluster.count_open(), len(asyncio.all_tasks())) == (0, 1)


@in_virtual_time
async def test_renewals_are_spread_and_a_slow_one_is_not_repeated():
    cluster = VirtualCluster()
    cluster.session_seconds = 100
    links = [Link(FIRST, cluster.connect, Backoff()) for _ in range(100)]
    for link in links:
        await link.connection()
    cluster.delays[Step.TLS] = 10
    await asyncio.sleep(65)
    assert 100 < len(cluster.attempts) < 200
    await asyncio.sleep(36)
    assert len(cluster.attempts) == 200
    assert all(link.alive for link in links)

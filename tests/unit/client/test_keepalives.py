"""Many held leases, in virtual time."""

import asyncio
import json

import pytest

from sharedlogkv.client import LeaseLost, Leases, Unavailable
from sharedlogkv.client.messages import Answer
from sharedlogkv.client.transport import CONCURRENT_KEEPALIVES
from tests.support import virtual_time


class LeaseServer:
    """Answers in place of a transport. A keepalive takes 100 ms, and fails during the outage."""

    timeout_seconds = 20

    def __init__(self, *, outage=(0, 0), grant_seconds=0):
        self._outage, self._grant_seconds = outage, grant_seconds
        self.failures = 0

    async def call(self, request, _timeout_seconds=None):
        sent_at = asyncio.get_running_loop().time()
        await asyncio.sleep(self._grant_seconds)
        return Answer({}, json.dumps({"id": "a", "ttl": request.query.get("ttl")}).encode(), 0, sent_at)

    async def send_keepalive(self, _request, _timeout_seconds):
        sent_at = asyncio.get_running_loop().time()
        await asyncio.sleep(0.1)
        if self._outage[0] <= sent_at < self._outage[1]:
            self.failures += 1
            raise Unavailable("no-leader")
        return Answer({}, b"", 0, sent_at)


async def hold(leases, ttl_seconds, *, seconds):
    async with leases.hold(ttl_seconds):
        await asyncio.sleep(seconds)


def test_many_leases_survive_a_failover_with_few_tasks_and_retries():
    server = LeaseServer(outage=(4, 8))

    async def run():
        leases, most_tasks = Leases(server), 0
        holders = asyncio.gather(*(hold(leases, 15, seconds=16) for _ in range(600)))
        while not holders.done():
            most_tasks = max(most_tasks, len(asyncio.all_tasks()))
            await asyncio.sleep(0.5)
        await holders
        return most_tasks

    assert virtual_time.run(run()) <= 1 + 600 + CONCURRENT_KEEPALIVES
    assert 0 < server.failures < 10 * CONCURRENT_KEEPALIVES


def test_a_short_lease_passes_a_queue_of_long_ones():
    async def run():
        leases = Leases(LeaseServer())
        await asyncio.gather(hold(leases, 2, seconds=25), *(hold(leases, 60, seconds=25) for _ in range(1000)))

    virtual_time.run(run())  # LeaseLost would end it


def test_a_lease_whose_grant_was_slow_is_renewed_before_the_block():
    server = LeaseServer(grant_seconds=2.2)
    virtual_time.run(hold(Leases(server), 2, seconds=5))


def test_a_long_outage_interrupts_the_holder_before_the_ttl_ends():
    async def run():
        server = LeaseServer(outage=(0, 100))
        with pytest.raises(LeaseLost, match="no-leader"):
            await hold(Leases(server), 10, seconds=60)
        return asyncio.get_running_loop().time()

    assert virtual_time.run(run()) == 9


def test_a_lease_that_is_lost_for_too_many_others_says_so():
    async def run():
        leases = Leases(LeaseServer())
        return await asyncio.gather(*(hold(leases, 2, seconds=3) for _ in range(500)), return_exceptions=True)

    assert any("use a longer TTL" in str(outcome) for outcome in virtual_time.run(run()))

"""The election of the active operator, in virtual time."""

import asyncio
import itertools
from collections.abc import Mapping
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_operator.core.errors import KubeRefused, KubeUnavailable
from sharedlogkv_operator.manager.election import (
    DURATION_SECONDS,
    LeaseHolder,
    LeaseLost,
    LeaseView,
    build_lease,
    may_hold,
    parse_lease,
)
from tests.support.operator.world import START
from tests.support.virtual_time import run as run_virtual

Manifest = dict[str, Any]
HELD = LeaseView("other", 15, 3, "2026-01-01T00:00:00.000000Z", "7")


class FakeLeases:
    """A `LeaseClient` with one Lease. It can simulate an outage."""

    def __init__(self) -> None:
        self.body: Manifest | None = None
        self.is_out_of_reach = False
        self.requests = 0
        self.requests_to_lose = 0
        self.answers_to_lose = 0
        self._versions = itertools.count(1)

    async def get_lease(self, namespace: str, name: str) -> Manifest | None:
        await self._answer()
        return self.body

    async def write_lease(self, manifest: Mapping[str, Any]) -> Manifest:
        await self._answer()
        live = self.body["metadata"]["resourceVersion"] if self.body else None
        if manifest["metadata"].get("resourceVersion") != live:
            raise KubeUnavailable("somebody was faster")
        self.body = {**manifest, "metadata": {**manifest["metadata"], "resourceVersion": str(next(self._versions))}}
        if self.answers_to_lose:
            self.answers_to_lose -= 1
            await asyncio.Event().wait()
        return self.body

    async def _answer(self) -> None:
        self.requests += 1
        if self.requests_to_lose:
            self.requests_to_lose -= 1
            await asyncio.Event().wait()
        await asyncio.sleep(0.01)
        if self.is_out_of_reach:
            raise KubeUnavailable("no answer")


def candidate(leases: FakeLeases, me: str) -> LeaseHolder:
    return LeaseHolder(leases, namespace="ops", name="operator", me=me, now=lambda: START)


@pytest.mark.parametrize(
    ("lease", "unchanged_seconds", "expected"),
    [
        (None, 0.0, True),
        (HELD, 14.9, False),
        (HELD, 15.0, True),
        (LeaseView("", 1, 3, "", "7"), 0.0, True),
        (LeaseView("me", 15, 3, "", "7"), 0.0, True),
    ],
    ids=["absent", "held", "expired", "released", "ours"],
)
def test_a_candidate_may_hold_an_absent_own_released_or_expired_lease(
    lease: LeaseView | None, unchanged_seconds: float, expected: bool
) -> None:
    assert may_hold(lease, "me", unchanged_seconds=unchanged_seconds) is expected


def test_taking_counts_a_transition_and_renewing_keeps_the_acquire_time() -> None:
    taken = build_lease(HELD, "me", namespace="ops", name="operator", now=START)
    assert taken["metadata"] == {"namespace": "ops", "name": "operator", "resourceVersion": "7"}
    assert taken["spec"] == {
        "holderIdentity": "me",
        "leaseDurationSeconds": DURATION_SECONDS,
        "acquireTime": "2026-01-01T00:00:00.000000Z",
        "renewTime": "2026-01-01T00:00:00.000000Z",
        "leaseTransitions": 4,
    }
    own = LeaseView("me", 15, 4, "long ago", "8")
    renewed: Manifest = build_lease(own, "me", namespace="ops", name="operator", now=START)["spec"]  # type: ignore[assignment] # opaque
    assert (renewed["acquireTime"], renewed["leaseTransitions"]) == ("long ago", 4)


@given(st.dictionaries(st.sampled_from(["holderIdentity", "leaseDurationSeconds", "leaseTransitions"]), st.none()))
def test_an_empty_lease_is_free(spec: Manifest) -> None:
    view = parse_lease({"metadata": {"resourceVersion": "1"}, "spec": spec})
    assert (view.holder, view.duration_seconds, view.transitions) == ("", DURATION_SECONDS, 0)
    assert parse_lease({"metadata": {"resourceVersion": "1"}}).holder == ""


def test_only_one_of_two_candidates_leads() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one, two = candidate(leases, "one"), candidate(leases, "two")
        tasks = [asyncio.create_task(each.acquire()) for each in (one, two)]
        await asyncio.sleep(5)
        assert [one.is_leading, two.is_leading].count(True) == 1
        assert [one.is_standby, two.is_standby].count(True) == 1
        for task in tasks:
            task.cancel()

    run_virtual(scenario())


def test_a_leader_that_renews_keeps_the_lease() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one, two = candidate(leases, "one"), candidate(leases, "two")
        await one.acquire()
        holding = asyncio.create_task(one.hold())
        following = asyncio.create_task(two.acquire())
        await asyncio.sleep(3600)
        assert one.is_leading
        assert not following.done()
        assert one.tick_age_seconds < 3
        assert leases.requests / 60 <= 45, "requests per minute"
        holding.cancel()
        following.cancel()

    run_virtual(scenario())


def test_the_lease_of_a_dead_leader_is_taken_when_it_expires() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        await candidate(leases, "one").acquire()
        loop = asyncio.get_running_loop()
        began = loop.time()
        await candidate(leases, "two").acquire()
        assert DURATION_SECONDS <= loop.time() - began <= DURATION_SECONDS + 3

    run_virtual(scenario())


def test_a_released_lease_is_taken_at_once() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one = candidate(leases, "one")
        await one.acquire()
        following = asyncio.create_task(candidate(leases, "two").acquire())
        await asyncio.sleep(5)
        await one.release()
        async with asyncio.timeout(5):
            await following

    run_virtual(scenario())


def test_a_disconnected_leader_stops_before_its_lease_expires() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one = candidate(leases, "one")
        await one.acquire()
        loop = asyncio.get_running_loop()
        began = loop.time()
        leases.is_out_of_reach = True
        with pytest.raises(LeaseLost, match="could not be renewed within 10 s"):
            await one.hold()
        assert loop.time() - began <= 10.1
        assert not one.is_leading
        await one.release()  # This fails without raising.

    run_virtual(scenario())


def test_the_leader_survives_a_short_outage() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one = candidate(leases, "one")
        await one.acquire()
        holding = asyncio.create_task(one.hold())
        for _ in range(5):
            leases.is_out_of_reach = True
            await asyncio.sleep(6)
            leases.is_out_of_reach = False
            await asyncio.sleep(4)
        assert not holding.done()
        holding.cancel()

    run_virtual(scenario())


@pytest.mark.parametrize(("requests", "answers"), [(1, 0), (2, 0), (0, 1), (1, 1), (0, 2)])
def test_the_leader_survives_two_requests_without_an_answer(requests: int, answers: int) -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one = candidate(leases, "one")
        await one.acquire()
        leases.requests_to_lose, leases.answers_to_lose = requests, answers
        holding = asyncio.create_task(one.hold())
        await asyncio.sleep(60)
        assert not holding.done()
        assert leases.requests_to_lose == leases.answers_to_lose == 0
        holding.cancel()

    run_virtual(scenario())


def test_a_leader_stops_if_another_operator_holds_the_lease() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one = candidate(leases, "one")
        await one.acquire()
        assert leases.body is not None
        found = parse_lease(leases.body)
        await leases.write_lease(build_lease(found, "two", namespace="ops", name="operator", now=START))
        with pytest.raises(LeaseLost, match="the Lease is now held by two"):
            await one.hold()
        await one.release()
        assert parse_lease(leases.body).holder == "two"

    run_virtual(scenario())


def test_a_candidate_retries_after_access_is_refused() -> None:
    class Refusing(FakeLeases):
        async def get_lease(self, namespace: str, name: str) -> Manifest | None:
            if self.is_out_of_reach:
                raise KubeRefused("leases is forbidden")
            return await super().get_lease(namespace, name)

    async def scenario() -> None:
        leases = Refusing()
        leases.is_out_of_reach = True
        one = candidate(leases, "one")
        acquiring = asyncio.create_task(one.acquire())
        await asyncio.sleep(10)
        assert not one.is_standby, "not ready before it has seen the Lease"
        leases.is_out_of_reach = False
        await acquiring

    run_virtual(scenario())


def test_the_leader_keeps_a_lease_that_changed_without_its_knowledge() -> None:
    async def scenario() -> None:
        leases = FakeLeases()
        one = candidate(leases, "one")
        await one.acquire()
        assert leases.body is not None
        await leases.write_lease(leases.body)  # Like a renewal that lost its response.
        holding = asyncio.create_task(one.hold())
        await asyncio.sleep(60)
        assert holding.cancel(), "the leader was still renewing"

    run_virtual(scenario())

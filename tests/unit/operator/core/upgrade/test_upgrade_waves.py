"""The waves of an upgrade, in virtual time and without regular passes. A rollout takes 60 s, and the pause 30 s."""

from collections import Counter

import pytest

from sharedlogkv_operator.core.errors import KubeUnavailable
from tests.support.operator.fakes import never
from tests.support.operator.timed_fleet import TimedFleet, measure_upgrade
from tests.support.operator.world import failing, set_interference

pytestmark = pytest.mark.asyncio

WAVE_SECONDS = 90


async def upgrade(fleet, **settings):
    """Upgrade all stores, and return the sizes of the waves."""
    starts = Counter()
    fleet.on_start = lambda name: starts.update([fleet.now])
    fleet.restart_operator(**{"replica_image": "image:2", **settings})
    await fleet.advance(86400)
    assert (fleet.list_upgraded(), fleet.list_trials()) == (fleet.names, [])
    return list(starts.values())


async def begin_third_wave(stores=12):
    """Return stores of which three have passed, and four have just begun their trials."""
    fleet = await TimedFleet.create_stores(stores)
    fleet.restart_operator(replica_image="image:2")
    await fleet.advance(2 * WAVE_SECONDS)
    assert (len(fleet.list_upgraded()), len(fleet.list_trials())) == (7, 4)
    return fleet


async def test_waves_double_up_to_the_limit_and_the_next_image_begins_with_one_store():
    fleet = await TimedFleet.create_stores(13)
    assert await upgrade(fleet, upgrade_max_wave_size=5) == [1, 2, 4, 5, 1]
    assert await upgrade(fleet, replica_image="image:3") == [1, 2, 4, 5, 1]


async def test_canaries_go_one_by_one_before_the_first_wave():
    fleet = await TimedFleet.create_stores(6)
    for name in ("s3", "s4", "s5"):
        fleet.label(name, "true")
    assert await upgrade(fleet) == [1, 1, 1, 1, 2]


async def test_pinned_stores_widen_no_wave_for_an_image_that_they_have_not_tried(monkeypatch):
    fleet = await TimedFleet.create_stores(6)
    for name in fleet.names:
        is_pinned = name < "s3"
        fleet.change(name, **({"image": "image:1"} if is_pinned else {"rollout": {"maxUnavailable": 1}}))
    await fleet.run(2)
    monkeypatch.setattr("sharedlogkv_operator.core.children.manifests.TERMINATION_GRACE_SECONDS", 7777777)
    fleet.restart_operator(replica_image="image:crash")
    await fleet.advance(4 * WAVE_SECONDS)
    assert len(fleet.list_upgraded()) == 1
    assert sum("7777777" in str(fleet.deployed(name)) for name in fleet.names) == 4


@pytest.mark.parametrize("setting", [{"upgrade_pause_seconds": 30}, {"upgrade_timeout_seconds": 900}], ids=str)
async def test_a_pace_that_a_user_has_set_means_one_store_at_a_time_unless_the_limit_is_set_too(setting):
    fleet = await TimedFleet.create_stores(4)
    assert await upgrade(fleet, **setting) == [1, 1, 1, 1]
    assert await upgrade(fleet, replica_image="image:3", upgrade_max_wave_size=2) == [1, 2, 1]


async def test_a_store_without_a_node_holds_only_its_own_place():
    fleet = await begin_third_wave()
    fleet.set_fate(fleet.list_trials()[0], "no node")
    await fleet.advance(WAVE_SECONDS)
    assert fleet.list_upgraded() == fleet.names


async def test_a_failure_halts_although_the_rest_of_its_wave_passes_and_its_pod_starts_again():
    fleet = await begin_third_wave()
    failed = fleet.list_trials()[0]
    fleet.set_fate(failed, "crash")
    await fleet.advance(70)
    assert len(fleet.halted().split("s")[1:]) == 9
    for is_restarted in (False, True):
        fleet.set_fate(failed, "hang")
        if is_restarted:
            fleet.restart_operator()
        await fleet.advance(WAVE_SECONDS)
        assert (len(fleet.list_upgraded()), fleet.list_trials()) == (7, [failed])

    fleet.set_fate(failed, None)
    await fleet.advance(30)
    assert (len(fleet.list_trials()), fleet.halted()) == (1, "")


async def test_a_turn_sees_a_failure_before_the_pass_of_the_failed_store():
    fleet = await begin_third_wave()
    passing, failed, *_ = fleet.list_trials()
    await fleet.advance(WAVE_SECONDS - 2)
    fleet.lose_pods(failed, "crash")
    fleet.wait(2)
    await fleet.run(names=[passing, "s11"], seconds=0)
    assert len(fleet.list_upgraded()) == 7


async def test_a_restarted_operator_finishes_the_wave_and_begins_with_one_store():
    fleet = await begin_third_wave()
    assert await upgrade(fleet) == [1, 2, 2]


async def test_a_new_image_in_the_middle_of_a_wave_reaches_only_the_failed_stores_at_once():
    fleet = await begin_third_wave()
    failed = fleet.list_trials()[:2]
    for name in failed:
        fleet.set_fate(name, "crash")
    await fleet.advance(60)
    fleet.restart_operator(replica_image="image:3")
    fleet.enqueued[:0] = [f"demo/{name}" for name in failed]
    await fleet.advance(1)
    assert fleet.list_upgraded() == failed


async def test_a_faulty_image_in_the_middle_of_a_wave_reaches_one_store():
    fleet = await begin_third_wave()
    fleet.restart_operator(replica_image="image:crash")
    await fleet.advance(2 * WAVE_SECONDS)
    assert len(fleet.list_upgraded()) == 1


async def test_a_rollback_in_the_middle_of_a_wave_reaches_the_unfinished_rollouts_at_once():
    fleet = await begin_third_wave()
    unfinished = fleet.list_trials()
    fleet.restart_operator(replica_image="image:1")
    await fleet.advance(1)
    assert set(unfinished) <= set(fleet.list_upgraded())
    await fleet.advance(3 * WAVE_SECONDS)
    assert fleet.list_upgraded() == fleet.names


async def test_suspended_stores_are_woken_when_the_upgrade_is_proven():
    fleet = await TimedFleet.create_stores(3)
    for name in ("s0", "s1"):
        fleet.change(name, suspend=True)
    await fleet.run(2)
    assert await upgrade(fleet) == [1, 2]


async def test_the_pass_that_finds_the_spec_of_a_canary_invalid_wakes_the_next_store():
    fleet = await TimedFleet.create_stores(2)
    fleet.label("s1", "true")
    fleet.change("s1", writeMode="Other")
    fleet.restart_operator(replica_image="image:2")
    await fleet.advance(1)
    assert fleet.list_upgraded() == ["s0"]


async def test_the_turn_of_a_woken_store_whose_pass_fails_goes_to_the_next_store():
    fleet = await TimedFleet.create_stores(4)
    fleet.restart_operator(replica_image="image:2", upgrade_max_wave_size=1)
    await fleet.advance(WAVE_SECONDS - 1)
    fleet.wait(1)
    await fleet.reconciler.reconcile("demo", "s0")
    assert fleet.enqueued == ["demo/s1"]
    set_interference(fleet, failing("get_resource", KubeUnavailable("no answer")))
    with pytest.raises(KubeUnavailable):
        await fleet.reconciler.reconcile("demo", "s1")
    set_interference(fleet, never)
    assert fleet.enqueued == ["demo/s1", "demo/s2"]


async def test_the_stores_of_a_halted_upgrade_get_no_pass():
    fleet = await TimedFleet.create_stores(10)
    fleet.restart_operator(replica_image="image:crash")
    await fleet.advance(WAVE_SECONDS)
    assert fleet.halted() == "".join(fleet.names)
    fleet.work.clear()
    await fleet.advance(100)
    assert fleet.work["passes"] == 100 / 5  # of the failed store


async def test_the_work_for_each_store_does_not_grow_with_their_number():
    (_, few), (seconds, many) = await measure_upgrade(5), await measure_upgrade(20)
    assert seconds == 5 * WAVE_SECONDS
    assert many == pytest.approx(few, rel=0.05)

"""A new image or template proves itself on one store, and a failure reaches no other store.

The name of each store is one letter, so "ab" stands for two stores.
"""

import copy
import random

import pytest

from sharedlogkv.api.status import StoreStatus
from sharedlogkv_operator.core.backup import job_manifests
from sharedlogkv_operator.core.children import manifests
from sharedlogkv_operator.core.errors import KubeRefused
from tests.support.operator.fakes import never
from tests.support.operator.objects import build_autoscaling
from tests.support.operator.statuses import build_replica_status
from tests.support.operator.upgraded_fleet import FRAGILE, UpgradedFleet
from tests.support.operator.world import failing, set_interference

pytestmark = pytest.mark.asyncio

LABELS = {"podTemplate": {"labels": {"team": "x"}}}


async def halt(**specs):
    fleet = await UpgradedFleet.start(**specs)
    assert await fleet.upgrade("typo", rounds=2) == "a"
    return fleet


@pytest.mark.parametrize(
    ("tag", "cause", "rounds"),
    [
        ("typo", "ImagePullBackOff", 2),
        ("crash", "CrashLoopBackOff", 2),
        ("unsigned", "webhook denied", 2),
        ("hang", "no new pod is ready after 900 s", 3),
    ],
)
async def test_a_failed_image_reaches_one_store_and_a_rollback_ends_the_halt(tag, cause, rounds):
    fleet = await UpgradedFleet.start()
    before = copy.deepcopy(fleet.kube.children)
    await fleet.upgrade(tag, rounds=rounds)
    assert fleet.halted() == "abc"
    assert "store demo/a" in fleet.conditions("c")["UpgradeHalted"].message
    assert cause in fleet.conditions("c")["UpgradeHalted"].message
    assert fleet.conditions("c")["Ready"].reason == "UpgradePending"

    fleet.restart_operator()
    await fleet.run(1, names="cb")
    assert fleet.halted() == "abc"
    await fleet.run(3)
    assert {key[2] for key, child in fleet.kube.children.items() if child != before[key]} == {"a"}

    await fleet.upgrade("1")
    assert (fleet.reached(f"image:{tag}"), fleet.halted()) == ("", "")


async def test_a_failed_template_reaches_no_other_store_even_if_it_is_scaled(monkeypatch):
    fleet = await UpgradedFleet.start(c={"image": "image:pinned"})
    fleet.fates = dict.fromkeys("abc", "crash")
    with monkeypatch.context() as patch:
        patch.setattr(manifests, "TERMINATION_GRACE_SECONDS", 7777777)
        patch.setattr(job_manifests, "BACKUP_RETRIES", 7777777)
        await fleet.upgrade("1", rounds=2)
        fleet.change("b", replicas=4)
        await fleet.run(3)
        assert (fleet.reached("7777777"), fleet.halted(), fleet.deployed("b")["replicas"]) == ("a", "abc", 4)
    await fleet.upgrade("1", rounds=2)
    assert (fleet.reached("7777777"), fleet.halted()) == ("", "")


async def test_pods_that_crash_after_they_were_ready_do_not_pass():
    fleet = await UpgradedFleet.start()
    fleet.restarting = {"a"}
    await fleet.upgrade("2", rounds=0)
    assert await fleet.run(5, seconds=20) == "a"


async def test_waiting_stores_follow_their_specs_with_their_image():
    fleet = await halt(c={"suspend": True})
    fleet.change("b", replicas=2, **LABELS)
    fleet.change("c", suspend=False)
    assert await fleet.run(2) == "a"
    assert (fleet.reached("team"), fleet.deployed("b")["replicas"], fleet.deployed("c")["replicas"]) == ("b", 2, 1)
    assert fleet.kube.children["CronJob", "demo", "c"]["spec"]["suspend"] is False


async def test_new_recreated_and_unpinned_deployments_get_the_image_that_works():
    fleet = await halt(names="abcd", c={"image": "image:crash"})
    del fleet.kube.children["Deployment", "demo", "b"]
    fleet.change("c", image=None)
    fleet.add("e")
    assert await fleet.run(2) == "a"
    assert fleet.reached("image:1") == "bcde"


@pytest.mark.parametrize("change", [{"suspend": True}, {"image": "image:1"}, None])
async def test_the_halt_outlasts_the_failed_store(change):
    fleet = await halt()
    if change is None:
        fleet.remove("a")
    else:
        fleet.change("a", **change)
    await fleet.run()
    fleet.restart_operator()
    assert await fleet.run(3) in ("", "a")
    assert "bc" in fleet.halted()

    fleet.fates["image:typo"] = "pushed"
    fleet.change("b", image="image:typo")
    assert "bc" in await fleet.run(2)
    assert fleet.halted() == ""


async def test_the_upgrade_continues_once_the_missing_image_is_pushed():
    fleet = await halt()
    fleet.fates["image:typo"] = "pushed"
    assert (await fleet.run(4), fleet.halted()) == ("abc", "")


async def test_a_second_faulty_image_goes_to_the_same_store():
    fleet = await halt()
    await fleet.upgrade("crash", rounds=0)
    assert await fleet.run(3, names="cba") == "a"


async def test_a_later_failure_halts_too_until_that_store_is_ignored():
    fleet = await UpgradedFleet.start()
    fleet.fates["b"] = "crash"
    assert (await fleet.upgrade("2", rounds=5, upgrade_max_wave_size=1), fleet.halted()) == ("ab", "bc")
    fleet.label("b", "ignore")
    assert (await fleet.run(), fleet.halted()) == ("abc", "")


async def test_another_store_tries_if_the_first_is_ignored():
    fleet = await halt()
    fleet.label("a", "ignore")
    assert await fleet.run(4) == "ab"
    assert "store demo/b" in fleet.conditions("c")["UpgradeHalted"].message


async def test_all_labelled_canaries_go_first():
    fleet = await UpgradedFleet.start("abcd", b={"suspend": True})
    fleet.label("c", "true")
    fleet.label("d", "true")
    assert [await fleet.upgrade("2"), await fleet.run(), await fleet.run()] == ["c", "cd", "abcd"]


async def test_the_first_store_is_neither_excluded_nor_fragile():
    fleet = await UpgradedFleet.start(b=FRAGILE)
    fleet.label("a", "false")
    assert await fleet.upgrade("typo", rounds=3) == "c"


@pytest.mark.parametrize("state", ["suspended", "pinned", "paused", "invalid", "dead"])
async def test_a_canary_that_cannot_try_the_image_blocks_nobody(state):
    fleet = await UpgradedFleet.start()
    fleet.label("c", "true")
    if state == "dead":
        fleet.lose_pods("c", "crash")
    elif state == "paused":
        fleet.kube.resources["demo", "c"]["metadata"]["annotations"]["sharedlog.dev/paused"] = "true"
    else:
        changes = {"suspended": {"suspend": True}, "pinned": {"image": "image:1"}, "invalid": {"writeMode": "Other"}}
        fleet.change("c", **changes[state])
    await fleet.upgrade("2", rounds=0)
    assert "ab" in await fleet.run(4, seconds=30)
    assert fleet.halted() == ""


@pytest.mark.parametrize("fate", ["no node", "no quota", "no secret", "no volume", "no sidecar"])
async def test_a_store_that_cannot_start_any_pod_delays_the_others_only_until_the_timeout(fate):
    fleet = await UpgradedFleet.start(a={"podTemplate": {"volumes": [{"name": "own", "emptyDir": {}}]}})
    fleet.fates["a"] = fate
    assert await fleet.upgrade("2", rounds=2) == "a"
    assert (await fleet.run(2), fleet.halted()) == ("abc", "")


async def test_a_store_whose_own_scheduler_is_down_halts_nobody():
    fleet = await UpgradedFleet.start(a={"podTemplate": {"schedulerName": "own"}})
    fleet.fates["a"] = "no scheduler"
    assert await fleet.upgrade("2", rounds=2) == "a"
    assert (await fleet.run(2), fleet.halted()) == ("abc", "")


async def test_a_store_that_breaks_after_its_trial_blocks_nobody():
    fleet = await UpgradedFleet.start()
    assert await fleet.upgrade("2", rounds=2, upgrade_max_wave_size=1) == "ab"
    fleet.lose_pods("a", "crash")
    assert (await fleet.run(), fleet.halted()) == ("abc", "")


async def test_a_store_that_is_broken_for_its_own_reasons_gets_no_untried_image():
    fleet = await UpgradedFleet.start("ab")
    fleet.lose_pods("a", "no node")
    assert await fleet.upgrade("hang", rounds=4) == "b"


@pytest.mark.parametrize("correction", ["1", "3"])
async def test_a_correction_reaches_all_stores_that_the_upgrade_broke_at_once(correction):
    fleet = await UpgradedFleet.start(a=FRAGILE, b=FRAGILE)
    assert await fleet.upgrade("typo", rounds=2, upgrade_pause_seconds=0, upgrade_timeout_seconds=0) == "abc"
    assert await fleet.upgrade(correction, upgrade_pause_seconds=30, upgrade_timeout_seconds=900) == "abc"


async def test_a_rollback_reaches_stores_that_broke_after_their_trials_at_once():
    fleet = await UpgradedFleet.start("abcd")
    await fleet.upgrade("2", rounds=5)
    fleet.lose_pods("c", "crash")
    fleet.lose_pods("d", "crash")
    assert await fleet.upgrade("1") == "acd"


async def test_a_correction_reaches_stores_that_have_never_served_at_once():
    fleet = await UpgradedFleet.start("")
    for name in "abc":
        fleet.add(name)
    await fleet.upgrade("typo", rounds=2)
    assert await fleet.upgrade("1") == "abc"


async def test_a_replaced_pod_of_the_old_template_proves_nothing():
    fleet = await UpgradedFleet.start("ab")
    old = copy.deepcopy(fleet.kube.pods[0])
    await fleet.upgrade("hang")
    owners = [{"kind": "ReplicaSet", "name": "a-0"}]
    old["metadata"] |= {"name": "a-0-old", "creationTimestamp": fleet.now.isoformat(), "ownerReferences": owners}
    fleet.kube.pods.append(old)
    assert (await fleet.run(3), fleet.halted()) == ("a", "ab")


async def test_a_new_store_gets_the_previous_image_of_the_only_store():
    fleet = await halt(names="a")
    fleet.add("b")
    assert (await fleet.run(2), fleet.reached("image:1")) == ("a", "b")


async def test_suspended_and_broken_stores_try_nothing_while_the_healthy_store_is_paused():
    fleet = await UpgradedFleet.start(b={"suspend": True})
    fleet.kube.resources["demo", "a"]["metadata"]["annotations"]["sharedlog.dev/plan"] = "true"
    fleet.lose_pods("c", "crash")
    assert await fleet.upgrade("2", rounds=3) == ""


async def test_a_failed_store_that_cannot_take_the_correction_blocks_nobody():
    fleet = await halt(names="ab")
    await fleet.upgrade("2", rounds=0)
    set_interference(fleet, failing("dry_run_child", KubeRefused("denied")))
    await fleet.run(names="a")
    set_interference(fleet, never)
    assert await fleet.run(names="b") == "b"


async def test_an_inconclusive_trial_does_not_count_in_the_next_upgrade():
    fleet = await UpgradedFleet.start("ab")
    fleet.fates["a"] = "no node"
    await fleet.upgrade("2", rounds=4)
    fleet.lose_pods("a", "crash")
    assert (await fleet.upgrade("3", rounds=3), fleet.halted()) == ("ab", "")


async def test_memory_grows_in_a_waiting_store():
    memory = {
        "resources": {"limits": {"memory": "256Mi"}},
        "autoscaling": build_autoscaling(mode="None", maxMemory="1Gi"),
    }
    fleet = await halt(names="ab", b=memory)
    fleet.kube.pods[-1]["status"]["podIP"] = "10.0.0.1"
    fleet.replicas.statuses["10.0.0.1"] = build_replica_status(
        store=StoreStatus(size_bytes=115 << 20, max_bytes=128 << 20)
    )
    assert await fleet.run() == "a"
    assert fleet.reached("512Mi") == "b"


async def test_a_halted_fleet_causes_no_writes():
    fleet = await halt()
    await fleet.run(2, seconds=10)
    fleet.take_writes()
    await fleet.run(2, seconds=10)
    assert fleet.take_writes() == []


@pytest.mark.parametrize("seed", range(3))
async def test_no_order_of_events_spreads_a_faulty_image_or_blocks_a_good_one(seed):
    chance = random.Random(seed)
    fleet = await UpgradedFleet.start("abcd", **{chance.choice("abcd"): FRAGILE})
    await fleet.upgrade(chance.choice(["typo", "crash", "hang"]), rounds=0)
    touched = set()
    for step in range(30):
        name = chance.choice(fleet.names)
        match chance.randrange(8):
            case 0:
                fleet.restart_operator()
            case 1:
                fleet.change(name, replicas=chance.randint(1, 3))
            case 2:
                fleet.change(name, podTemplate={"labels": {"step": str(step)}})
            case 3:
                fleet.label(name, chance.choice(["true", "false"]))
            case 4 if name not in touched and name in "ab":
                fleet.change(name, suspend=chance.random() < 0.5)
            case 5 if "e" not in fleet.names:
                fleet.add("e")
        touched |= set(await fleet.run(names=[name], seconds=chance.choice([0, 1, 40, 1000])))
        assert len(touched) <= 1, step
    assert await fleet.upgrade("2", rounds=7) == "".join(fleet.names)
    assert fleet.halted() == ""

"""The write mode of the replicas while `spec.writeMode` changes."""

import functools
import itertools
from typing import Any

import pytest

from sharedlogkv_operator.core.children.manifests import build_deployment
from sharedlogkv_operator.core.children.write_mode import Workload, choose_write_mode, parse_template_mode
from sharedlogkv_operator.core.model.resource import WriteMode
from tests.support.operator.objects import build_resource

Manifest = dict[str, Any]

LEADER, LEADERLESS, READ_ONLY = WriteMode.LEADER, WriteMode.LEADERLESS, WriteMode.READ_ONLY
MODE_CHANGES = [(LEADER, LEADERLESS), (LEADERLESS, LEADER)]


@functools.cache
def deployment(mode: WriteMode) -> Manifest:
    return build_deployment(
        build_resource(spec={"writeMode": mode.value}), topic_id="t", owner="c/demo/store", default_image="i"
    )


def replica_set(mode: WriteMode, *, wanted: int = 0, there: int = 0, is_seen: bool = True) -> Manifest:
    return {
        "metadata": {"generation": 2},
        "spec": {"replicas": wanted, "template": deployment(mode)["spec"]["template"]},
        "status": {"observedGeneration": 2 if is_seen else 1, "replicas": there},
    }


def pod(mode: WriteMode, *, phase: str = "Running", **metadata: str) -> Manifest:
    spec = deployment(mode)["spec"]["template"]["spec"]
    return {"metadata": metadata, "spec": spec, "status": {"phase": phase}}


def choose(
    wanted: WriteMode, live: Manifest | None, *, sets: tuple[Manifest, ...] = (), pods: tuple[Manifest, ...] = ()
) -> WriteMode:
    return choose_write_mode(wanted, Workload(live, sets, pods))


@pytest.mark.parametrize("mode", list(WriteMode))
def test_a_new_store_starts_in_the_mode_of_its_spec(mode: WriteMode) -> None:
    assert choose(mode, None) is mode


@pytest.mark.parametrize("mode", [LEADER, LEADERLESS])
def test_read_only_is_applied_at_once(mode: WriteMode) -> None:
    assert choose(READ_ONLY, deployment(mode), pods=(pod(mode),)) is READ_ONLY


@pytest.mark.parametrize(("former", "wanted"), MODE_CHANGES)
def test_a_change_between_writing_modes_goes_through_read_only(former: WriteMode, wanted: WriteMode) -> None:
    assert choose(wanted, deployment(former)) is READ_ONLY


@pytest.mark.parametrize(("former", "wanted"), MODE_CHANGES)
def test_a_terminating_pod_of_the_old_mode_delays_the_change(former: WriteMode, wanted: WriteMode) -> None:
    live = deployment(READ_ONLY)
    stopping = pod(former, deletionTimestamp="2026-01-01T00:00:00Z")
    assert choose(wanted, live, pods=(pod(READ_ONLY), pod(former))) is READ_ONLY
    assert choose(wanted, live, pods=(pod(READ_ONLY), stopping)) is READ_ONLY
    assert choose(wanted, live, pods=(pod(READ_ONLY), pod(former, phase="Succeeded"))) is wanted
    assert choose(wanted, live, pods=(pod(READ_ONLY),)) is wanted


@pytest.mark.parametrize(("former", "wanted"), MODE_CHANGES)
def test_a_replica_set_that_can_create_old_pods_delays_the_change(former: WriteMode, wanted: WriteMode) -> None:
    live = deployment(READ_ONLY)
    assert choose(wanted, live, sets=(replica_set(former, wanted=1),)) is READ_ONLY
    assert choose(wanted, live, sets=(replica_set(former, there=1),)) is READ_ONLY
    assert choose(wanted, live, sets=(replica_set(former, is_seen=False),)) is READ_ONLY
    assert choose(wanted, live, sets=(replica_set(former), replica_set(READ_ONLY, wanted=3, there=3))) is wanted


@pytest.mark.parametrize(("former", "wanted"), MODE_CHANGES)
def test_an_unfinished_change_can_be_reverted(former: WriteMode, wanted: WriteMode) -> None:
    live, pods = deployment(READ_ONLY), (pod(READ_ONLY), pod(former))
    assert choose(wanted, live, pods=pods) is READ_ONLY
    assert choose(former, live, pods=pods) is former


@pytest.mark.parametrize("wanted", [LEADER, LEADERLESS])
def test_a_controller_that_may_act_on_an_earlier_template_delays_the_change(wanted: WriteMode) -> None:
    live = deployment(READ_ONLY) | {"metadata": {"generation": 4}}
    assert choose(wanted, live | {"status": {"observedGeneration": 2}}) is READ_ONLY
    assert choose(wanted, live | {"status": {"observedGeneration": 4}}) is wanted


def test_two_writing_modes_never_run_together() -> None:
    """Try every order of seven steps of the Deployment controller, the kubelet and the operator."""
    for former, wanted in MODE_CHANGES:
        for steps in itertools.product("cop", repeat=7):  # c: a pod is replaced, o: an old pod ends, p: a pass
            live, pods, ending = deployment(former), [former, former], 0
            for step in steps:
                mode = parse_template_mode(live)
                assert mode is not None
                if step == "c" and any(found.value != mode for found in pods):
                    index = next(i for i, found in enumerate(pods) if found.value != mode)
                    ending += pods[index] is former  # it is being stopped, and still writes
                    pods[index] = WriteMode(mode)
                elif step == "o":
                    ending = max(0, ending - 1)
                elif step == "p":
                    there = tuple(pod(found) for found in (*pods, *[former] * ending))
                    counts = {found: pods.count(found) for found in WriteMode}
                    sets = tuple(replica_set(found, wanted=count, there=count) for found, count in counts.items())
                    live = deployment(choose(wanted, live, sets=sets, pods=there))
                writers = {found for found in (*pods, *[former] * ending) if found is not READ_ONLY}
                assert len(writers) <= 1, steps


def test_a_foreign_deployment_has_no_mode() -> None:
    bodies: list[Manifest] = [{}, {"spec": {}}, {"spec": {"template": {"spec": {"containers": []}}}}]
    for body in bodies:
        assert parse_template_mode(body) is None

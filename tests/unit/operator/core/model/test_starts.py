"""`spec.startFrom`, and the status, which shows the start of each replica with few writes."""

import pytest

from sharedlogkv_operator.core.children.manifests import build_deployment
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.core.model.replica_settings import list_unsupported_fields
from sharedlogkv_replica.replication.status import FEATURES
from tests.support.operator.objects import build_resource
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import settled

pytestmark = pytest.mark.asyncio

DONE = {"source": "peer", "donor": "store-1-b", "phase": "done", "progress": 1, "seconds": 1.87, "fallbackReason": None}
SHOWN = {"pod": "store-1-a", "source": "Peer", "donor": "store-1-b", "phase": "Done", "seconds": 1.9}
IP = "10.0.0.1"


async def report(world, **start):
    """Run a pass in which the replica reports this start."""
    start = DONE | start
    is_ready = start["phase"] == "done"
    document = {"ready": is_ready, "reason": "Serving" if is_ready else "Replaying", "message": "loading"}
    world.replicas.statuses[IP] = parse_replica_status({**document, "log": {"lagSeconds": 0}, "start": start})
    await world.reconcile()


async def with_pod(*, is_ready):
    world = await settled()
    world.add_pod("store-1-a", ip=IP, is_ready=is_ready)
    if not is_ready:
        world.deployment["status"].update(availableReplicas=2)
    return world


@pytest.mark.parametrize(
    ("mode", "start_from", "value"),
    [("Leader", None, None), ("Leader", "LOG", "log"), ("Leader", "Peer", "peer"), ("Leaderless", "Log", None)],
)
async def test_the_pods_get_a_variable_only_if_the_field_is_given_and_matters(mode, start_from, value):
    resource = build_resource(spec={"writeMode": mode, "startFrom": start_from})
    deployment = build_deployment(resource, topic_id="t", owner="o", default_image="i")
    assert read_template_variables(deployment).get("SLKV_REPLICA_START_FROM") == value


@pytest.mark.parametrize(("start_from", "ignored"), [(None, ()), ("Log", ()), ("Peer", ("spec.startFrom",))])
async def test_an_earlier_image_is_too_old_only_if_the_spec_asks_for_a_peer(start_from, ignored):
    spec = build_resource(spec={"writeMode": "Leader", "startFrom": start_from}).spec
    assert list_unsupported_fields(spec, [FEATURES, ()]) == ignored
    assert list_unsupported_fields(spec, [FEATURES]) == ()


async def test_a_finished_start_is_shown_until_its_pod_is_gone_even_if_the_replica_does_not_answer():
    world = await with_pod(is_ready=True)
    await report(world)
    assert world.status["starts"] == [SHOWN]
    del world.replicas.statuses[IP]
    await world.reconcile()
    assert world.status["starts"] == [SHOWN]
    world.kube.pods.clear()
    await world.reconcile()
    assert "starts" not in world.status


async def test_a_running_start_is_written_once_for_each_tenth_of_its_progress():
    world = await with_pod(is_ready=False)
    for percent in range(30, 60, 2):
        await report(world, phase="receiving", progress=percent / 100, seconds=percent)
    assert world.take_writes().count("write_status") == 3
    running = {"pod": "store-1-a", "source": "Peer", "donor": "store-1-b", "phase": "Receiving", "progressPercent": 50}
    assert world.status["starts"] == [running]
    assert world.condition("Ready").message.endswith("serve; Replaying: loading (receiving 50%, from store-1-b)")


async def test_the_reason_of_a_fallback_is_shown_during_the_replay_and_afterwards():
    world = await with_pod(is_ready=False)
    fallback = {"source": "log", "donor": None, "fallbackReason": "no donor answers"}
    await report(world, phase="replaying", progress=None, **fallback)
    assert world.condition("Ready").message.endswith("loading (replaying, fell back: no donor answers)")
    await report(world, **fallback)
    assert world.status["starts"][0]["fallbackReason"] == "no donor answers"


async def test_a_replica_of_an_earlier_release_has_no_item():
    world = await settled()
    world.report_owner()
    await world.reconcile()
    assert "starts" not in world.status


async def test_the_start_of_an_ended_container_is_not_shown():
    world = await with_pod(is_ready=False)
    await report(world, phase="receiving")
    world.kube.pods[0]["status"]["containerStatuses"][0]["state"] = {"waiting": {"reason": "CrashLoopBackOff"}}
    await world.reconcile()
    assert "starts" not in world.status

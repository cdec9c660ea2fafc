"""Deprecated fields of the release b693092, and the migration of its running stores."""

import copy
import itertools
import json

import pytest

from sharedlogkv_operator.core.errors import KafkaUnavailable, KubeRefused, KubeUnavailable
from sharedlogkv_operator.core.model.conditions import ConditionStatus, parse_conditions
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.reconcile.legacy import MIGRATION_ANNOTATION
from tests.support.operator.objects import build_resource_body
from tests.support.operator.world import WRITES, World, build_leader_status, failing, never, set_interference, settled

pytestmark = pytest.mark.asyncio

READS = {"defaultConsistency": "Eventual", "maxLagSeconds": 1, "shedAtLagSeconds": 30}
OLD_LABELS = {"app.kubernetes.io/component": "replica", "sharedlog.dev/cluster": "store"}
TOPIC = "accounts.sessions"


def read_lag_limits(world):
    variables = read_template_variables(world.deployment)
    return [float(variables[f"SLKV_REPLICA_{name}_SECONDS"]) for name in ("SHED_AT_LAG", "DEFAULT_MAX_LAG")]


async def test_deprecated_fields_keep_their_meaning_and_a_warning_names_each_successor():
    reads = READS | {"defaultConsistency": "Session", "maxLagMs": 200}
    world = await settled(spec={"maxLagSeconds": 0, "reads": reads, "autoscaling": {"mode": "External"}})
    assert read_lag_limits(world) == [0, 0.2]
    assert read_template_variables(world.deployment)["SLKV_REPLICA_DEFAULT_CONSISTENCY"] == "eventual"
    assert world.deployment["spec"]["replicas"] == 3
    message = world.condition("Deprecated").message
    assert [advice.rpartition(" with ")[2] for advice in message.split("; ")] == [
        "spec.reads.shedAtLagSeconds",
        "spec.reads.maxLagSeconds",
        "Eventual",
        "None",
    ]
    assert [event["type"] for event in world.kube.events.values() if event["message"] == message] == ["Warning"]


async def test_a_successor_that_was_set_wins():
    reads = READS | {"maxLagMs": 200, "maxLagSeconds": 3, "shedAtLagSeconds": 7}
    assert read_lag_limits(await settled(spec={"maxLagSeconds": 20, "reads": reads})) == [7, 3]


async def test_stored_defaults_of_deprecated_fields_cause_no_warning():
    world = await settled(spec={"maxLagSeconds": 30, "reads": READS | {"maxLagMs": 1000}})
    assert not {"Deprecated", "Open"} & parse_conditions(world.body).keys()


async def running_old_store(*, count=3, spec=None, metadata=None):
    """Return a world as the release leaves it: a bound store without the topic prefix, and its workload."""
    world = World()
    world.restart_operator(topic_prefixes=[""])
    world.create(spec={"topic": {"name": TOPIC}, **(spec or {})}, metadata=metadata)
    annotations = world.body["metadata"].pop("annotations", {})
    await world.reconcile()
    world.annotate(annotations)
    world.restart_operator(topic_prefixes=["{namespace}."])
    deployment = world.deployment
    deployment["spec"]["selector"]["matchLabels"] = dict(OLD_LABELS)
    deployment["spec"]["template"]["metadata"]["labels"] = dict(OLD_LABELS)
    world.kube.children = {("Deployment", "demo", "store"): deployment}
    owner = {"uid": deployment["metadata"]["uid"]}
    identity = {"namespace": "demo", "name": "store-old", "uid": "old", "labels": dict(OLD_LABELS)}
    world.kube.replica_sets.append(
        {
            "metadata": {**identity, "ownerReferences": [owner]},
            "spec": copy.deepcopy(deployment["spec"]) | {"replicas": count},
            "status": {"replicas": count, "readyReplicas": count},
        }
    )
    for number in range(count):
        world.add_pod(f"store-old-{number}", ip=f"10.0.0.{number}", is_ready=True)
        world.kube.pods[-1]["metadata"]["ownerReferences"][0]["uid"] = "old"
    return world


def count_pods_in_service(world):
    service = world.kube.children.get(("Service", "demo", "store"))
    selector = OLD_LABELS if service is None else service["spec"]["selector"]
    return sum(selector.items() <= pod["metadata"]["labels"].items() for pod in world.kube.pods)


def has_new_deployment(world):
    return world.deployment is not None and "sharedlog.dev/store" in world.deployment["spec"]["selector"]["matchLabels"]


async def start_migration(world):
    for _ in range(2):
        await world.reconcile()
    assert has_new_deployment(world)


async def test_old_replicas_serve_until_a_new_one_is_ready():
    world = await running_old_store()
    world.replicas.statuses["10.0.0.0"] = build_leader_status("store-old-0")
    await start_migration(world)
    await world.reconcile()
    assert count_pods_in_service(world) == 3
    assert (world.condition("Available").status, world.condition("Ready").reason) == (
        ConditionStatus.TRUE,
        "RollingOut",
    )
    (replica_set,) = world.kube.replica_sets
    assert [owner["uid"] for owner in replica_set["metadata"]["ownerReferences"]] == [world.body["metadata"]["uid"]]
    assert replica_set["spec"]["template"]["metadata"]["labels"]["sharedlog.dev/store"] == "store"

    world.serve()
    await world.reconcile()
    assert (world.kube.replica_sets, world.kube.pods) == ([], [])
    assert (world.condition("Ready").reason, world.event_reasons.count("Migrated")) == ("Serving", 1)
    world.serve()  # A new replica leads.
    await world.reconcile()
    world.take_writes()
    world.kube.fresh_reads.clear()
    await world.reconcile()
    assert (world.take_writes(), world.kube.fresh_reads) == ([], [])


def collect_garbage_late(world, *, moment):
    """Remove the Deployment at `moment`, instead of when it is deleted. Return the counter of moments.

    Each request has two moments: before and after it.
    """
    kube, moments = world.kube, itertools.count()
    delete_child, deployment = kube.delete_child, world.deployment

    async def delete_unless_deployment(kind, *names, **options):
        if kind != "Deployment":
            await delete_child(kind, *names, **options)

    def collect(_):
        if next(moments) == moment:
            kube.remove(deployment, orphan=True)

    kube.delete_child, kube.interfere = delete_unless_deployment, collect
    return moments


async def test_old_replicas_serve_whenever_the_garbage_collector_removes_their_deployment():
    """A deleted Deployment stays for a moment, and its status still counts the old pods as ready."""
    for moment in itertools.count():
        world = await running_old_store()
        world.serve()
        moments = collect_garbage_late(world, moment=moment)
        for _ in range(2):
            await world.reconcile()
            assert count_pods_in_service(world) == 3, moment
        if next(moments) <= moment:  # all moments of both passes were tried
            break
    assert moment > 0


async def test_the_store_owns_the_old_replicas_before_their_deployment_is_gone():
    world = await running_old_store()
    await world.reconcile()
    assert world.deployment is None
    (replica_set,) = world.kube.replica_sets
    assert [owner["uid"] for owner in replica_set["metadata"]["ownerReferences"]] == [world.body["metadata"]["uid"]]


async def test_the_store_stays_reachable_as_it_was_until_its_owner_changes_that():
    world = await running_old_store()
    await start_migration(world)
    service = world.kube.children["Service", "demo", "store"]["spec"]
    assert (service["ports"][0]["port"], service.get("trafficDistribution")) == (80, None)
    assert ("NetworkPolicy", "demo", "store") not in world.kube.children
    assert OLD_LABELS.items() <= world.deployment["spec"]["template"]["metadata"]["labels"].items()
    assert world.condition("Open").status is ConditionStatus.TRUE

    world.kube.change_spec("demo", "store", access={"mode": "Authenticated"})
    await world.reconcile()
    assert world.body["spec"]["access"] == {"mode": "Authenticated"}
    assert "Open" not in parse_conditions(world.body)


@pytest.mark.parametrize(
    "metadata",
    [
        {"managedFields": [{"fieldsV1": {"f:spec": {"f:access": {}}}}]},
        {"annotations": {"kubectl.kubernetes.io/last-applied-configuration": json.dumps({"spec": {"access": {}}})}},
    ],
)
async def test_a_section_that_the_owner_has_written_stays(metadata):
    world = await running_old_store(metadata=metadata)
    await start_migration(world)
    assert (world.body["spec"]["access"]["mode"], world.body["spec"]["tls"]["mode"]) == ("Authenticated", "Disabled")


async def test_an_autoscaled_store_keeps_its_count():
    world = await running_old_store(count=7, spec={"autoscaling": {"mode": "BuiltIn"}})
    await start_migration(world)
    assert world.deployment["spec"]["replicas"] == 7


async def test_the_old_deployment_stays_while_kafka_is_unavailable():
    world = await running_old_store()
    set_interference(world, failing("describe_topic", KafkaUnavailable("down")))
    await world.reconcile()
    assert world.deployment["spec"]["selector"]["matchLabels"] == OLD_LABELS
    assert world.condition("Ready").reason == "KafkaUnavailable"


async def test_the_old_deployment_stays_while_the_first_offset_is_unreadable():
    world = await running_old_store()
    world.kafka.first_offsets["id-1"] = None
    await world.reconcile()
    assert world.deployment["spec"]["selector"]["matchLabels"] == OLD_LABELS
    assert "until Kafka" in world.condition("Ready").message


def drop_annotations(world):
    world.body["metadata"]["annotations"].clear()


def drop_exemption(world):
    del world.status["topic"]["exemptFromPrefixes"]


@pytest.mark.parametrize("passes_before", [1, 2])
@pytest.mark.parametrize("drop", [drop_annotations, drop_exemption])
async def test_a_migration_continues_if_one_of_its_two_marks_is_dropped(drop, passes_before):
    world = await running_old_store(count=7, spec={"autoscaling": {"mode": "BuiltIn"}})
    world.restart_operator(topic_prefixes=[""])
    for _ in range(passes_before):
        await world.reconcile()
    drop(world)
    await world.reconcile()
    assert (count_pods_in_service(world), world.deployment["spec"]["replicas"]) == (7, 7)
    assert OLD_LABELS.items() <= world.deployment["spec"]["template"]["metadata"]["labels"].items()
    world.serve()
    await world.reconcile()
    assert (world.kube.pods, world.event_reasons.count("Migrated")) == ([], 1)


async def test_the_exemption_returns_if_the_old_operator_has_rewritten_the_status():
    world = await running_old_store()
    set_interference(world, failing("delete_child", KubeUnavailable("down")))
    await world.reconcile()
    set_interference(world, never)
    drop_exemption(world)
    await start_migration(world)
    assert world.status["topic"]["exemptFromPrefixes"] is True


async def test_the_old_deployment_stays_until_the_spec_has_the_old_behaviour():
    world = await running_old_store()
    set_interference(world, failing("merge_patch", KubeUnavailable("down")))
    await world.reconcile()
    assert "delete_child" not in world.take_writes()


async def test_the_end_is_announced_even_if_it_could_not_be_recorded_at_first():
    world = await running_old_store()
    await start_migration(world)
    world.serve()
    set_interference(world, failing("merge_patch", KubeUnavailable("down")))
    await world.reconcile()
    assert (world.kube.pods, world.event_reasons.count("Migrated")) == ([], 0)
    set_interference(world, never)
    await world.reconcile()
    assert world.event_reasons.count("Migrated") == 1


async def test_a_migrated_store_may_accept_the_loss_of_its_topic():
    world = await running_old_store(spec={"topic": {"name": TOPIC, "allowDataLoss": True}})
    await start_migration(world)
    lost = world.status["topic"]["id"]
    await world.kafka.delete_topic(TOPIC)
    await world.confirm_loss()
    world.annotate({"sharedlog.dev/accept-topic-loss": lost})
    for _ in range(2):
        await world.reconcile()
    assert world.status["topic"]["id"] != lost
    assert world.condition("TopicReady").reason == "TopicBound"


async def test_a_missing_right_is_reported():
    world = await running_old_store()
    set_interference(world, failing("delete_child", KubeRefused("cannot delete deployments")))
    await world.reconcile()
    assert "cannot delete deployments" in world.condition("Stalled").message


async def test_a_paused_store_is_not_migrated():
    world = await running_old_store(metadata={"annotations": {"sharedlog.dev/paused": "true"}})
    world.take_writes()
    await world.reconcile()
    assert set(world.take_writes()) <= {"write_status", "post_event"}
    assert world.condition("TopicReady").status is ConditionStatus.TRUE


@pytest.mark.parametrize("annotations", [{}, {MIGRATION_ANNOTATION: "Started"}])
async def test_a_forged_old_deployment_gives_a_new_store_no_topic(annotations):
    world = await running_old_store(metadata={"annotations": annotations})
    del world.body["status"]
    await world.reconcile()
    assert world.condition("Ready").reason == "TopicNotAllowed"


async def test_the_namespace_of_the_prefix_can_t_take_the_topic_of_a_migrated_store():
    world = await running_old_store()
    await start_migration(world)
    rival = build_resource_body(metadata={"namespace": "accounts", "name": "sessions", "uid": "rival"})
    world.kube.put(rival)
    await world.reconciler.reconcile("accounts", "sessions")
    assert parse_conditions(world.kube.resources["accounts", "sessions"])["Ready"].reason == "TopicClaimed"


async def test_a_failure_at_any_write_stops_no_old_replica_early_and_the_migration_ends():
    for failing_moment in itertools.count():
        world, moments = await running_old_store(), itertools.count()

        def interfere(moment, moments=moments, failing_moment=failing_moment):
            if moment.split()[1] in WRITES and next(moments) == failing_moment:
                raise KubeUnavailable(moment)

        async def run_passes(world=world):
            for _ in range(4):
                try:
                    await world.reconcile()
                except KubeUnavailable:
                    world.restart_operator()
                assert "status" in (world.deployment or {}) or count_pods_in_service(world) == 3

        world.kube.interfere = interfere
        await run_passes()
        assert has_new_deployment(world)
        world.serve()
        await run_passes()
        world.kube.interfere = never
        await world.reconcile()
        assert (world.kube.pods, world.condition("Ready").reason) == ([], "Serving")
        assert world.body["metadata"]["annotations"][MIGRATION_ANNOTATION] == "Finished"
        if next(moments) <= failing_moment:
            break
    assert failing_moment > 30

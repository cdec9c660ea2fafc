"""Single reconcile passes against a real API server and a real Kafka."""

from typing import Any

import pytest

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.core.children.write_mode import parse_template_mode
from sharedlogkv_operator.core.topic.topic import CreateTopic
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KINDS, until
from tests.support.cluster.live_store import (
    CHILDREN,
    Store,
    add_topic,
    applied_mark,
    await_settings,
    change_settings,
    is_absent,
)

pytestmark = pytest.mark.asyncio

Manifest = dict[str, Any]

NOWHERE = "127.0.0.1:1"
"""A port that no broker listens on."""


async def test_a_new_store_gets_its_topic_and_its_children(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(topic={"config": {"segment.ms": "60000"}})
    await store.reconcile()
    found = await admin.describe_topic(store.topic)
    assert found is not None
    assert (found.partitions, found.replication_factor) == (1, 1)
    expected = {
        "cleanup.policy": "compact",
        "min.insync.replicas": "1",
        "message.timestamp.type": "LogAppendTime",
        "unclean.leader.election.enable": "false",
        "delete.retention.ms": "604800000",
        "min.compaction.lag.ms": "600000",
        "max.message.bytes": "2097152",
        "segment.ms": "60000",
    }
    assert found.config.items() >= expected.items()
    body = await store.read()
    assert body["status"]["topic"].pop("clusterId")
    assert body["status"]["topic"] == {"name": store.topic, "id": found.id, "origin": "Created", "firstOffset": 0}
    assert await store.children() == set(CHILDREN)
    assert await store.condition("TopicReady") == ("True", "TopicBound")
    assert await store.condition("Ready") == ("False", "ReplicasNotReady")
    assert {item["observedGeneration"] for item in body["status"]["conditions"]} == {1}
    assert "finalizers" not in body["metadata"]
    assert list(body["metadata"]["annotations"]) == ["sharedlog.dev/saved-spec"]
    assert "TopicCreated" in await store.events()


async def test_the_children_are_accepted_and_the_pods_meet_restricted_pod_security(store: Store) -> None:
    await store.create(podTemplate={"labels": {"team": "a"}, "tolerations": [{"operator": "Exists"}]})
    await store.reconcile()
    deployment = await store.read("Deployment")
    assert deployment["spec"]["template"]["metadata"]["labels"]["team"] == "a"
    # The namespace enforces restricted pod security, so a pod exists only if it complies.
    pods = await until(lambda: store.api.list("Pod", store.namespace), what="pods of the Deployment")
    assert pods[0]["metadata"]["labels"]["sharedlog.dev/store"] == "store"


async def test_a_pass_over_an_up_to_date_store_writes_nothing(store: Store) -> None:
    await store.create(resources={"requests": {"cpu": "0.1", "memory": "1024Mi"}})

    async def is_stable() -> bool:
        before = (await store.read())["metadata"]["resourceVersion"]
        await store.reconcile()
        return bool((await store.read())["metadata"]["resourceVersion"] == before)

    await store.reconcile()
    await until(is_stable, what="a status that stands still", every_seconds=0.5, timeout_seconds=60)
    marks = {kind: await applied_mark(store, kind) for kind in CHILDREN}
    events = len(await store.events())
    for _ in range(3):
        await store.reconcile()
    assert {kind: await applied_mark(store, kind) for kind in CHILDREN} == marks
    assert len(await store.events()) == events


async def test_owned_fields_are_restored_and_foreign_fields_are_kept(store: Store) -> None:
    await store.create(replicas=2)
    await store.reconcile()
    change = {
        "metadata": {"labels": {"theirs": "x", "app.kubernetes.io/name": "stolen"}},
        "spec": {"replicas": 7, "progressDeadlineSeconds": 77},
    }
    await store.api.patch("Deployment", store.namespace, "store", change)
    await store.reconcile()
    deployment = await store.read("Deployment")
    assert deployment["spec"]["replicas"] == 2
    assert deployment["metadata"]["labels"]["app.kubernetes.io/name"] == "sharedlogkv"
    assert deployment["metadata"]["labels"]["theirs"] == "x"
    assert deployment["spec"]["progressDeadlineSeconds"] == 77


async def test_an_injected_container_stays_and_causes_no_write(store: Store) -> None:
    await store.create(podTemplate={})
    await store.reconcile()
    sidecar = {"name": "sidecar", "image": "proxy:1"}
    path = f"{KINDS['Deployment'].format(namespace=store.namespace)}/store"
    change = {"spec": {"template": {"spec": {"containers": [sidecar], "nodeSelector": {"disk": "none"}}}}}
    strategic = "application/strategic-merge-patch+json"
    await store.api.call("PATCH", path, body=change, content_type=strategic, fieldManager="injector")
    await store.reconcile()
    first, mark = await store.read("Deployment"), await applied_mark(store, "Deployment")
    for _ in range(3):
        await store.reconcile()
    last = await store.read("Deployment")
    assert {container["name"] for container in last["spec"]["template"]["spec"]["containers"]} == {"replica", "sidecar"}
    assert last["spec"]["template"]["spec"]["nodeSelector"] == {"disk": "none"}
    assert last["metadata"]["generation"] == first["metadata"]["generation"]
    assert await applied_mark(store, "Deployment") == mark


async def test_a_field_removed_from_the_spec_is_removed_from_the_deployment(store: Store) -> None:
    await store.create(podTemplate={"labels": {"team": "a"}, "priorityClassName": "system-node-critical"})
    await store.reconcile()
    await store.change(podTemplate=None)
    await store.reconcile()
    template = (await store.read("Deployment"))["spec"]["template"]
    assert "team" not in template["metadata"]["labels"]
    assert "priorityClassName" not in template["spec"]


async def test_the_disruption_budget_exists_only_with_two_or_more_replicas(store: Store) -> None:
    await store.create(replicas=1)
    await store.reconcile()
    assert await store.children() == set(CHILDREN) - {"PodDisruptionBudget"}
    await store.change(replicas=2)
    await store.reconcile()
    assert await store.children() == set(CHILDREN)
    await store.change(replicas=1)
    await store.reconcile()
    assert await store.children() == set(CHILDREN) - {"PodDisruptionBudget"}


async def test_a_write_mode_is_changed_by_way_of_read_only(store: Store) -> None:
    """No kubelet runs the pods, so an old pod stays until the test deletes it."""

    async def mode() -> str | None:
        return parse_template_mode(await store.read("Deployment"))

    async def pods() -> list[Manifest]:
        return await store.api.list("Pod", store.namespace)

    await store.create(writeMode="Leaderless", replicas=1)
    await store.reconcile()
    (pod,) = await until(pods, what="a pod of the former mode")
    await store.change(writeMode="Leader")
    await store.reconcile()
    assert await mode() == "ReadOnly"
    assert await store.condition("Reconciling") == ("True", "WriteModeChanging")
    assert await store.condition("LeaderElected") == ("False", "WriteModeChanging")

    # The rollout waits for pods that never start here, so the test removes the old ReplicaSet.
    path = f"/apis/apps/v1/namespaces/{store.namespace}/replicasets"
    sets = (await store.api.call("GET", path))["items"]
    (former,) = [found for found in sets if parse_template_mode(found) == "Leaderless"]
    await store.api.delete("Pod", store.namespace, pod["metadata"]["name"], gracePeriodSeconds=0)
    await store.reconcile()
    assert await mode() == "ReadOnly", "the ReplicaSet of the former mode makes another pod"
    await store.api.call("DELETE", f"{path}/{former['metadata']['name']}", body={"propagationPolicy": "Foreground"})

    async def is_through() -> bool:
        await store.reconcile()
        return await mode() == "Leader"

    await until(is_through, what="the new mode", timeout_seconds=60)
    assert not [pod for pod in await pods() if "Leaderless" in str(pod["spec"])]


async def test_a_topic_made_before_a_crash_is_found_again(store: Store, admin: ConfluentAdmin) -> None:
    id_ = await add_topic(admin, store.topic)
    await store.create()
    await store.reconcile()
    assert await store.bound_id() == id_
    assert "TopicAdopted" in await store.events()


async def test_an_incompatible_topic_is_refused_with_each_difference(store: Store, admin: ConfluentAdmin) -> None:
    await add_topic(admin, store.topic, cleanup_policy="delete", message_timestamp_type="CreateTime")
    await store.create()
    await store.reconcile()
    assert await store.condition("TopicReady") == ("False", "TopicIncompatible")
    assert await store.condition("Stalled") == ("True", "TopicIncompatible")
    message = await store.message()
    assert "cleanup.policy: is delete, must be compact" in message
    assert "message.timestamp.type: is CreateTime, must be LogAppendTime" in message
    assert await store.children() == set()
    # Apply the fix that the message suggests.
    await change_settings(admin, store.topic, {"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"})
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")


async def test_read_only_waits_for_the_topic_and_does_not_change_it(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(writeMode="ReadOnly")
    await store.reconcile()
    assert await store.condition("TopicReady") == ("False", "TopicAbsent")
    await admin.create_topic(CreateTopic(store.topic, 1, {"cleanup.policy": "compact"}))
    before = await admin.describe_topic(store.topic)
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")
    assert await admin.describe_topic(store.topic) == before


async def test_drifted_settings_are_restored(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(topic={"config": {"segment.ms": "60000"}})
    await store.reconcile()
    drifted = {"segment.ms": "1000", "cleanup.policy": "delete", "segment.bytes": "1048576"}
    await change_settings(admin, store.topic, drifted)
    await store.reconcile()
    expected = {"segment.ms": "60000", "cleanup.policy": "compact", "segment.bytes": "1048576"}
    await await_settings(admin, store.topic, expected)
    assert "TopicReconfigured" in await store.events()


async def test_an_unreachable_kafka_is_reported_and_no_child_is_created(store: Store) -> None:
    await store.create(servers=NOWHERE)
    result = await store.reconcile()
    assert result.backs_off
    assert await store.condition("TopicReady") == ("Unknown", "KafkaUnavailable")
    assert await store.condition("Ready") == ("Unknown", "KafkaUnavailable")
    assert f"no answer from {NOWHERE}" in await store.message()
    assert "Connection refused" in await store.message()
    assert await store.children() == set()
    await store.change(kafka={"bootstrapServers": store.servers})
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")


async def test_a_bound_store_keeps_and_scales_its_replicas_while_kafka_is_unreachable(store: Store) -> None:
    await store.create(replicas=2)
    await store.reconcile()
    id_ = await store.bound_id()
    await store.change(kafka={"bootstrapServers": NOWHERE}, replicas=3)
    await store.reconcile()
    assert await store.condition("TopicReady") == ("Unknown", "KafkaUnavailable")
    assert await store.bound_id() == id_
    assert (await store.read("Deployment"))["spec"]["replicas"] == 3


async def test_an_unknown_topic_setting_is_reported_with_the_error_of_kafka(store: Store) -> None:
    await store.create(topic={"config": {"no.such.setting": "1"}})
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "KafkaRefused")
    assert "Unknown topic config name: no.such.setting" in await store.message()


async def test_a_replication_factor_above_the_broker_count_is_reported(store: Store) -> None:
    await store.create(topic={"replicationFactor": 32})
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "NotEnoughBrokers")
    assert "topic.replicationFactor is 32" in await store.message()


async def test_a_foreign_service_is_not_taken_over(store: Store) -> None:
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"namespace": store.namespace, "name": "store"},
        "spec": {"ports": [{"port": 1234}]},
    }
    before = await store.api.create("Service", service)
    await store.create()
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "ChildConflict")
    assert "Service store exists" in await store.message()
    assert await store.children() == {"Service"}
    assert (await store.read("Service"))["metadata"]["resourceVersion"] == before["metadata"]["resourceVersion"]
    await store.api.delete("Service", store.namespace, "store")
    await store.reconcile()
    assert await store.children() == set(CHILDREN)


async def test_a_deployment_that_the_api_server_refuses_is_reported(store: Store) -> None:
    contradiction = {"requests": {"cpu": "1"}, "limits": {"no such resource": "1"}}
    await store.create(resources=contradiction)
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "ChildRefused")
    assert "no such resource" in await store.message()


async def test_deletion_keeps_the_topic_and_a_new_store_adopts_it(store: Store, admin: ConfluentAdmin) -> None:
    await store.create()
    await store.reconcile()
    id_ = await store.bound_id()
    await store.api.delete("SharedLogKV", store.namespace, "store")
    assert not await store.exists()
    result = await store.reconcile()
    assert result.conditions is None
    await store.create()
    await store.reconcile()
    assert await store.bound_id() == id_


async def test_reclaim_policy_delete_deletes_the_topic(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    await store.reconcile()
    assert (await store.read())["metadata"]["finalizers"] == ["sharedlog.dev/topic"]
    await store.api.delete("SharedLogKV", store.namespace, "store")
    assert await store.exists()
    await store.reconcile()
    assert not await store.exists()
    await until(lambda: is_absent(admin, store.topic), what="the topic's end")
    assert "TopicDeleted" in await store.events()


async def test_changing_to_retain_removes_the_finalizer_and_keeps_the_topic(
    store: Store, admin: ConfluentAdmin
) -> None:
    await store.create(topic={"reclaimPolicy": "Delete", "allowDataLoss": True})
    await store.reconcile()
    await store.change(topic={"reclaimPolicy": "Retain"})
    await store.reconcile()
    assert "finalizers" not in (await store.read())["metadata"]
    await store.api.delete("SharedLogKV", store.namespace, "store")
    assert not await store.exists()
    assert not await is_absent(admin, store.topic)


async def test_scaling_by_the_scale_subresource_reaches_the_deployment(store: Store, cluster: Cluster) -> None:
    await store.create(replicas=2)
    await store.reconcile()
    cluster.kubectl("scale", "slkv/store", "--replicas=4", namespace=store.namespace)
    await store.reconcile()
    assert (await store.read("Deployment"))["spec"]["replicas"] == 4
    scale = await store.api.call("GET", f"{scale_path(store)}/scale")
    assert scale["status"]["selector"] == "app.kubernetes.io/component=replica,sharedlog.dev/store=store"


def scale_path(store: Store) -> str:
    return f"/apis/sharedlog.dev/v1alpha1/namespaces/{store.namespace}/sharedlogkvs/store"

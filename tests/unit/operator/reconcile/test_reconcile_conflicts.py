"""Stores that name the same topic, in one Kubernetes cluster and in two."""

import pytest
from msgspec import structs

from sharedlogkv_operator.core.model.conditions import ConditionStatus
from tests.support.operator.statuses import follows
from tests.support.operator.world import World, settled

pytestmark = pytest.mark.asyncio

DELETE = {"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}}
SHARED = {"other": ["demo."]}


async def two_clusters(**spec: object) -> tuple[World, World]:
    """Return two clusters with the same manifest and one Kafka. The first cluster owns the topic."""
    first, second = await settled(spec=spec), World()
    first.report_owner()
    second.kafka.topics = first.kafka.topics
    second.create(spec=spec)
    await second.reconcile()
    second.serve()
    second.report_owner("first/demo/store")
    return first, second


async def test_a_store_in_a_second_cluster_is_not_ready_and_shows_no_foreign_leader() -> None:
    _, second = await two_clusters(writeMode="Leader")
    ((address, status),) = second.replicas.statuses.items()
    second.replicas.statuses[address] = structs.replace(status, leader=follows("pod-of-first"))
    await second.reconcile()
    ready = second.condition("Ready")
    assert (ready.status, ready.reason) == (ConditionStatus.FALSE, "TopicOwnedElsewhere")
    assert second.condition("LeaderElected").status is not ConditionStatus.TRUE
    assert "leader" not in second.status
    assert [event["count"] for event in second.kube.events.values() if event["reason"] == ready.reason] == [1]


async def test_a_store_in_a_second_cluster_neither_changes_nor_deletes_the_topic() -> None:
    first, second = await two_clusters(**DELETE)
    before = dict(first.kafka.topics)
    second.kube.change_spec("demo", "store", topic={**second.body["spec"]["topic"], "config": {"segment.ms": "1"}})
    await second.reconcile()
    second.kube.delete("demo", "store")
    await second.reconcile()
    assert second.is_gone()
    assert first.kafka.topics == before


async def test_deleting_the_first_store_keeps_a_topic_that_the_second_cluster_took_over() -> None:
    first, second = await two_clusters(**DELETE)
    first.report_owner("second/demo/store")
    second.report_owner()
    first.kube.delete("demo", "store")
    await first.reconcile()
    await second.reconcile()
    assert first.is_gone()
    assert second.condition("Ready").status is ConditionStatus.TRUE


@pytest.mark.parametrize("write_mode", ["Leader", "ReadOnly"])
async def test_another_namespace_cannot_write_change_or_delete_a_bound_topic(write_mode: str) -> None:
    world = await settled()
    world.restart_operator(extra_topic_prefixes=SHARED)
    before = dict(world.kafka.topics)
    topic = {**DELETE["topic"], "name": "demo.store", "adoptionPolicy": "Always", "config": {"segment.ms": "1"}}
    world.create(metadata={"namespace": "other", "uid": "0"}, spec={"topic": topic, "writeMode": write_mode})
    await world.reconciler.reconcile("other", "store")
    assert (("Deployment", "other", "store") in world.kube.children) == (write_mode == "ReadOnly")
    world.kube.delete("other", "store")
    await world.reconciler.reconcile("other", "store")
    assert world.kafka.topics == before


async def test_a_store_does_not_use_its_default_topic_if_another_namespace_took_it_first() -> None:
    world = World()
    world.restart_operator(extra_topic_prefixes=SHARED)
    world.create(metadata={"namespace": "other", "uid": "other"}, spec={"topic": {"name": "demo.store"}})
    await world.reconciler.reconcile("other", "store")
    world.create()
    await world.reconcile()
    assert "belongs to SharedLogKV other/store" in world.condition("Stalled").message
    assert world.deployment is None


async def test_creating_a_topic_reads_the_store_fresh_and_lists_only_the_cache() -> None:
    world = await settled()
    assert "get_resource" in world.kube.fresh_reads
    assert "list_resources" not in world.kube.fresh_reads


async def test_adopting_and_deleting_a_topic_bypass_the_cache() -> None:
    first, second = await two_clusters(**DELETE)
    assert {"get_resource", "list_resources", "list_pods"} <= set(second.kube.fresh_reads)
    first.kube.fresh_reads.clear()
    first.kube.delete("demo", "store")
    await first.reconcile()
    assert first.kafka.topics == {}
    assert {"get_resource", "list_resources"} <= set(first.kube.fresh_reads)

"""No data is lost unless a user allows it, on a real API server and a real Kafka."""

import uuid
from collections.abc import AsyncIterator
from typing import Any

import pytest
import pytest_asyncio

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, until
from tests.support.cluster.live_store import Store, add_topic, applied_mark, await_settings, change_settings, is_absent

pytestmark = pytest.mark.asyncio

Manifest = dict[str, Any]

ACCEPT = "sharedlog.dev/accept-topic-loss"
DELETE = {"reclaimPolicy": "Delete", "allowDataLoss": True}


@pytest_asyncio.fixture
async def elsewhere(cluster: Cluster) -> AsyncIterator[str]:
    """A second namespace."""
    name = f"slkv-integration-{uuid.uuid4().hex[:8]}"
    cluster.kubectl("create", "namespace", name)
    yield name
    cluster.kubectl("delete", "namespace", name, "--wait=false")


async def delete_topic(admin: ConfluentAdmin, topic: str) -> None:
    await admin.delete_topic(topic)
    await until(lambda: is_absent(admin, topic), what="the topic's end")


async def reconcile_until_lost(store: Store) -> None:
    async def is_lost() -> bool:
        await store.reconcile()
        return await store.condition("Stalled") == ("True", "TopicLost")

    await until(is_lost, what="the reason TopicLost", timeout_seconds=60, every_seconds=0.5)


async def reconcile_until_bound(store: Store) -> None:
    async def is_bound() -> bool:
        await store.reconcile()
        return await store.condition("TopicReady") == ("True", "TopicBound") and bool(await store.children())

    await until(is_bound, what="a store bound", timeout_seconds=60)


async def test_a_lost_topic_stalls_the_store_and_leaves_its_replicas(store: Store, admin: ConfluentAdmin) -> None:
    await store.create()
    await store.reconcile()
    deployment = await applied_mark(store, "Deployment")
    id_ = await store.bound_id()
    await delete_topic(admin, store.topic)
    await reconcile_until_lost(store)
    assert f"annotate this SharedLogKV with {ACCEPT}={id_}" in await store.message()
    assert await is_absent(admin, store.topic)
    assert await store.bound_id() == id_
    assert await applied_mark(store, "Deployment") == deployment


async def test_a_lost_topic_is_recreated_only_after_a_user_accepts_the_loss_of_its_id(
    store: Store, admin: ConfluentAdmin
) -> None:
    await store.create(topic={"allowDataLoss": True})
    await store.reconcile()
    former = await store.bound_id()
    await delete_topic(admin, store.topic)
    await store.annotate({ACCEPT: "AnotherTopicsIdAAAAAAA"})
    await reconcile_until_lost(store)
    await store.annotate({ACCEPT: former})
    await store.reconcile()
    latter = await store.bound_id()
    assert latter != former
    assert latter in str((await store.read("Deployment"))["spec"])
    assert await store.condition("TopicReady") == ("True", "TopicBound")
    assert await store.annotations() == {}
    assert {"TopicLossAccepted", "TopicCreated"} <= set(await store.events())


async def test_a_replaced_topic_stalls_the_store_until_a_user_accepts_the_loss(
    store: Store, admin: ConfluentAdmin
) -> None:
    await store.create(topic={"allowDataLoss": True})
    await store.reconcile()
    former = await store.bound_id()
    await delete_topic(admin, store.topic)
    latter = await add_topic(admin, store.topic)
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "TopicReplaced")
    assert former in await store.message()
    assert latter in await store.message()
    await store.annotate({ACCEPT: former})
    await store.reconcile()
    assert await store.bound_id() == latter
    assert (await store.read())["status"]["topic"]["origin"] == "Adopted"


async def test_accepting_the_loss_of_an_intact_topic_has_no_effect_now_or_later(
    store: Store, admin: ConfluentAdmin
) -> None:
    await store.create(topic={"allowDataLoss": True})
    await store.reconcile()
    id_ = await store.bound_id()
    await store.annotate({ACCEPT: id_})
    await store.reconcile()
    assert await store.bound_id() == id_
    assert await store.annotations() == {}
    await delete_topic(admin, store.topic)
    await reconcile_until_lost(store)


async def test_adoption_policy_never_leaves_an_existing_topic_alone(store: Store, admin: ConfluentAdmin) -> None:
    await add_topic(admin, store.topic, segment_ms="12345")
    before = await admin.describe_topic(store.topic)
    await store.create(topic={"adoptionPolicy": "Never"})
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "TopicNotAdopted")
    assert await admin.describe_topic(store.topic) == before
    assert await store.children() == set()
    await store.change(topic={"adoptionPolicy": "IfCompatible"})
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")


async def test_adoption_policy_never_creates_a_missing_topic(store: Store) -> None:
    await store.create(topic={"adoptionPolicy": "Never"})
    await store.reconcile()
    assert (await store.read())["status"]["topic"]["origin"] == "Created"


async def test_always_corrects_the_topic_and_compacts_it_only_with_allow_data_loss(
    store: Store, admin: ConfluentAdmin
) -> None:
    await add_topic(admin, store.topic, cleanup_policy="delete", message_timestamp_type="CreateTime")
    before = await admin.describe_topic(store.topic)
    await store.create(topic={"adoptionPolicy": "Always"})
    await store.reconcile()
    assert await store.condition("Stalled") == ("True", "DataLossNotAllowed")
    assert await admin.describe_topic(store.topic) == before
    assert await store.children() == set()
    await store.change(topic={"adoptionPolicy": "Always", "allowDataLoss": True})
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")
    await await_settings(admin, store.topic, {"cleanup.policy": "compact", "message.timestamp.type": "LogAppendTime"})
    assert {"TopicAdopted", "TopicReconfigured"} <= set(await store.events())


async def test_drift_policy_warn_reports_drift_without_correcting_it(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(topic={"driftPolicy": "Warn", "config": {"segment.ms": "60000"}})
    await store.reconcile()
    await change_settings(admin, store.topic, {"segment.ms": "1000"})
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicDrifted")
    found = await admin.describe_topic(store.topic)
    assert found is not None
    assert found.config["segment.ms"] == "1000"
    # Apply the fix that the message suggests.
    await change_settings(admin, store.topic, {"segment.ms": "60000"})
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")


async def test_a_second_store_on_a_topic_stalls_and_its_deletion_keeps_the_topic(
    store: Store, admin: ConfluentAdmin, elsewhere: str
) -> None:
    await store.create()
    await store.reconcile()
    newer = store.beside("store", namespace=elsewhere)
    await newer.create(topic=DELETE)
    await newer.reconcile()
    assert await newer.condition("Stalled") == ("True", "TopicClaimed")
    assert f"{store.namespace}/store" in await newer.message()
    assert await newer.children() == set()
    await newer.delete()
    await newer.reconcile()
    assert not await newer.exists()
    await store.reconcile()
    assert await store.condition("TopicReady") == ("True", "TopicBound")


async def test_a_second_store_binds_the_topic_after_the_first_is_deleted(
    store: Store, admin: ConfluentAdmin, elsewhere: str
) -> None:
    await store.create()
    await store.reconcile()
    id_ = await store.bound_id()
    successor = store.beside("successor", namespace=elsewhere)
    await successor.create()
    await successor.reconcile()
    assert await successor.condition("Stalled") == ("True", "TopicClaimed")
    await store.delete()
    await reconcile_until_bound(successor)
    assert await successor.bound_id() == id_
    assert await successor.condition("Stalled") == ("False", "NotStalled")


async def test_a_topic_that_another_store_reads_is_not_deleted(
    store: Store, admin: ConfluentAdmin, elsewhere: str
) -> None:
    await store.create(topic=DELETE)
    await store.reconcile()
    reader = store.beside("reader", namespace=elsewhere)
    await reader.create(writeMode="ReadOnly")
    await reader.reconcile()
    assert await reader.condition("TopicReady") == ("True", "TopicBound")
    await store.delete()
    await store.reconcile()
    assert not await store.exists()
    assert not await is_absent(admin, store.topic)


async def test_a_replaced_topic_is_not_deleted_with_the_store(store: Store, admin: ConfluentAdmin) -> None:
    await store.create(topic=DELETE)
    await store.reconcile()
    await delete_topic(admin, store.topic)
    other = await add_topic(admin, store.topic)
    await store.delete()
    await store.reconcile()
    assert not await store.exists()
    found = await admin.describe_topic(store.topic)
    assert found is not None
    assert found.id == other
    assert "TopicKept" in await store.events()


async def test_a_store_that_retains_its_topic_can_be_deleted_without_the_operator(
    store: Store, cluster: Cluster, api: KubeApi, elsewhere: str
) -> None:
    kept = store.beside("kept", namespace=elsewhere)
    await kept.create()
    await kept.reconcile()
    assert "finalizers" not in (await kept.read())["metadata"]
    cluster.kubectl("delete", "slkv", "--all", "--wait=true", "--timeout=20s", namespace=elsewhere)
    assert not await kept.exists()

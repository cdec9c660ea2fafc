"""Real replicas skip revisions after each loss that only the operator knows of."""

import asyncio
from dataclasses import dataclass
from pathlib import Path

import pytest

from sharedlogkv_operator.core import constants
from sharedlogkv_replica.core.records import Position
from tests.support.cluster.breakage import breaking
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.cluster.live_store import NO_NODE
from tests.support.cluster.local_pods import local_pods
from tests.support.log.kafka import KafkaCluster
from tests.support.operator.process import running
from tests.system.operator.local_stores import START_SECONDS, LocalStores
from tools.environment import Environment

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]


@dataclass(frozen=True, slots=True)
class Store(LocalStores):
    """The store `store`, with one replica."""

    cluster: Cluster
    topic: str

    async def create(self, **spec: object) -> None:
        topic = {"name": self.topic, "replicationFactor": 1, "minInSyncReplicas": 1, "allowDataLoss": True}
        fields = {"servers": self.environment.kafka, "topic": topic, "replicas": 1, "podTemplate": NO_NODE, **spec}
        await self.api.create("SharedLogKV", build_store(self.namespace, "store", **fields))
        await self.await_condition("store", "Ready", "Serving")

    async def kubectl(self, *words: str) -> None:
        await asyncio.to_thread(self.cluster.kubectl, "--namespace", self.namespace, *words)

    async def write(self, count: int = 1) -> int:
        """Write a key several times, and return its last version."""
        with await self.connect("store") as client:
            replies = [await asyncio.to_thread(client.put, b"key", b"%d" % number) for number in range(count)]
        assert {reply.status for reply in replies} == {204}
        return int(replies[-1].headers["etag"].strip('"'))

    async def await_progress(self, revision: int) -> None:
        async def is_recorded() -> bool:
            return (await self.get("store"))["status"].get("progress", {}).get("revision", 0) >= revision

        await until(is_recorded, what=f"revision {revision} in the status", timeout_seconds=START_SECONDS)

    async def await_skip(self) -> None:
        """Wait until the only replica has skipped revisions, and the operator has seen it."""

        async def has_skipped() -> bool:
            body = await self.get("store")
            status, topic_ready = body["status"], condition(body, "TopicReady")
            is_reported = topic_ready["reason"] == "WritesLost" and "has skipped to" in topic_ready["message"]
            return is_reported and status["replicas"] == 1 and condition(body, "Ready")["reason"] == "Serving"

        await until(has_skipped, what="the skip", timeout_seconds=START_SECONDS)
        assert "pendingSkip" not in (await self.get("store"))["status"]["topic"]


@pytest.fixture
def store(
    environment: Environment, api: KubeApi, namespace: str, tmp_path: Path, cluster: Cluster, topic: str
) -> Store:
    return Store(environment, api, namespace, tmp_path, cluster, topic)


@pytest.mark.parametrize("mode", ["Leader", pytest.param("Leaderless", marks=pytest.mark.slow)])
async def test_the_revisions_of_a_new_topic_continue_above_the_lost_ones(
    store: Store, kafka_cluster: KafkaCluster, mode: str
) -> None:
    async with store.run():
        await store.create(writeMode=mode)
        lost_version, topic_id = await store.write(20), (await store.get("store"))["status"]["topic"]["id"]
        await asyncio.to_thread(kafka_cluster.delete_topic, store.topic)
        await store.kubectl("annotate", "slkv", "store", f"{constants.ACCEPT_LOSS_ANNOTATION}={topic_id}")
        await store.await_skip()
        assert await store.write() > lost_version


@pytest.mark.slow
async def test_an_accepted_loss_of_the_beginning_ends_the_history(store: Store, kafka_cluster: KafkaCluster) -> None:
    async with store.run():
        await store.create(writeMode="Leader")
        with await store.connect("store") as client:
            assert client.put(b"vanishes", b"").status == 204
        first_offset = await asyncio.to_thread(kafka_cluster.stable_end, store.topic)
        version = await store.write()
        await asyncio.to_thread(kafka_cluster.configure_topic, store.topic, {"cleanup.policy": "compact,delete"})
        await asyncio.to_thread(kafka_cluster.delete_records, store.topic, Position(first_offset))
        await store.await_condition("store", "Ready", "BeginningLost")
        loss = f"{(await store.get('store'))['status']['topic']['id']}@{first_offset}"
        await store.kubectl("annotate", "slkv", "store", f"{constants.ACCEPT_LOSS_ANNOTATION}={loss}")
        await store.await_skip()
        with await store.connect("store") as client:
            assert client.get(b"vanishes").status == 404
            assert client.request("GET", f"/v1/watch?key=vanishes&from={version}").status == 410


@pytest.mark.slow
@pytest.mark.faults
@pytest.mark.parametrize("mode", ["Leader", "Leaderless"])
async def test_revisions_skip_ahead_after_operator_replica_and_broker_have_died_with_the_end_of_the_log(
    store: Store, kafka_cluster: KafkaCluster, mode: str
) -> None:
    async with store.run():
        await store.create(writeMode=mode)
        await store.write()
        flushed_end = await asyncio.to_thread(kafka_cluster.stable_end, store.topic)
        lost_version = await store.write(20)
        await store.await_progress(lost_version)
    broker = await asyncio.to_thread(kafka_cluster.leader, store.topic)
    with breaking(store.environment) as fault:
        await asyncio.to_thread(fault, "broker-kill", str(broker))
        await asyncio.to_thread(fault, "log-cut", f"kafka{broker}", store.topic, str(flushed_end))
    await store.kubectl("delete", "pods", "--all")

    async def serves() -> bool:
        pods = await store.api.list("Pod", store.namespace)
        return [condition(pod, "Ready").get("status") for pod in pods] == ["True"]

    async with local_pods(store.api, store.namespace, store.folder):
        await until(serves, what="a new replica", timeout_seconds=START_SECONDS)
        # With a leader, the loss shows even if the log grows beyond its former end before the operator is back.
        assert await store.write(40 if mode == "Leader" else 1) < 1000
        async with running(store.environment.kubeconfig, namespaces=store.namespace, resync_seconds=1):
            await store.await_skip()
            assert await store.write() > lost_version + 100_000

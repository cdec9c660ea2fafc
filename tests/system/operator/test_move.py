"""The commands of docs/moving.md move, restore and clone a store, with all keys and their versions."""

import asyncio
import os
import re
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from sharedlogkv.api import names
from sharedlogkv_replica.core.records import Entry
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, connect, until
from tests.support.cluster.live_store import NO_NODE
from tests.support.log import kafka_broker
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import ReplicaClient
from tests.system.operator.local_stores import START_SECONDS, LocalStores
from tests.system.operator.second_cluster import second_cluster
from tools.commands import run
from tools.environment import Environment
from tools.project import REPOSITORY

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]

Items = list[dict[str, Any]]

PAGE = REPOSITORY / "docs/moving.md"
KEYS = 200
SKIPPED_REVISIONS = 1_000_000_000


@pytest.fixture(scope="module")
def new_kafka() -> Iterator[KafkaCluster]:
    """A second Kafka, which the tests of this module share."""
    with kafka_broker.broker() as address:
        yield KafkaCluster(address)


def read_commands(heading: str) -> list[str]:
    """Return the kubectl commands in the text of a section of docs/moving.md."""
    (section,) = re.findall(rf"^### {heading}\n(.*?)^##", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    return re.findall(r"`(kubectl [^`]+)`", section)


def compact(entries: list[Entry]) -> list[Entry]:
    """Return the newest entry of each key, in order. So the copy has lower offsets than the original."""
    newest: dict[bytes | None, Entry] = {}
    for entry in entries:
        newest.pop(entry.key, None)
        newest[entry.key] = entry
    return list(newest.values())


async def write_copy(kafka: KafkaCluster, topic: str, entries: list[Entry]) -> None:
    """Create a compacted topic with these entries. Its other settings are Kafka's defaults."""
    await asyncio.to_thread(kafka.create_topic, topic, config={"cleanup.policy": "compact"})
    await asyncio.to_thread(kafka.produce, topic, compact(entries))


def fill(client: ReplicaClient) -> Items:
    """Write, overwrite and delete keys. Return all items with their versions."""
    with client:
        for number in range(KEYS):
            assert client.put(b"key-%d" % number, b"first").status == 204
        for number in range(0, KEYS, 3):
            assert client.put(b"key-%d" % number, b"\xff\x00 second").status == 204
        for number in range(0, KEYS, 7):
            assert client.delete(b"key-%d" % number).status == 204
        return client.items()


@dataclass(frozen=True, slots=True)
class Stores(LocalStores):
    """The first store has the name `store`. With `environ`, kubectl uses the namespace of the stores."""

    environ: dict[str, str]

    @asynccontextmanager
    async def run_first(self, topic: str, **topic_fields: object) -> AsyncIterator[Items]:
        """Run the operator and the pods, create and fill the first store, and yield its items."""

        async def has_store_id() -> bool:
            return "storeId" in (await self.get("store"))["status"]["topic"]

        async with self.run():
            await self.create("store", self.environment.kafka, topic, **topic_fields)
            await self.await_condition("store", "Ready", "Serving")
            await until(has_store_id, what="the store id in the status")
            yield await asyncio.to_thread(fill, await self.connect("store"))

    async def create(self, name: str, servers: str, topic: str, **topic_fields: object) -> None:
        """Create a store with one replica."""
        fields = {"name": topic, "replicationFactor": 1, "minInSyncReplicas": 1, **topic_fields}
        store = build_store(self.namespace, name, servers=servers, topic=fields, replicas=1, podTemplate=NO_NODE)
        await self.api.create("SharedLogKV", store)

    async def follow(self, command: str, name: str = "store") -> str:
        """Run a command of the page for a store, and return its output."""
        text = re.sub(r"\b(NAME|OLD)\b", name, command)
        return await asyncio.to_thread(run, "bash", "-euo", "pipefail", "-c", text, environ=self.environ)

    async def suspend(self, command: str) -> None:
        """Run the command that suspends the first store, and wait until it is suspended."""
        await self.stop(command)
        await self.await_condition("store", "Ready", "Suspended")

    async def stop(self, command: str) -> None:
        """Run the command that stops the first store, and wait for its replica, which ends a moment after its pod."""
        address = await self.find_address("store")

        async def has_ended() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((address, names.ADMIN_PORT)) != 0

        await self.follow(command)
        await until(has_ended, what="the end of the replica", timeout_seconds=START_SECONDS)

    async def request_take_over(self, name: str) -> None:
        """Print the message of the store's condition as the page says, and run the command in the message."""
        (print_message,) = read_commands("Request a take-over")
        await self.await_condition(name, "TopicReady", "TopicOwnedElsewhere")
        _, command = (await self.follow(print_message, name)).split("Then run: ")
        await self.follow(command)

    async def check_taken_over(self, name: str, items: Items) -> None:
        """Wait until the store serves. Check that it has these items, and gives the next write a far higher version."""
        await self.await_condition(name, "Ready", "Serving")
        with await self.connect(name) as client:
            copied = [item | {"time": None} for item in client.items()]  # a copied record has the time of its copy
            assert copied == [item | {"time": None} for item in items]
            highest = max(item["version"] for item in items)
            kept = items[0]
            headers = {"If-Match": f'"{kept["version"]}"'}
            written = client.request("PUT", f"/v1/kv/{kept['key']}", body=b"third", headers=headers)
            assert written.status == 204, "a version from before the take-over is still valid"
            assert int(written.headers["etag"].strip('"')) > highest + SKIPPED_REVISIONS
            assert client.get(kept["key"].encode(), consistency="linearizable").body == b"third"


@pytest.fixture
def stores(environment: Environment, cluster: Cluster, api: KubeApi, namespace: str, tmp_path: Path) -> Stores:
    """A namespace without stores, which is the default namespace of kubectl."""
    kubeconfig = tmp_path / "kubeconfig"
    kubeconfig.write_text(cluster.kubectl("config", "view", "--raw", "--flatten"))
    environ = {**os.environ, "KUBECONFIG": str(kubeconfig)}
    run("kubectl", "config", "set-context", "--current", f"--namespace={namespace}", environ=environ)
    return Stores(environment, api, namespace, tmp_path, environ)


@pytest_asyncio.fixture
async def second(environment: Environment, namespace: str, tmp_path: Path) -> AsyncIterator[Stores]:
    """A namespace of the same name in a second Kubernetes cluster."""
    assert environment.testbed, "this starts an API server: deselect it on a cluster of yours by -m 'not faults'"
    folder = tmp_path / "second"
    folder.mkdir()
    with second_cluster(folder) as kubeconfig:
        cluster = Cluster(replace(environment, kubeconfig=kubeconfig))
        cluster.install_crd()
        cluster.kubectl("create", "namespace", namespace)
        cluster.kubectl("config", "set-context", "--current", f"--namespace={namespace}")
        async with connect(kubeconfig) as api:
            yield Stores(cluster.environment, api, namespace, folder, {**os.environ, "KUBECONFIG": kubeconfig})


async def test_a_store_moves_to_another_kafka_with_all_versions_and_leaves_the_original_as_it_was(
    stores: Stores, topic: str, kafka_cluster: KafkaCluster, new_kafka: KafkaCluster
) -> None:
    suspend, use_copy, take_over, start = read_commands("Continue from a copy")
    async with stores.run_first(topic) as items:
        await stores.suspend(suspend)
        original = await asyncio.to_thread(kafka_cluster.read, topic)
        await write_copy(new_kafka, topic, original)

        await stores.follow(use_copy.replace("NEW:9092", new_kafka.bootstrap_servers))
        await stores.await_condition("store", "TopicReady", "TopicReplaced")
        await stores.follow(take_over)
        await stores.follow(start)
        await stores.check_taken_over("store", items)
        body = await stores.get("store")
        assert body["status"]["topic"]["id"] == await asyncio.to_thread(new_kafka.topic_id, topic)
    assert await asyncio.to_thread(kafka_cluster.read, topic) == original


@pytest.mark.slow
async def test_a_restored_store_has_the_versions_of_the_back_up_and_no_later_write(
    stores: Stores, topic: str, kafka_cluster: KafkaCluster, new_kafka: KafkaCluster
) -> None:
    suspend, use_copy, take_over, start = read_commands("Continue from a copy")
    async with stores.run_first(topic) as items:
        await write_copy(new_kafka, topic, await asyncio.to_thread(kafka_cluster.read, topic))
        with await stores.connect("store") as client:
            assert client.put(b"later", b"not in the back-up").status == 204

        await stores.suspend(suspend)
        await asyncio.to_thread(kafka_cluster.delete_topic, topic)
        await write_copy(kafka_cluster, topic, await asyncio.to_thread(new_kafka.read, topic))
        await stores.await_condition("store", "TopicReady", "TopicReplaced")
        await stores.follow(use_copy.replace("NEW:9092", kafka_cluster.bootstrap_servers))
        await stores.follow(take_over)
        await stores.follow(start)
        await stores.check_taken_over("store", items)


@pytest.mark.slow
async def test_a_clone_has_all_versions_and_is_independent_of_the_running_original(
    stores: Stores, topic: str, kafka_cluster: KafkaCluster, new_kafka: KafkaCluster
) -> None:
    async with stores.run_first(topic) as items:
        await write_copy(new_kafka, topic, await asyncio.to_thread(kafka_cluster.read, topic))
        await stores.create("clone", new_kafka.bootstrap_servers, topic, adoptionPolicy="Always")
        await stores.request_take_over("clone")
        await stores.check_taken_over("clone", items)
        with await stores.connect("store") as original:
            assert original.items() == items
            assert original.put(b"later", b"only in the original").status == 204
        with await stores.connect("clone") as clone:
            assert clone.get(b"later", consistency="linearizable").status == 404


@pytest.mark.faults  # needs the testbed's programs
@pytest.mark.slow
async def test_the_same_manifest_in_a_second_cluster_is_refused_until_it_takes_the_topic_over(
    stores: Stores, second: Stores, topic: str, kafka_cluster: KafkaCluster
) -> None:
    print_topic, retain, delete = read_commands("Move to another name, namespace or Kubernetes cluster")
    fields = {"reclaimPolicy": "Delete", "allowDataLoss": True}
    async with second.run(), stores.run_first(topic, **fields) as items:
        before = (await stores.get("store"))["status"]["topic"]
        await second.create("store", kafka_cluster.bootstrap_servers, await stores.follow(print_topic), **fields)
        await second.await_condition("store", "Ready", "TopicOwnedElsewhere")
        assert "leader" not in (await second.get("store"))["status"]
        with await second.connect("store") as refused:
            assert refused.put(b"key-1", b"from the second cluster").status == 503
        with await stores.connect("store") as owner:
            assert owner.get(b"key-1", consistency="linearizable").body == b"first"
            assert owner.items() == items
            assert owner.put(b"later", b"from the first cluster").status == 204
            latest_items = owner.items()
        assert (await stores.get("store"))["status"]["topic"] == before

        await stores.follow(retain)
        await stores.stop(delete)
        await second.request_take_over("store")
        await second.check_taken_over("store", latest_items)

"""The conditions of stores while all brokers restart, with the real operator and real replicas."""

import asyncio
import json
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from itertools import cycle
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, Manifest, build_store, condition, connect, unique, until
from tests.support.cluster.live_store import NO_NODE
from tests.support.cluster.load import Load
from tests.support.cluster.local_pods import local_pods
from tests.support.credentials import Credentials
from tests.support.log.kafka import KafkaCluster
from tests.support.operator.process import running
from tests.support.replica.client import ReplicaClient
from tools.commands import run
from tools.environment import Environment

pytestmark = [pytest.mark.faults, pytest.mark.timeout(600), pytest.mark.asyncio]

BROKERS = ("1", "2", "3")
STORES: dict[str, dict[str, Any]] = {
    "leader": {"writeMode": "Leader", "replicas": 3},
    "leaderless": {"writeMode": "Leaderless", "replicas": 1},
}
DEADLINE_SECONDS = 120


@pytest.fixture
def namespace(environment: Environment, kafka_cluster: KafkaCluster) -> Iterator[str]:
    """A new namespace in a cluster with the CRD. The namespace and the stores' topics are deleted afterwards."""
    cluster, name = Cluster(environment), unique("health")
    cluster.install_crd()
    cluster.kubectl("create", "namespace", name)
    yield name
    cluster.kubectl("delete", "namespace", name, "--wait=false")
    for store in STORES:
        kafka_cluster.delete_topic(f"{name}.{store}")


def are_true(body: Manifest, *types: str) -> bool:
    return all(condition(body, type_).get("status") == "True" for type_ in types)


async def await_healthy(api: KubeApi, namespace: str, kafka: KafkaCluster) -> dict[str, str]:
    """Wait until all stores are healthy and all brokers are in sync. Return the resource version of each store."""

    async def versions() -> dict[str, str] | None:
        stores = await api.list("SharedLogKV", namespace)
        for store in stores:
            if not are_true(store, "Ready", "Available", "TopicReady"):
                return None
            if await asyncio.to_thread(kafka.in_sync, store["status"]["topic"]["name"]) < len(BROKERS):
                return None
        return {store["metadata"]["name"]: store["metadata"]["resourceVersion"] for store in stores}

    return dict(await until(versions, what="healthy stores", timeout_seconds=DEADLINE_SECONDS, every_seconds=0.5))


async def build_load(api: KubeApi, namespace: str, store: str) -> Load:
    """Return a client that writes and reads without a pause, at each replica of the store in turn."""
    pods = await api.list("Pod", namespace)
    addresses = cycle([pod["status"]["podIP"] for pod in pods if pod["metadata"]["name"].startswith(f"{store}-")])
    secret = await api.get("Secret", namespace, f"{store}-admin")
    assert secret
    credentials = Credentials.from_admin_secret(secret)
    return Load(lambda: ReplicaClient(next(addresses), 8080, credentials), clients=1)


async def await_requests(loads: Mapping[str, Load]) -> None:
    """Wait until each store has answered 100 more requests."""
    before = {store: load.requests for store, load in loads.items()}

    async def have_advanced() -> bool:
        assert [violation for load in loads.values() for violation in load.violations] == []
        return all(load.requests >= before[store] + 100 for store, load in loads.items())

    await until(have_advanced, what="answered requests", timeout_seconds=DEADLINE_SECONDS)


async def restart_broker(testbed: str, broker: str, loads: Mapping[str, Load]) -> None:
    await asyncio.to_thread(run, testbed, "fault", "broker-stop", broker, timeout_seconds=DEADLINE_SECONDS)
    try:
        await await_requests(loads)
    finally:
        await asyncio.to_thread(run, testbed, "fault", "broker-start", broker, timeout_seconds=DEADLINE_SECONDS)
    await await_requests(loads)


@pytest.mark.slow
async def test_a_rolling_restart_of_kafka_changes_ready_and_available_only_if_clients_see_errors(
    environment: Environment, kafka_cluster: KafkaCluster, namespace: str, tmp_path: Path
) -> None:
    assert environment.testbed, "this restarts brokers, so it needs a testbed with `--brokers 3`"
    async with (
        connect(environment.kubeconfig) as api,
        running(environment.kubeconfig, namespaces=namespace, resync_seconds=1),
        local_pods(api, namespace, tmp_path),
    ):
        for store, spec in STORES.items():
            manifest = build_store(namespace, store, servers=environment.kafka, topic={}, podTemplate=NO_NODE, **spec)
            await api.create("SharedLogKV", manifest)
        versions = await await_healthy(api, namespace, kafka_cluster)
        with ExitStack() as stack:
            loads = {store: stack.enter_context(await build_load(api, namespace, store)) for store in STORES}
            for broker in BROKERS:
                since, errors_before = versions, {store: load.retried for store, load in loads.items()}
                await restart_broker(environment.testbed, broker, loads)
                versions = await await_healthy(api, namespace, kafka_cluster)
                for store, load in loads.items():
                    # A watch from the earlier version returns every status that the store has had since then.
                    states = await api.versions_after("SharedLogKV", namespace, store, since[store])
                    unhealthy = [state["status"] for state in states if not are_true(state, "Ready", "Available")]
                    errors = dict(load.retried - errors_before[store])
                    print(f"{broker=} {store=} {load.requests=} {errors=} {len(states)=} {len(unhealthy)=}")
                    assert errors or not unhealthy, json.dumps(unhealthy, indent=1)

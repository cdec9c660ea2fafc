"""Deletion of a namespace that contains a store."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.reconcile.deletion import DELETION_DEADLINE
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, until
from tests.support.cluster.live_store import is_absent
from tests.support.operator.process import running
from tests.system.operator.chart_rights import log_in_as_operator
from tools.environment import Environment

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(600)]

NAMESPACES = "/api/v1/namespaces"
DELETE = {"reclaimPolicy": "Delete", "allowDataLoss": True}
GONE_SECONDS = 60

Create = Callable[..., Awaitable[None]]
LogIn = Callable[..., Awaitable[Path]]


@pytest_asyncio.fixture
async def doomed(cluster: Cluster, api: KubeApi) -> AsyncIterator[str]:
    """A namespace that the test deletes; whatever is left of it is freed afterwards."""
    name = f"slkv-integration-{uuid.uuid4().hex[:8]}"
    await api.call("POST", NAMESPACES, body={"metadata": {"name": name}})
    yield name
    if (await api.request("GET", f"{NAMESPACES}/{name}"))[0] == 200:
        await api.request("DELETE", f"{NAMESPACES}/{name}")
        for store in await api.list("SharedLogKV", name):
            await api.patch("SharedLogKV", name, store["metadata"]["name"], {"metadata": {"finalizers": None}})


@pytest.fixture
def create(environment: Environment, api: KubeApi, doomed: str, topic: str) -> Create:
    """Creates the store in the doomed namespace; done when its topic is there."""

    async def create(**policy: object) -> None:
        fields = {"name": topic, "replicationFactor": 1, "minInSyncReplicas": 1, **policy}
        await api.create("SharedLogKV", build_store(doomed, servers=environment.kafka, topic=fields, replicas=2))

        async def is_bound() -> bool:
            body = await api.get("SharedLogKV", doomed, "store")
            return condition(body, "TopicReady").get("status") == "True"

        await until(is_bound, what="a topic")

    return create


@pytest.fixture
def log_in(cluster: Cluster, api: KubeApi, namespace: str, doomed: str, tmp_path: Path) -> Iterator[LogIn]:
    """Logs in as the chart's account in a namespace of its own, with rights in the doomed one, which may outlive it."""

    async def log_in(*, outlives: bool) -> Path:
        values = {
            "watchNamespaces": f'["{doomed}"]',
            "rbac__aggregateRoles": "false",
            "rbac__outliveNamespaces": str(outlives).lower(),
        }
        return await log_in_as_operator(cluster, api, tmp_path, release_namespace=namespace, **values)

    yield log_in
    selector = f"--selector=app.kubernetes.io/instance={namespace}"
    cluster.kubectl("delete", "clusterroles,clusterrolebindings", selector)


async def delete(api: KubeApi, namespace: str) -> None:
    await api.call("DELETE", f"{NAMESPACES}/{namespace}")


async def until_gone(api: KubeApi, namespace: str, *, timeout_seconds: float = GONE_SECONDS) -> None:
    async def is_gone() -> bool:
        return (await api.request("GET", f"{NAMESPACES}/{namespace}"))[0] == 404

    await until(is_gone, what=f"the end of {namespace}", timeout_seconds=timeout_seconds, every_seconds=0.5)


async def test_a_store_that_retains_its_topic_needs_no_operator_to_be_deleted(
    environment: Environment, api: KubeApi, create: Create, doomed: str, topic: str, admin: ConfluentAdmin
) -> None:
    async with running(environment.kubeconfig, namespaces=doomed) as operator:
        await create()
        await operator.stop()
    await delete(api, doomed)
    await until_gone(api, doomed)
    assert not await is_absent(admin, topic)


async def test_a_cluster_wide_operator_releases_the_store_and_keeps_a_topic_with_unknown_owner(
    environment: Environment, api: KubeApi, create: Create, doomed: str, topic: str, admin: ConfluentAdmin
) -> None:
    async with running(environment.kubeconfig):
        await create(**DELETE)
        await delete(api, doomed)
        await until_gone(api, doomed)
    assert not await is_absent(admin, topic)


@pytest.mark.slow
async def test_a_namespaced_operator_releases_the_store_if_its_rights_outlive_the_namespace(
    cluster: Cluster, api: KubeApi, log_in: LogIn, create: Create, doomed: str, topic: str, admin: ConfluentAdmin
) -> None:
    async with running(await log_in(outlives=True), namespaces=doomed):
        await create(**DELETE)
        # The worst of the orders in which a namespace loses what is in it.
        cluster.kubectl("delete", "rolebindings,roles", "--all", namespace=doomed)
        await delete(api, doomed)
        await until_gone(api, doomed, timeout_seconds=DELETION_DEADLINE.total_seconds() + GONE_SECONDS)
    assert not await is_absent(admin, topic)


async def test_without_rights_the_namespace_waits_until_a_user_removes_the_finalizer(
    cluster: Cluster, api: KubeApi, log_in: LogIn, create: Create, doomed: str, topic: str, admin: ConfluentAdmin
) -> None:
    async with running(await log_in(outlives=False), namespaces=doomed) as operator:
        await create(**DELETE)
        cluster.kubectl("delete", "rolebindings,roles", "--all", namespace=doomed)
        await delete(api, doomed)

        async def has_complained() -> bool:
            return any("forbidden" in str(line.get("error")) for line in operator.lines)

        await until(has_complained, what="a word about the missing rights")
        body = await api.get("SharedLogKV", doomed, "store")
        assert body is not None
        assert body["metadata"]["finalizers"] == ["sharedlog.dev/topic"]
        # As docs/operations.md has it.
        patch = ("patch", "slkv", "store", "--type=merge", "-p", '{"metadata":{"finalizers":null}}')
        await asyncio.to_thread(cluster.kubectl, *patch, namespace=doomed)
        await until_gone(api, doomed)
        assert (await operator.get("/healthz"))[0] == 200
    assert not await is_absent(admin, topic)

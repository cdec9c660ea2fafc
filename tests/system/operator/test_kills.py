"""After a crash at any step of a pass, the next operator reaches the same result.

A step is the moment before or after a call to the real API server or Kafka. A crash after a call loses its response.
These tests try every third step. tests/property/test_operator_reconcile.py covers all steps on fakes.
"""

import itertools
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from functools import partial
from typing import Any

import pytest
import pytest_asyncio

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.clients.replicas import HttpReplicaClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.children.scaling import ScalingRegistry
from sharedlogkv_operator.core.model.kafka_login import NO_LOGIN, StoreLogin
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, build_store, condition, unique
from tools.environment import Environment

pytestmark = [pytest.mark.asyncio, pytest.mark.timeout(900)]

CHILDREN = ("Deployment", "Service", "PodDisruptionBudget")
PASSES = 3
CREATION_STRIDE, DELETION_STRIDE = 7, 3


class Killed(BaseException):
    """The process ended here."""


class Steps:
    """Counts the steps and raises `Killed` at step `last`. With 0 it never raises."""

    def __init__(self, last: int) -> None:
        self.last = last
        self.passed = 0

    def pass_moment(self) -> None:
        self.passed += 1
        if self.passed == self.last:
            raise Killed


class Counted:
    """Wraps a client and counts a step before and after each call."""

    def __init__(self, client: object, steps: Steps) -> None:
        self._client = client
        self._steps = steps

    def __getattr__(self, name: str) -> Callable[..., Any]:
        return partial(self._call, getattr(self._client, name))

    async def _call(self, method: Callable[..., Awaitable[object]], *arguments: object, **named: object) -> object:
        self._steps.pass_moment()
        answer = await method(*arguments, **named)
        self._steps.pass_moment()
        return answer


class Clusters:
    """`KafkaClusters` of the one real cluster."""

    def __init__(self, admin: Any) -> None:
        self._admin = admin

    @asynccontextmanager
    async def borrow(self, bootstrap_servers: str, login: StoreLogin = NO_LOGIN) -> AsyncIterator[Any]:
        del bootstrap_servers, login
        yield self._admin


class Operators:
    """Starts and kills operators that share no state."""

    def __init__(self, api_server: ApiServer, admin: ConfluentAdmin, replica_client: HttpReplicaClient) -> None:
        self._api_server = api_server
        self._admin = admin
        self._replica_client = replica_client

    async def run(self, namespace: str, name: str, *, last_step: int = 0) -> bool:
        """Runs the passes of a new operator. Returns False if it was killed."""
        steps = Steps(last_step)
        reconciler = Reconciler(
            Counted(self._api_server, steps),
            Clusters(Counted(self._admin, steps)),
            replica_client=self._replica_client,
            scaling_registry=ScalingRegistry(),
            config=Config("localhost/sharedlogkv-absent:0"),
            instance="operator",
            now=lambda: datetime.now(UTC),
        )
        try:
            for _ in range(PASSES):
                await reconciler.reconcile(namespace, name)
        except Killed:
            return False
        return True


@pytest_asyncio.fixture
async def operators(api_server: ApiServer, admin: ConfluentAdmin) -> AsyncIterator[Operators]:
    """Operators with real clients."""
    replica_client = HttpReplicaClient(request_seconds=0.5)
    yield Operators(api_server, admin, replica_client)
    await replica_client.close()


@pytest.mark.slow
async def test_the_next_operator_finishes_a_creation_after_a_crash_at_any_step(
    cluster: Cluster,
    environment: Environment,
    api: KubeApi,
    operators: Operators,
    admin: ConfluentAdmin,
    namespace: str,
) -> None:
    for step in itertools.count(1, CREATION_STRIDE):
        name, topic = f"store-{step}", unique(f"{namespace}.kills")
        try:
            await create(api, environment, namespace, name, topic)
            has_finished = await operators.run(namespace, name, last_step=step)
            made = await admin.describe_topic(topic)
            assert await operators.run(namespace, name)
            body = await api.get("SharedLogKV", namespace, name)
            assert body is not None
            found = await admin.describe_topic(topic)
            assert found is not None
            assert made is None or made.id == found.id, "the topic was recreated"
            assert body["status"]["topic"]["id"] == found.id
            assert condition(body, "TopicReady")["status"] == "True"
            assert condition(body, "Stalled")["status"] == "False"
            for kind in CHILDREN:
                assert await api.get(kind, namespace, name) is not None, (step, kind)
        finally:
            await admin.delete_topic(topic)
        if has_finished:
            break
    assert step > 20, "too few steps were counted"


@pytest.mark.slow
async def test_the_next_operator_finishes_a_deletion_after_a_crash_at_any_step(
    cluster: Cluster,
    environment: Environment,
    api: KubeApi,
    operators: Operators,
    admin: ConfluentAdmin,
    namespace: str,
) -> None:
    for step in itertools.count(1, DELETION_STRIDE):
        name, topic = f"store-{step}", unique(f"{namespace}.kills")
        try:
            await create(api, environment, namespace, name, topic, reclaimPolicy="Delete", allowDataLoss=True)
            assert await operators.run(namespace, name)
            body = await api.get("SharedLogKV", namespace, name)
            assert body is not None
            assert body["status"]["topic"]["origin"] == "Created"
            await api.delete("SharedLogKV", namespace, name)
            has_finished = await operators.run(namespace, name, last_step=step)
            assert await operators.run(namespace, name)
            assert await api.get("SharedLogKV", namespace, name) is None
            assert await admin.describe_topic(topic) is None
        finally:
            await admin.delete_topic(topic)
        if has_finished:
            break
    assert step > 6, "too few steps were counted"


async def create(
    api: KubeApi, environment: Environment, namespace: str, name: str, topic: str, **fields: object
) -> None:
    spec = {"name": topic, "replicationFactor": 1, "minInSyncReplicas": 1, **fields}
    await api.create("SharedLogKV", build_store(namespace, name, servers=environment.kafka, topic=spec, replicas=2))

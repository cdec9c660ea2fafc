"""Fixtures for the operator's system tests: its real clients, and unique names."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime

import pytest
import pytest_asyncio

from sharedlogkv.kafka.cluster import confirmation
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.clients.kafka_pool import KafkaPool
from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.clients.replicas import HttpReplicaClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.children.scaling import ScalingRegistry
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.model.topic_owner import TopicOwner
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from sharedlogkv_operator.reconcile.replicas import ReplicaObserver
from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import KubeApi, connect, load_configuration, unique
from tests.support.cluster.live_store import Store
from tests.support.operator.process import TOPIC_PREFIXES
from tools.environment import Environment


@pytest_asyncio.fixture
async def api(environment: Environment) -> AsyncIterator[KubeApi]:
    """A client of the API server that is independent of the operator's code."""
    async with connect(environment.kubeconfig) as api:
        yield api


@pytest_asyncio.fixture
async def api_server(environment: Environment) -> AsyncIterator[ApiServer]:
    """The API server as the operator uses it."""
    server = ApiServer(await load_configuration(environment.kubeconfig), metrics=Metrics())
    yield server
    await server.close()


@pytest_asyncio.fixture
async def admin(environment: Environment) -> AsyncIterator[ConfluentAdmin]:
    """Kafka as the operator uses it."""
    admin = ConfluentAdmin(environment.kafka, metrics=Metrics(), request_seconds=10)
    yield admin
    await admin.close()


@pytest_asyncio.fixture
async def topic(admin: ConfluentAdmin) -> AsyncIterator[str]:
    """A unique topic name. The topic is deleted afterwards."""
    name = unique("operator")
    yield name
    await admin.delete_topic(name)


@pytest.fixture(autouse=True)
def _quick_confirmation(monkeypatch: pytest.MonkeyPatch) -> None:
    """Believe the loss of a topic sooner. The full time is tested in virtual time."""
    monkeypatch.setattr(confirmation, "CONFIRMATION_SECONDS", 1.0)


@pytest.fixture(autouse=True)
def _own_topics(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let each topic belong to its resource, because no replica runs here that could read the owner in the log.

    This does not reach an operator in a process of its own.
    """

    async def read_topic_owner(_: ReplicaObserver, resource: Resource, *, topic_id: str) -> TopicOwner:
        del topic_id
        return TopicOwner(resource.identity.name, "s1", resource.identity.name, is_ours=True)

    monkeypatch.setattr(ReplicaObserver, "read_topic_owner", read_topic_owner)


@pytest_asyncio.fixture
async def reconciler(cluster: Cluster, api_server: ApiServer) -> AsyncIterator[Reconciler]:
    """A reconciler with real clients for the API server and Kafka."""
    metrics = Metrics()
    pool = KafkaPool(
        lambda servers, login: ConfluentAdmin(servers, metrics=metrics, login=login),
        borrowers_limit=4,
    )
    replica_client = HttpReplicaClient(request_seconds=0.5)
    yield Reconciler(
        api_server,
        pool,
        replica_client=replica_client,
        config=Config("localhost/sharedlogkv-absent:0", topic_prefixes=TOPIC_PREFIXES),
        scaling_registry=ScalingRegistry(),
        instance="operator-1",
        now=lambda: datetime.now(UTC),
    )
    await replica_client.close()
    await pool.close()


@pytest.fixture
def store(environment: Environment, api: KubeApi, reconciler: Reconciler, namespace: str, topic: str) -> Store:
    """A store with its reconciler. The resource is not created yet."""
    return Store(api, reconciler, namespace=namespace, topic=topic, servers=environment.kafka)

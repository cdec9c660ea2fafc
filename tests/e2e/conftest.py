"""Fixtures for tests of the real image on a real cluster. A failed test shows the relevant objects and logs."""

import os
import uuid
from collections.abc import Callable, Generator, Iterator
from contextlib import contextmanager

import pytest
from confluent_kafka.admin import AdminClient

from tests.e2e.session_recorder import SessionRecorder, record_session
from tests.support.cluster.breakage import Fault, breaking
from tests.support.cluster.kubectl import Cluster, image_settings
from tests.support.cluster.store import Store
from tools.diagnosis import sections
from tools.environment import Environment
from tools.project import CHART
from tools.testbed.layout import CLIENT_IP, Instance

RELEASE = "sharedlogkv"
OPERATOR_NAMESPACE = "sharedlogkv-system"


@pytest.fixture(scope="session")
def cluster(environment: Environment) -> Cluster:
    """The cluster under test."""
    return Cluster(environment)


@pytest.fixture(scope="session", autouse=True)
def operator(cluster: Cluster) -> Iterator[None]:
    """The operator of this checkout, installed by its chart, and running."""
    words = ("--namespace", OPERATOR_NAMESPACE, "--create-namespace", "--take-ownership", "--wait", "--timeout=3m")
    # In a testbed, tests reach the admin port directly. Elsewhere they use port-forward, which no policy limits.
    monitoring = ("--set", f"networkPolicy.monitoring[0].ipBlock.cidr={CLIENT_IP}/32")
    was_installed = cluster.exists("deployment", RELEASE, namespace=OPERATOR_NAMESPACE)
    cluster.helm(
        "upgrade",
        "--install",
        RELEASE,
        str(CHART),
        *words,
        *monitoring,
        *image_settings(cluster.environment.image),
        seconds=200,
    )
    if was_installed and cluster.environment.testbed:
        # A reused testbed still runs the previous build, which has the same image name.
        cluster.kubectl("rollout", "restart", f"deployment/{RELEASE}", namespace=OPERATOR_NAMESPACE)
        cluster.kubectl("rollout", "status", f"deployment/{RELEASE}", namespace=OPERATOR_NAMESPACE, seconds=120)
    yield
    if not cluster.environment.testbed:  # a testbed is deleted as a whole
        cluster.helm("uninstall", RELEASE, "--namespace", OPERATOR_NAMESPACE, "--wait")


@pytest.fixture(scope="session")
def recorder(environment: Environment, operator: None) -> Iterator[SessionRecorder | None]:
    """Records the session for test_leaks.py. It is None outside a testbed."""
    if not environment.testbed:
        yield None
        return
    with record_session(Instance(os.environ["TESTBED_NAME"]), operator_namespace=OPERATOR_NAMESPACE) as recorder:
        yield recorder


@pytest.fixture
def fault(environment: Environment) -> Iterator[Fault]:
    """Injects faults into the testbed, and undoes the remaining faults after the test."""
    with breaking(environment) as fault:
        yield fault


@pytest.fixture(scope="session")
def kafka(environment: Environment) -> AdminClient:
    """A Kafka admin client."""
    return AdminClient({"bootstrap.servers": environment.kafka})


@contextmanager
def new_namespace(cluster: Cluster, kafka: AdminClient, recorder: SessionRecorder | None) -> Iterator[str]:
    """Yield a new namespace that enforces restricted pod security. Delete it afterwards, with its topics."""
    name = f"slkv-e2e-{uuid.uuid4().hex[:8]}"
    cluster.create_namespace(name)
    if recorder:
        recorder.namespaces.add(name)
    yield name
    if recorder:
        recorder.scrape(name)
    cluster.kubectl("delete", "slkv", "--all", "--wait=false", namespace=name)
    cluster.kubectl("delete", "namespace", name, "--wait=false")
    topics = [topic for topic in kafka.list_topics(timeout=10).topics if topic.startswith(f"{name}.")]
    if topics:
        for deleted in kafka.delete_topics(topics, operation_timeout=10).values():
            deleted.result(timeout=20)


@pytest.fixture
def namespace(cluster: Cluster, kafka: AdminClient, recorder: SessionRecorder | None) -> Iterator[str]:
    """A namespace of the test's own."""
    with new_namespace(cluster, kafka, recorder) as name:
        yield name


@pytest.fixture
def make_store(cluster: Cluster, kafka: AdminClient, namespace: str) -> Callable[[str], Store]:
    """Return a function that names a store in the test's namespace without applying it."""
    brokers = len(kafka.list_topics(timeout=10).brokers)
    return lambda name: Store(cluster, namespace, name, brokers)


@pytest.fixture
def store(make_store: Callable[[str], Store]) -> Store:
    """A store that is applied with three replicas, and Ready."""
    store = make_store("settings")
    store.apply(replicas=3)
    store.await_ready()
    return store


@pytest.fixture(scope="module")
def shared_store(cluster: Cluster, kafka: AdminClient, recorder: SessionRecorder | None) -> Iterator[Store]:
    """Like `store`, but for all tests of a module. Each test uses its own keys, and leaves three replicas."""
    with new_namespace(cluster, kafka, recorder) as name:
        store = Store(cluster, name, "settings", len(kafka.list_topics(timeout=10).brokers))
        store.apply(replicas=3)
        store.await_ready()
        yield store


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Move the tests with the marker `last` to the end."""
    items.sort(key=lambda item: item.get_closest_marker("last") is not None)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add the cluster's state to a failure report before the test's namespace is deleted."""
    report = yield
    found = getattr(item, "funcargs", {})
    if report.failed and "cluster" in found:
        where = found["shared_store"].namespace if "shared_store" in found else found.get("namespace", "default")
        report.sections += sections(
            found["cluster"].environment, namespace=where, operator_namespace=OPERATOR_NAMESPACE
        )
    return report

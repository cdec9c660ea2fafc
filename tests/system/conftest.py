"""Fixtures of the tests against a real Kafka and a real API server; there need be no nodes."""

import gc
import uuid
from collections.abc import Generator, Iterator

import pytest

from tests.support.cluster.kubectl import Cluster
from tests.support.cluster.kubernetes import RESOURCES
from tools.diagnosis import broker_sections
from tools.environment import Environment


@pytest.fixture(scope="session")
def cluster(environment: Environment) -> Cluster:
    """The cluster, with the CRD of this checkout."""
    cluster = Cluster(environment)
    cluster.install_crd()
    return cluster


@pytest.fixture(scope="session")
def _frozen_modules() -> Iterator[None]:
    """Keep the imported modules out of the collections, which would otherwise take longer than most tests."""
    gc.collect()
    gc.freeze()
    yield
    gc.unfreeze()


@pytest.fixture(autouse=True)
def _collect_garbage(_frozen_modules: None) -> Iterator[None]:
    """Let the warning about an unclosed socket fail the test that left it open, and not a later one."""
    yield
    gc.collect()


@pytest.fixture
def namespace(cluster: Cluster) -> Iterator[str]:
    """A namespace of the test's own, which takes none but restricted pods.

    The API server needs more CPU time to delete a namespace than for most tests. So a testbed, which is deleted as a
    whole, only loses the namespace's stores.
    """
    name = f"slkv-integration-{uuid.uuid4().hex[:8]}"
    cluster.create_namespace(name)
    yield name
    path = RESOURCES if cluster.environment.testbed else "/api/v1/namespaces/{namespace}"
    cluster.request("DELETE", path.format(namespace=name))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Add to a failure what the brokers logged."""
    report = yield
    environment = getattr(item, "funcargs", {}).get("environment")
    if report.failed and isinstance(environment, Environment):
        report.sections += broker_sections(environment)
    return report

"""Fixtures for upgrades on a testbed of their own. Each test installs a release, and removes it afterwards."""

import pytest

from tests.support.cluster.kubectl import Cluster, image_settings
from tests.upgrade.cluster.installation import HELM_RELEASE, NAMESPACE, OPERATOR_NAMESPACE, run_helm
from tools.commands import run
from tools.diagnosis import sections


@pytest.fixture
def cluster(environment, release):
    """The cluster, with the chart and the image of the release."""
    assert environment.testbed, "run `make test-upgrade`, which builds the images of the releases and starts a testbed"
    cluster = Cluster(environment)
    run(environment.testbed, "load", release.image, timeout_seconds=180)
    chart = release.unpack() / "charts/sharedlogkv"
    run_helm(cluster, "install", str(chart), "--create-namespace", *image_settings(release.image))
    yield cluster
    # The children must be gone first. Without the CRD, the garbage collector would keep them forever.
    cluster.kubectl("delete", "slkv", "--all", "--cascade=foreground", namespace=NAMESPACE, seconds=150)
    cluster.helm("uninstall", HELM_RELEASE, "--namespace", OPERATOR_NAMESPACE, "--wait", "--cascade=foreground")
    cluster.kubectl("delete", "crd", "sharedlogkvs.sharedlog.dev")
    cluster.kubectl("delete", "leases", "--all", namespace=OPERATOR_NAMESPACE)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    """Add the cluster's state to the report of a failure."""
    report = yield
    environment = getattr(item, "funcargs", {}).get("environment")
    if report.failed and environment:
        report.sections += sections(environment, namespace=NAMESPACE, operator_namespace=OPERATOR_NAMESPACE)
    return report

"""Programs that manage users through etcd's API, and whose users log in with certificates."""

import pytest

from tests.etcd.support import programs, suites
from tests.etcd.support.cluster import ROOT, running_cluster
from tests.etcd.support.go_tests import judge
from tests.support.server_process import ENVIRONMENT
from tools.commands import run

pytestmark = pytest.mark.timeout(600)


def run_with_certificates(suite, cluster, *names):
    """Run the tests of a suite that connects by `go/login`."""
    for name in names:
        cluster.tls.add_client(name)
    environ = {**ENVIRONMENT, "ETCD_URL": cluster.url, "ETCD_CERTIFICATES": str(cluster.tls.ca_file.parent)}
    output = run(str(programs.require(programs.program_of(suite))), "-test.v", "-test.timeout=120s", environ=environ)
    assert output.count("--- PASS") == suite.passes


def test_kamaji_creates_separates_and_deletes_tenants(tmp_path):
    with running_cluster(tmp_path, tls=True, client_certificates=True, users={ROOT: "secret"}) as cluster:
        run_with_certificates(suites.KAMAJI, cluster, ROOT, "blue", "green")


@pytest.mark.slow
def test_the_cluster_mesh_of_cilium_sets_up_its_users(tmp_path):
    with running_cluster(tmp_path, tls=True, client_certificates=True) as cluster:
        run_with_certificates(suites.CLUSTER_MESH, cluster, "admin-east", "local-east", "remote", "stranger")


@pytest.mark.slow
@pytest.mark.parametrize("suite", suites.CILIUM, ids=lambda suite: suite.name)
def test_the_tests_of_cilium_pass(suite):
    judge(suite)

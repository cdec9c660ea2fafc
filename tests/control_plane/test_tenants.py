"""Two API servers share a store. One tenant fills its quota and floods the store, and the other one is unharmed."""

import os
import sys
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest

from tests.bench.site import Site
from tests.control_plane.churn import churning
from tests.control_plane.tenants import QUOTA_BYTES, run_shared_store
from tests.support.waiting import wait_until
from tools.environment import parse_kafka
from tools.replica_program import replica_program

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

DENIED = "etcdserver: permission denied"
FLOOD = Counter(
    ["create full", "put full", "small rewrite ok", "large rewrite ok", "list ok"] + 200 * ["watch response"]
)
"""The least outcomes of a flood. Its watches share the tenant's read limit, so their responses count together."""
OWN_SESSION = ("setsid", "setpriv", "--pdeathsig", "KILL")
"""Linux shares the processors among sessions. Like a pod, a program then loses no share to the flood's own threads."""


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    """The history is so small that the flood soon replaces all of it."""
    folder, python = tmp_path_factory.mktemp("tenants"), Path(sys.executable)
    program, options = (*OWN_SESSION, *replica_program()), ["--history-bytes=32Mi"]
    site = Site(parse_kafka(os.environ), python=python, program=program, baseline=None, folder=folder, say=print)
    with closing(site), run_shared_store(site, copies=1, options=options, noisy_launcher=OWN_SESSION) as store:
        yield store


def test_a_tenant_neither_reads_nor_changes_the_keys_of_the_other(store):
    for tenant, other in ((store.quiet, store.noisy), (store.noisy, store.quiet)):
        assert tenant.call_on_folder("kv/range", f"{tenant.prefix}/namespaces")["kvs"]
        for folder in (other.prefix, ""):
            assert tenant.call_on_folder("kv/range", folder)["message"] == DENIED
            assert tenant.call_on_folder("kv/deleterange", folder)["message"] == DENIED
        assert DENIED in tenant.call_on_folder("watch", other.prefix)["result"]["cancel_reason"]


def test_a_full_tenant_that_floods_the_store_costs_the_other_no_write_and_no_watch(store, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", str(store.quiet.api_server.kubeconfig))
    replicas = store.group.replicas
    with churning(store.quiet.api_server, writes_per_second=50) as churn, store.noisy.flooding() as count_outcomes:
        revision = replicas[0].status()["store"]["revision"]
        wait_until(
            lambda: all(replica.status()["store"]["oldestRevision"] > revision for replica in replicas),
            what="the flood to replace the history",
            timeout_seconds=300,
            every_seconds=1,
        )

        def has_flooded():
            assert not FLOOD - count_outcomes()
            return True

        wait_until(has_flooded, what="each kind of call of the flood", timeout_seconds=300, every_seconds=1)
        churn.await_writes()
        assert churn.count_failed_writes() == 0
        for replica in replicas:  # a watch needs the history only when it resumes
            replica.terminate()
            replica.await_end()
            replica.start()
            store.group.await_ready()
            churn.await_writes()
        for status in (replica.status() for replica in replicas):
            noisy, quiet = status["quotas"]
            assert 0.99 * QUOTA_BYTES["noisy"] < noisy["usedBytes"] <= QUOTA_BYTES["noisy"] + 16 * 600  # reserve leases
            assert (quiet["prefix"], status["warnings"]) == ("/quiet/", [])
        print(count_outcomes())

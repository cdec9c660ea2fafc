"""Client libraries for Python, Java and Node.js, each with its own HTTP or gRPC implementation."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.etcd.clients import programs
from tests.etcd.support.cluster import Cluster, running_cluster
from tools.commands import run

pytestmark = pytest.mark.timeout(600)

RUN_SECONDS = 180.0


@pytest.fixture
def login(tmp_path: Path) -> Iterator[tuple[str, ...]]:
    """The URL, the CA's file, the user and the password of a cluster with TLS."""
    with running_cluster(tmp_path, tls=True, users={"app": "s3cret"}) as cluster:
        assert cluster.tls
        yield cluster.url, str(cluster.tls.ca_file), "app", "s3cret"


def test_the_tests_of_etcd3gw_pass(cluster: Cluster) -> None:
    environ = {
        "PYTHONPATH": str(programs.require(programs.ETCD3GW)),
        "TOOZ_TEST_HTTP_URL": cluster.url,
        "TOOZ_TEST_ETCD_PORT": str(cluster.members[0].port),
    }
    # Unlike testtools' runner, unittest's reports skipped tests. It writes to standard error.
    command = f"exec {programs.PYTHON} -m unittest --verbose etcd3gw.tests.test_etcd3gw 2>&1"

    output = run("/bin/sh", "-c", command, environ=environ, timeout_seconds=RUN_SECONDS)

    assert re.search(r"^Ran 23 tests in \S+\n\nOK$", output, re.MULTILINE), output


def test_jetcd_puts_transacts_watches_leases_and_locks(login: tuple[str, ...]) -> None:
    java = ("java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", f"{programs.require(programs.JETCD)}/*")

    output = run(*java, str(programs.SOURCES / "java/Scenario.java"), *login, timeout_seconds=RUN_SECONDS)

    assert output.splitlines() == [
        "put: previous put/a=1, now [put/a=3, put/b=2]",
        "transaction: true, then false with txn=first",
        "watch: PUT watch/a=1, DELETE was watch/a=1",
        "lease: renewed for 300, keys [leased], then 0 keys",
        "lock: waiter done false, then new owner true",
    ]


def test_etcd3_for_node_puts_transacts_watches_leases_and_locks(login: tuple[str, ...]) -> None:
    environ = {"PATH": os.environ["PATH"], "NODE_PATH": str(programs.require(programs.NODE_ETCD3) / "node_modules")}

    output = run(
        "node", str(programs.SOURCES / "node/scenario.js"), *login, environ=environ, timeout_seconds=RUN_SECONDS
    )

    assert output.splitlines() == [
        'put: previous 1, now {"put/a":"3","put/b":"2"}',
        "transaction: true, then false with first",
        "transactional memory: counted to 3",
        "watch: put watch/a=1, delete watch/a was 1",
        "lease: renewed for 300, key exists true, then false",
        "lock: EtcdLockFailedError, then acquired",
    ]

"""Patroni keeps PostgreSQL available on the store, with its default timeouts."""

import re
import signal
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.etcd.clients.patroni import WAIT_SECONDS, Node, patroni_shell
from tests.etcd.clients.recipe_store import RecipeStore, running_recipe_store
from tests.etcd.support.moves import Moves, needs_replicas
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

TTL_SECONDS, LOOP_WAIT_SECONDS = 30, 10
ROWS = "SELECT step FROM steps"


@pytest.fixture
def store(tmp_path: Path) -> Iterator[RecipeStore]:
    # Only the owner can enter `tmp_path`.
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder,
        running_recipe_store(tmp_path, Path(folder), "read", "write", prefix="/service/") as store,
    ):
        yield store


@pytest.fixture
def nodes(store: RecipeStore) -> Iterator[tuple[Node, Node]]:
    """A new primary and its standby. The standby finds the store's address in the list of members."""
    with patroni_shell(store) as shell, ExitStack() as stack:
        primary, standby = Node(shell, 1), Node(shell, 2, PATRONI_ETCD3_USE_PROXIES="false")
        stack.callback(primary.kill)
        stack.callback(standby.kill)
        primary.start()
        primary.await_status(role="primary", state="running", timeline=1, cluster_unlocked=None)
        primary.query("CREATE TABLE steps AS SELECT 'bootstrap' AS step")
        standby.start()
        standby.await_status(role="replica", replication_state="streaming")
        standby.await_rows(ROWS, ["bootstrap"])
        yield primary, standby


def test_patroni_switches_over_and_replaces_a_killed_primary(nodes: tuple[Node, Node]) -> None:
    first, second = nodes

    assert 'Successfully switched over to "node2"' in second.switch_over()
    second.await_status(role="primary", timeline=2)
    first.await_status(role="replica", replication_state="streaming")
    second.query("INSERT INTO steps VALUES ('switchover')")
    first.await_rows(ROWS, ["bootstrap", "switchover"])

    second.kill()
    first.await_status(role="primary", timeline=3)
    first.query("INSERT INTO steps VALUES ('failover')")

    second.start()
    second.await_rows(ROWS, ["bootstrap", "switchover", "failover"])


def test_the_primary_stays_when_the_leader_of_the_store_is_killed(store: RecipeStore, nodes: tuple[Node, Node]) -> None:
    primary, standby = nodes
    before = primary.status()
    lock = store.cluster.etcdctl("get", "/service/shop/leader", "--write-out=fields")
    leader = store.cluster.leader()

    # Freeze the leader just before the primary renews its lease, so that the renewal is in flight when it is killed.
    renewal = primary.status()["dcs_last_seen"] + LOOP_WAIT_SECONDS
    time.sleep(max(0, renewal - 0.5 - time.time()))
    leader.process.send_signal(signal.SIGSTOP)
    time.sleep(1.5)
    leader.kill()
    expiry = time.time() + TTL_SECONDS
    wait_until(
        lambda: all(node.status()["dcs_last_seen"] > expiry for node in nodes),
        what="both nodes use the store a whole TTL later",
        timeout_seconds=WAIT_SECONDS,
        every_seconds=1,
    )

    after = primary.status()
    assert (after["role"], after["timeline"]) == ("primary", 1)
    assert after["postmaster_start_time"] == before["postmaster_start_time"]
    assert "demot" not in primary.output().lower()
    lock_after = store.cluster.etcdctl("get", "/service/shop/leader", "--write-out=fields")
    assert lock_after.partition('"Key"')[2] == lock.partition('"Key"')[2] != ""
    primary.query("INSERT INTO steps VALUES ('new leader')")
    standby.await_rows(ROWS, ["bootstrap", "new leader"])


@needs_replicas
def test_the_primary_stays_while_the_store_moves_its_clients(store: RecipeStore, nodes: tuple[Node, Node]) -> None:
    primary, standby = nodes
    before = [len(node.output()) for node in nodes]

    with Moves(store.cluster) as moves:
        moves.await_moves(5, seconds=TTL_SECONDS + LOOP_WAIT_SECONDS)

    assert (primary.status()["role"], standby.status()["replication_state"]) == ("primary", "streaming")
    for node, start in zip(nodes, before, strict=True):
        assert not re.search("ERROR|WARNING", node.output()[start:]), node.output()[start:]

"""Each client library watches, holds a lease and writes, while three replicas behind one address move their clients."""

import pytest

from tests.etcd.clients.applications import COMMANDS, TTL_SECONDS, running_application
from tests.etcd.clients.recipe_store import running_recipe_store
from tests.etcd.support.moves import Moves, needs_replicas

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600), needs_replicas]

GO_CLIENTS = ("go", "etcdctl", "debian-etcdctl")


@pytest.mark.parametrize("name", COMMANDS)
def test_no_request_fails_and_no_event_is_missed(name, tmp_path):
    with running_recipe_store(tmp_path, tmp_path / "recipes", "read", "write", prefix="") as store:
        variables = store.variables | {"ETCDCTL_CACERT": str(store.folder / "ca.crt")}
        with running_application(name, tmp_path, variables), Moves(store.cluster) as moves:
            # The writes of etcdctl have no lasting connection.
            moves.await_moves(0 if "etcdctl" in name else 3, seconds=1.5 * TTL_SECONDS)
            assert bool(moves.sum_load("unresumableStreams")) != (name in GO_CLIENTS)

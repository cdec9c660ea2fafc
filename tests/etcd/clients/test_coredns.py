"""CoreDNS answers from the store, as examples/recipes/README.md describes."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from tests.etcd.clients.recipe_store import PAGE, login_of, own_address, running_recipe_store
from tests.etcd.support import programs
from tests.etcd.support.moves import Moves, needs_replicas
from tests.recipes.shell import WAIT_SECONDS, Shell, read_commands
from tests.support.waiting import wait_until

START, ADD_RECORD, ASK, ADD_LEASED_RECORD = read_commands("Serve DNS records with CoreDNS", PAGE)


@pytest.mark.timeout(600)
def test_coredns_follows_a_record_and_its_lease(tmp_path: Path) -> None:
    path = f"{programs.require(programs.COREDNS).parent}:{os.environ['PATH']}"
    admin = {**login_of("admin"), "ETCDCTL_DIAL_TIMEOUT": "30s", "ETCDCTL_COMMAND_TIMEOUT": "30s"}
    with (
        running_recipe_store(tmp_path, tmp_path / "recipes", "read", prefix="/skydns/") as store,
        closing(Shell(store.folder, {"PATH": path, "ADDRESS": own_address(1), **store.variables})) as shell,
    ):

        def await_record(address: str, *, longest_ttl: int) -> None:
            def is_answered() -> bool:
                fields = shell.run(ASK).split()
                assert fields[2:] == ["IN", "A", address]
                assert int(fields[1]) <= longest_ttl
                return True

            wait_until(is_answered, what=f"the address {address}", timeout_seconds=WAIT_SECONDS)

        shell.start(START).await_output("^CoreDNS-")
        shell.run(ADD_RECORD, **admin)
        await_record("192.0.2.10", longest_ttl=60)

        # CoreDNS takes the TTL from the lease, which belongs to another user. Its TTL without a lease is 300 s.
        lease = shell.start(ADD_LEASED_RECORD, **admin).await_output(r"^lease (\w+) keepalived")[1]
        await_record("192.0.2.11", longest_ttl=120)

        shell.run(f"etcdctl lease revoke {lease}", **admin)
        wait_until(
            lambda: "status: NXDOMAIN" in shell.run(f"{ASK.strip()} +comments"),
            what="the name is unknown",
            timeout_seconds=WAIT_SECONDS,
        )


@needs_replicas
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_coredns_answers_each_query_while_it_is_moved(tmp_path: Path) -> None:
    path = f"{programs.require(programs.COREDNS).parent}:{os.environ['PATH']}"
    with (
        running_recipe_store(tmp_path, tmp_path / "recipes", "read", prefix="/skydns/") as store,
        closing(Shell(store.folder, {"PATH": path, "ADDRESS": own_address(1), **store.variables})) as shell,
    ):
        shell.start(ADD_LEASED_RECORD, **login_of("admin")).await_output("keepalived")
        shell.start(START).await_output("^CoreDNS-")
        with Moves(store.cluster) as moves:
            while moves.sum_load("movedConnections") < 3:
                assert shell.run(ASK).split()[2:] == ["IN", "A", "192.0.2.11"]

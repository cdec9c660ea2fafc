"""Vault keeps its secrets and its lock on three members with default options, while each member is killed in turn.

Vault replaces its endpoints with the list of members, once, at its start. The test takes `vault` from PATH, or else
fetches it from conda-forge.
"""

import http.client
import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

import pytest

from tests.bench.programs import free_port
from tests.etcd.support.cluster import Cluster, running_cluster
from tests.etcd.support.moves import Moves, needs_replicas
from tests.support.conda_program import fetch_from_conda
from tests.support.go_program import cached
from tests.support.replica.access import write_open_access_file
from tests.support.waiting import wait_until
from tools.testbed.cloud_metadata import SWITCHED_OFF

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1200)]

VERSION: Final = "2.0.1"
PROGRAM: Final = Path(shutil.which("vault") or cached(f"sharedlogkv-tests/vault-{VERSION}/vault"))
WAIT_SECONDS: Final = 90

NO_OUTSIDE_CALLS: Final = {
    "CHECKPOINT_DISABLE": "1",
    **SWITCHED_OFF,
    "SNOWFLAKE_DISABLE_PLATFORM_DETECTION": "true",  # this driver asks each cloud's metadata service when it is loaded
    "DBUS_SESSION_BUS_ADDRESS": "/dev/null",
}


class Vault:
    """One server of Vault, which is told only of the first member."""

    def __init__(self, folder: Path, cluster: Cluster) -> None:
        self.token = ""
        self._address, cluster_address = f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}"
        config = {
            "storage": {"etcd": {"address": cluster.url, "etcd_api": "v3", "ha_enabled": "true"}},
            "listener": {"tcp": {"address": self._address, "cluster_address": cluster_address, "tls_disable": True}},
            "api_addr": f"http://{self._address}",
            "cluster_addr": f"https://{cluster_address}",
            "disable_mlock": True,
            "disable_cache": True,  # so that each read reaches the store
        }
        folder.mkdir()
        (folder / "config.json").write_text(json.dumps(config))
        command = ["setpriv", "--pdeathsig", "KILL", str(PROGRAM), "server", f"-config={folder}/config.json"]
        with (folder / "log").open("wb") as log:
            environ = {"HOME": str(folder), **NO_OUTSIDE_CALLS}
            self._process = subprocess.Popen(command, env=environ, stdout=log, stderr=log)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def ask(self, method: str, path: str, body: object = None) -> Any:
        """Return the document of a response, or True if it has none. Raises `AssertionError` for an error."""
        with closing(http.client.HTTPConnection(self._address, timeout=WAIT_SECONDS)) as connection:
            text = None if body is None else json.dumps(body)
            connection.request(method, f"/v1/{path}", text, {"X-Vault-Token": self.token})
            response = connection.getresponse()
            answer = response.read()
        assert response.status in (HTTPStatus.OK, HTTPStatus.NO_CONTENT), answer
        return json.loads(answer) if answer else True

    def insist(self, method: str, path: str, body: object = None) -> Any:
        """Like `ask`, but repeat the request. Vault passes on the error of a write that a failover has interrupted."""
        return wait_until(lambda: self.ask(method, path, body), what=f"{method} {path}", timeout_seconds=WAIT_SECONDS)

    def await_leadership(self) -> str:
        """Return the time since which this server is the active one."""

        def find_active_time() -> str | None:
            leader = self.ask("GET", "sys/leader")
            return leader["active_time"] if leader["is_self"] and self.ask("GET", "sys/health") else None

        return wait_until(find_active_time, what="Vault is active", timeout_seconds=WAIT_SECONDS)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    fetch_from_conda("vault", VERSION, PROGRAM)
    access = {"SLKV_REPLICA_ACCESS_FILE": str(write_open_access_file(tmp_path / "access.json"))}
    with running_cluster(tmp_path / "cluster", size=3, variables=access) as running:
        yield running


@pytest.fixture
def vaults(tmp_path: Path, cluster: Cluster) -> Iterator[tuple[Vault, Vault]]:
    """An active server with an empty engine `secret/`, and its standby."""
    with ExitStack() as stack:
        active, standby = Vault(tmp_path / "active", cluster), Vault(tmp_path / "standby", cluster)
        for vault in (active, standby):
            stack.callback(vault.kill)
        for vault in (active, standby):
            vault.insist("GET", "sys/init")
        keys = active.ask("PUT", "sys/init", {"secret_shares": 1, "secret_threshold": 1})
        for vault in (active, standby):
            vault.token = keys["root_token"]
            assert not vault.ask("PUT", "sys/unseal", {"key": keys["keys"][0]})["sealed"]
            active.await_leadership()
        active.ask("POST", "sys/mounts/secret", {"type": "kv"})
        yield active, standby


def test_vault_outlives_each_member_and_then_its_active_server(cluster: Cluster, vaults: tuple[Vault, Vault]) -> None:
    active, standby = vaults
    active_since = active.await_leadership()
    secrets = {f"secret/without-{member.port}": {"url": member.url} for member in cluster.members}

    for member, (path, secret) in zip(cluster.members, secrets.items(), strict=True):
        member.kill()
        active.insist("PUT", path, secret)
        assert active.ask("GET", path)["data"] == secret
        member.start()
        cluster.wait_until_healthy(member)
    assert active.await_leadership() == active_since

    active.kill()
    standby.await_leadership()
    assert {path: standby.ask("GET", path)["data"] for path in secrets} == secrets


@needs_replicas
def test_vault_keeps_its_lock_and_fails_no_write_while_it_is_moved(
    cluster: Cluster, vaults: tuple[Vault, Vault]
) -> None:
    active, standby = vaults
    active_since = active.await_leadership()

    with Moves(cluster) as moves:
        while moves.sum_load("movedConnections") < 12:
            assert active.ask("PUT", "secret/moved", {"a": "b"})

    assert active.await_leadership() == active_since
    active.kill()
    standby.await_leadership()

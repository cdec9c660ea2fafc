"""HAProxy in front of a cluster with TLS. It offers both versions of HTTP, and all its clients share one connection."""

import csv
import json
import os
import ssl
import sysconfig
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

import pytest
import websocket

from tests.bench.programs import free_port
from tests.etcd.clients import programs
from tests.etcd.clients.applications import TTL_SECONDS, running_application
from tests.etcd.clients.recipe_store import login_of
from tests.etcd.support.cluster import Cluster, running_cluster
from tests.etcd.support.moves import Moves, needs_replicas
from tests.etcd.support.programs import ETCDCTL
from tests.recipes.shell import WAIT_SECONDS, Shell
from tests.support.replica.access import token_of
from tests.support.waiting import wait_until
from tools.commands import CommandFailed

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

_CONFIGURATION: Final = """
global
    nbthread 1  # each thread has connections of its own
    maxconn 100
    tune.http.maxhdr 200
defaults
    mode http
    timeout connect 30s
    timeout client 5m
    timeout server 5m
frontend clients
    bind 127.0.0.1:{port} ssl crt {folder}/proxy.pem alpn h2,http/1.1
    stats uri /stats
    default_backend store
backend store
    http-reuse always
    option httpchk GET /health
    http-check expect string '"health":"true"'
    default-server ssl ca-file {folder}/ca.crt alpn h2,http/1.1 pool-purge-delay 5m
    server member 127.0.0.1:{member_port} check check-alpn h2,http/1.1 inter 5s ws h1
"""
_CURL: Final = 'curl --silent --show-error --no-buffer --cacert "$ETCDCTL_CACERT"'


@contextmanager
def running_proxy(folder: Path, cluster: Cluster) -> Iterator[Shell]:
    """Yield a shell in which etcdctl and `$URL` use a proxy for the first member. Pass the cluster's folder."""
    root, port = programs.require(programs.UNPACKED_HAPROXY), free_port()
    environ = {
        "PATH": f"{ETCDCTL.parent}:{root}/usr/sbin:{os.environ['PATH']}",
        "URL": f"https://127.0.0.1:{port}",
        "ETCDCTL_ENDPOINTS": f"https://127.0.0.1:{port}",
        "ETCDCTL_CACERT": str(folder / "ca.crt"),
        "ETCDCTL_DIAL_TIMEOUT": "30s",
        "ETCDCTL_COMMAND_TIMEOUT": "30s",
    }
    with closing(Shell(folder, environ)) as shell:
        configuration = _CONFIGURATION.format(folder=folder, port=port, member_port=cluster.members[0].port)
        (folder / "haproxy.cfg").write_text(configuration)
        libraries = f"{root}/usr/lib/{sysconfig.get_config_var('MULTIARCH')}:{root}/usr/lib"
        shell.start("cat tls.crt tls.key > proxy.pem; exec haproxy -db -f haproxy.cfg", LD_LIBRARY_PATH=libraries)
        shell.run(f'{_CURL} --retry 40 --retry-delay 1 --retry-connrefused "$URL/stats"')
        yield shell


@pytest.fixture(scope="module")
def shell(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shell]:
    """The shell of a proxy. Each test has its own keys."""
    folder = tmp_path_factory.mktemp("haproxy")
    with running_cluster(folder, tls=True) as cluster, running_proxy(folder, cluster) as shell:
        yield shell


def read_statistics(shell: Shell) -> dict[str, str]:
    """Return the proxy's figures about the member."""
    rows = csv.DictReader(shell.run(f'{_CURL} "$URL/stats;csv"').splitlines())
    return next(row for row in rows if row["svname"] == "member")


def post(shell: Shell, path: str, body: str, options: str = "") -> dict:
    return json.loads(shell.run(f"{_CURL} {options} $URL{path} --data '{body}'"))


def test_the_health_check_passes(shell: Shell) -> None:
    wait_until(lambda: read_statistics(shell)["check_status"] == "L7OK", what="a check", timeout_seconds=WAIT_SECONDS)
    assert shell.run(f"{_CURL} $URL/readyz") == "ok\n"


@pytest.mark.parametrize("version", ["--http1.1", "--http2"])
def test_grpc_and_the_gateway_share_their_keys(shell: Shell, version: str) -> None:
    assert shell.run("etcdctl put a grpc") == "OK\n"
    assert post(shell, "/v3/kv/range", '{"key":"YQ=="}', version)["kvs"][0]["value"] == "Z3JwYw=="
    post(shell, "/v3/kv/put", '{"key":"YQ==","value":"anNvbg=="}', version)
    assert shell.run("etcdctl get a --print-value-only") == "json\n"


def test_oversized_calls_end_no_watch_of_another_client(shell: Shell) -> None:
    revision = json.loads(shell.run("etcdctl put b first -w json"))["header"]["revision"]
    grpc_watch = shell.start(f"exec etcdctl watch b --rev {revision}")
    json_watch = shell.start(f"""exec {_CURL} $URL/v3/watch --data '{{"create_request":{{"key":"Yg=="}}}}'""")
    grpc_watch.await_output("^first$")
    json_watch.await_output('"created":true')
    connections = read_statistics(shell)["connect"]

    with pytest.raises(CommandFailed, match="received message larger than max"):
        shell.run("head -c 3000000 /dev/zero | etcdctl --max-request-bytes 4000000 put large")
    many_fields = " ".join(f"--header x-{number}:1" for number in range(130))
    assert post(shell, "/v3/kv/range", '{"key":"Yg=="}', many_fields)["count"] == "1"
    shell.run("etcdctl put b second")

    grpc_watch.await_output("^second$")
    json_watch.await_output('"value":"c2Vjb25k"')
    assert read_statistics(shell)["connect"] == connections


def test_a_watch_works_on_a_websocket(shell: Shell) -> None:
    url = shell.run('echo -n "${URL/https/wss}/v3/watch"')
    context = ssl.create_default_context(cafile=shell.folder / "ca.crt")
    with closing(websocket.create_connection(url, WAIT_SECONDS, sslopt={"context": context})) as socket:
        socket.send('{"create_request":{"key":"Yw=="}}')
        assert json.loads(socket.recv())["result"]["created"]
        shell.run("etcdctl put c 1")
        assert json.loads(socket.recv())["result"]["events"][0]["kv"]["value"] == "MQ=="
        socket.send('{"cancel_request":{}}')
        assert json.loads(socket.recv())["result"]["canceled"]


@needs_replicas
def test_the_clients_of_the_proxy_survive_its_moves(tmp_path: Path) -> None:
    with (
        running_cluster(tmp_path, tls=True, users={"admin": token_of("admin")}) as cluster,
        running_proxy(tmp_path, cluster) as shell,
    ):
        variables = {name: shell.run(f"echo -n ${name}") for name in ("ETCDCTL_ENDPOINTS", "ETCDCTL_CACERT")}
        variables |= login_of("admin")
        with (
            running_application("go", tmp_path, variables),
            running_application("etcd3gw", tmp_path, variables),
            running_application("node", tmp_path, variables),
            Moves(cluster) as moves,
        ):
            moves.await_moves(3, seconds=1.5 * TTL_SECONDS)

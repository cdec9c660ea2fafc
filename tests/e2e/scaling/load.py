"""Load from real clients, each in a process of its own, on connections that stay open until the store ends them.

    python -m tests.e2e.scaling.load     build the program with etcd's Go client

All programs (`wrk.lua`, `python_reader.py`, `go/`) behave alike:

- They get the variables of the store's admin Secret, and `LOAD_KEY`, `LOAD_CONNECTIONS` and `LOAD_RATE_FILE`.
- The file has the requests per second of all connections together. They read it five times a second.
- They send the due requests every 0.1 s. Single requests would cost far more CPU than those of a saturated replica.
- They drop requests that are overdue by 0.2 s.
- On SIGINT, their last line is a JSON object that counts the outcomes: `answered`, `overloaded`, or an error's text.
  Each attempt counts, so a client's retry hides no failure.
"""

import base64
import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.etcd.clients.applications import Application, running_application
from tests.support.cluster.kubectl import DATA_PORT, Pod
from tests.support.cluster.store import Store
from tests.support.go_program import build_go, cached

CONNECTIONS = 32
UNLIMITED = 1e9
READ_KEY = "read"
ETCD_PORT = 2379
_HERE = Path(__file__).parent
_GO_PROGRAM = cached("sharedlogkv-e2e/etcd-reader")


@dataclass
class Load:
    """A running program. The counts are known after its end.

    Attributes:
        refused: The requests that a replica answered with `overloaded`.
        failures: The number of all other failed attempts, by error.
    """

    rate_file: Path
    answered: int = 0
    refused: int = 0
    failures: dict[str, int] = field(default_factory=dict)

    def set_rate(self, per_second: float) -> None:
        """Change the rate. Below one request per second and connection, the change takes long to have an effect."""
        draft = self.rate_file.with_suffix(".new")
        draft.write_text(str(per_second))
        draft.replace(self.rate_file)


def put_read_key(store: Store, *, value_bytes: int = 200) -> None:
    """Write the key that `reading` asks for, and wait until all replicas have it."""
    with store.clients() as clients:
        token = clients[0].put(READ_KEY.encode(), b"x" * value_bytes).token
        assert {client.get(READ_KEY.encode(), token=token).status for client in clients} == {200}


def reading(store: Store, client="wrk", *, rate=UNLIMITED, connections=CONNECTIONS, pod: Pod | None = None):
    """Return a context in which `wrk`, `python` or `go` reads one key through the Service, or at one pod."""
    return _running(store, client, {"LOAD_KEY": READ_KEY}, rate, connections, pod)


def listing(store: Store):
    """Return a context in which wrk lists the keys of `change_listed_keys` through the Service."""
    return _running(store, "wrk", {"LOAD_PATH": "/v1/kv?prefix=listed/&limit=1000"}, UNLIMITED, CONNECTIONS, None)


def change_listed_keys(store: Store, operation: str, **fields: str) -> None:
    """Apply `put` or `delete` to 500 keys."""
    with store.through_service()() as client:
        for first in range(0, 500, 100):
            operations = [{operation: f"listed/{number}", **fields} for number in range(first, first + 100)]
            assert client.request("POST", "/v1/txn", body=json.dumps({"then": operations}).encode()).status == 200


def writing(store: Store, *, rate=UNLIMITED, connections=CONNECTIONS):
    """Return a context in which wrk writes one key through the Service."""
    return _running(store, "wrk", {"LOAD_KEY": "written", "LOAD_VALUE": "x" * 100}, rate, connections, None)


@contextmanager
def running_etcd_applications(store: Store, folder: Path) -> Iterator[dict[str, Application]]:
    """Yield applications that watch, hold a lease and write through the Service. They are checked at the end."""
    access = _read_access(store, None)
    (folder / "ca.crt").write_text(access["SLKV_CA"])
    access["ETCDCTL_CACERT"] = str(folder / "ca.crt")
    with ExitStack() as stack:
        yield {
            name: stack.enter_context(running_application(name, folder, access)) for name in ("etcd3gw", "node", "go")
        }


@contextmanager
def _running(
    store: Store, client: str, variables: dict[str, str], rate: float, connections: int, pod: Pod | None
) -> Iterator[Load]:
    assert store.cluster.environment.testbed, "the load must reach the Service: deselect this test by -m 'not faults'"
    environ = {**os.environ, **_read_access(store, pod), **variables, "LOAD_CONNECTIONS": str(connections)}
    wrk = ["wrk", "--threads=1", f"--connections={connections}", "--duration=1h", "--timeout=15s"]
    command = {
        "wrk": [*wrk, f"--script={_HERE / 'wrk.lua'}", environ["SLKV_URL"]],
        "python": [sys.executable, "-m", "tests.e2e.scaling.python_reader"],
        "go": [_GO_PROGRAM],
    }[client]
    with tempfile.TemporaryDirectory() as folder:
        load = Load(Path(folder, "rate"))
        load.set_rate(rate)
        environ["LOAD_RATE_FILE"] = str(load.rate_file)
        with subprocess.Popen(command, env=environ, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield load
                process.send_signal(signal.SIGINT)
                output, _ = process.communicate(timeout=60)
            finally:
                process.kill()
    assert process.returncode == 0, f"{client} ended with status {process.returncode}: {output}"
    outcomes = json.loads(output.splitlines()[-1])
    load.answered, load.refused = outcomes.pop("answered", 0), outcomes.pop("overloaded", 0)
    load.failures = outcomes
    assert load.answered, f"{client} got no answer: {output}"


def _read_access(store: Store, pod: Pod | None) -> dict[str, str]:
    secret = store.cluster.request("GET", f"/api/v1/namespaces/{store.namespace}/secrets/{store.name}-admin")
    access = {name: base64.b64decode(value).decode() for name, value in secret["data"].items() if name.isupper()}
    if pod:
        access |= {"SLKV_URL": f"https://{pod.ip}:{DATA_PORT}", "ETCDCTL_ENDPOINTS": f"https://{pod.ip}:{ETCD_PORT}"}
    credentials = store.credentials()
    return {**access, "SLKV_CA": credentials.ca, "LOAD_SERVER_NAME": credentials.server_name}


if __name__ == "__main__":
    build_go(_HERE / "go", _GO_PROGRAM)

"""Clients that use a store through its Service while it moves. None of them is restarted.

`python_client.py` and `etcd_client/` behave alike. They get the variables of the store's admin Secret. Their arguments
are their number, the number of their first operation, and the keys. They send linearizable reads, writes and
conditional writes, one after the other, and print a history in the format of `tests.chaos.history`.
"""

import base64
import http.client
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from tests.chaos import history
from tests.chaos.linearizability import check_linearizability
from tests.e2e.move.process import Process, running
from tests.e2e.move.programs import ETCD_CLIENT
from tests.support.cluster.store import Store
from tests.support.replica.cli import build_environ
from tests.support.replica.client_threads import ClientThreads
from tests.support.waiting import wait_until
from tests.upgrade.releases import RELEASE_0_4

REGISTERS = [f"register/{number}" for number in range(5)]
PROGRESS_SECONDS = 180
_OPERATIONS_PER_CLIENT = 10**8
_HERE = Path(__file__).parent


def build_admin_environ(store: Store) -> dict[str, str]:
    """Return an environment with the variables of the store's admin Secret, and its CA."""
    secret = store.cluster.get("secret", f"{store.name}-admin", namespace=store.namespace)["data"]
    variables = {name: base64.b64decode(value).decode() for name, value in secret.items() if name.isupper()}
    return build_environ(**variables | {"SLKV_CA": store.credentials().ca})


def _list_pythons(store: Store) -> dict[str, dict[str, str]]:
    """Return an environment with today's client, and one with the last release's if the clone has its commit."""
    environ = build_admin_environ(store)
    if not RELEASE_0_4.is_in_history:
        return {"python": environ}
    return {"python": environ, "released-python": {**environ, "PYTHONPATH": str(RELEASE_0_4.unpack() / "client")}}


def _await_more(count: Callable[[], int], what: str) -> None:
    wanted = count() + 10
    wait_until(lambda: count() >= wanted, what=what, timeout_seconds=PROGRESS_SECONDS, every_seconds=0.5)


@dataclass(frozen=True)
class Clients:
    """Running programs that share the registers."""

    processes: Mapping[str, Process]
    folder: Path

    def await_writes(self) -> None:
        """Wait until each client gets further acknowledgements."""
        for name, process in self.processes.items():
            _await_more(partial(self._count_writes, process), f"{name} writes")

    def check_history(self) -> None:
        """Stop the clients, and check that their common history is linearizable."""
        lines = {name: process.stop() for name, process in self.processes.items()}
        for name, own in lines.items():
            operations = history.operations(map(history.decode, own))
            unanswered = [each.end.why for each in operations if each.outcome != "ok"]
            print(f"{name}: {len(operations)} requests, {len(unanswered)} without an answer: {set(unanswered)}")
        file = self.folder / "history.jsonl"
        file.write_text("".join(f"{line}\n" for own in lines.values() for line in own))
        verdict = check_linearizability(file)
        assert (verdict.keys, verdict.failures) == (len(REGISTERS), [])

    @staticmethod
    def _count_writes(process: Process) -> int:
        operations = history.operations(map(history.decode, process.read_lines()))
        return len(list(history.acknowledged(operations)))


@contextmanager
def running_clients(store: Store, folder: Path) -> Iterator[Clients]:
    """Yield the Python clients and etcd's Go client, once they write."""
    pythons = _list_pythons(store)
    programs = {name: ([sys.executable, "-P", _HERE / "python_client.py"], each) for name, each in pythons.items()}
    programs["go"] = ([ETCD_CLIENT], pythons["python"])
    with ExitStack() as stack:
        processes = {}
        for number, (name, (program, environ)) in enumerate(programs.items()):
            command = [*program, str(number), str(number * _OPERATIONS_PER_CLIENT), *REGISTERS]
            processes[name] = stack.enter_context(running(command, environ, folder / f"{name}.jsonl"))
        clients = Clients(processes, folder)
        clients.await_writes()
        yield clients


@contextmanager
def holding_locks(store: Store, folder: Path) -> Iterator[None]:
    """Let each Python client hold a lock during the block, and check that it still has the lock afterwards."""
    with ExitStack() as stack:
        holders = []
        for name, environ in _list_pythons(store).items():
            command = [sys.executable, "-P", _HERE / "lock_holder.py", f"locks/{name}"]
            holders.append(stack.enter_context(running(command, environ, folder / f"{name}-lock.txt")))

        def await_guarded_writes() -> None:
            for holder in holders:
                _await_more(lambda holder=holder: len(holder.read_lines()), "the lock's holder writes")

        await_guarded_writes()
        yield
        await_guarded_writes()
        for holder in holders:
            holder.stop()


class EventualReaders(ClientThreads):
    """Two readers of one key, which never retry. One keeps its connection, and the other connects for each read."""

    def __init__(self, store: Store, key: bytes, value: bytes) -> None:
        self._connect, self._key, self._value = store.through_service(), key, value
        self._answered = {"kept": 0, "new": 0}
        self._missed: list[str] = []
        super().__init__("reader", [partial(self._read, connection) for connection in self._answered])

    def check(self) -> None:
        """Wait for further reads, and check that none was ever missed."""
        _await_more(lambda: min(self._answered.values()) + len(self._missed), "the readers go on")
        assert not self._missed, "\n".join([f"{len(self._missed)} missed reads:", *self._missed[:5], self._missed[-1]])

    def _read(self, connection: str) -> None:
        with self._connect() as client:
            while not self._stop.wait(0.05):
                try:
                    reply = client.get(self._key, consistency="eventual")
                    outcome: object = reply.body if reply.status == 200 else reply
                except (OSError, http.client.HTTPException) as error:
                    outcome = error
                if outcome == self._value:
                    self._answered[connection] += 1
                else:
                    self._missed.append(f"{time.strftime('%T')}, {connection} connection: {outcome!r}")
                if connection == "new":
                    client.close()

"""Run a command with a Kafka broker of its own, which is a plain process on a loopback address.

    python -m tests.support.log.kafka_broker COMMAND...

The command finds the broker's address in `SLKV_KAFKA`. It needs no root, and several runs do not disturb each other:
each broker has its own address, ports and data folder, and ends with the command. Without a command, this
program only fetches Kafka.
"""

import os
import secrets
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

from confluent_kafka import KafkaException, Producer

from tools.testbed import build, kafka, machine, steps
from tools.testbed.errors import TestbedError
from tools.testbed.processes import wait_for

LOG: Final = Path(__file__).parents[3] / "build/log/kafka.log"
START_SECONDS: Final = 120.0


@dataclass(frozen=True, slots=True)
class SaslListener:
    """A second listener, with SASL_SSL. `configure` gets the broker's IP address, and returns further properties."""

    port: int
    configure: Callable[[str], str]
    java_options: Sequence[str]


class Broker:
    """A broker's process, which keeps its address and its data from one start to the next.

    Attributes:
        host: the IP address of all listeners.
        ports: the port of each listener, by name.
        data: the folder with its logs and its metadata.
    """

    def __init__(self, folder: Path, log: BinaryIO, host: str, listeners: Mapping[str, int]) -> None:
        wanted = {"PLAINTEXT": 0, "CONTROLLER": 0, **listeners}
        free = _free_ports(host, len(wanted))
        self.host = host
        self.ports = {name: port or other for (name, port), other in zip(wanted.items(), free, strict=True)}
        self._settings = folder / "broker.properties"
        self._log = log
        self._process: subprocess.Popen[bytes] | None = None
        self.data = folder / "data"
        kafka.write_storage(self.data, 1)
        self._settings.write_text(
            f"{kafka.common_properties(1, brokers=1, data=self.data)}"
            f"controller.quorum.voters=1@{self.address('CONTROLLER')}\n"
            f"listeners={','.join(f'{name}://{self.address(name)}' for name in self.ports)}\n"
        )

    def address(self, listener: str = "PLAINTEXT") -> str:
        """Return a listener's `host:port`."""
        return f"{self.host}:{self.ports[listener]}"

    def start(self, java: Sequence[str], properties: str = "") -> None:
        """Start the process with the words of `kafka.java`, and wait until it serves. `properties` are added for good.

        Raises:
            TestbedError: the broker does not start.
        """
        with self._settings.open("a") as settings:
            settings.write(properties)
        log = self._log.fileno()
        begin = os.fstat(log).st_size
        # The broker ends with this thread, however that ends. Ctrl-C does not reach the broker, because the tests need
        # it to clean up.
        command = ["setpriv", "--pdeathsig", "KILL", *java, "kafka.Kafka", str(self._settings)]
        process = self._process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

        def started() -> bool:
            if process.poll() is not None:
                raise TestbedError(f"the Kafka broker ended as it started; see {self._log.name}")
            return kafka.STARTED in os.pread(log, os.fstat(log).st_size, begin)

        wait_for("the Kafka broker to start", started, timeout_seconds=START_SECONDS)
        _await_transaction_coordinator(self.address())

    def stop(self, how: signal.Signals) -> None:
        """Send the signal, and wait until the process has ended."""
        if self._process is not None:
            self._process.send_signal(how)
            self._process.wait(START_SECONDS)


@contextmanager
def prepare_broker(kind: str | None, host: str | None, listeners: Mapping[str, int]) -> Iterator[Broker]:
    """Yield a broker that is not started yet, and kill it at the end.

    Args:
        kind: a word for the name of the log file, because brokers of different kinds may run at the same time.
        host: the IP address; a loopback address by default.
        listeners: the port of each listener beside PLAINTEXT and CONTROLLER, or 0 for a free port.

    Raises:
        TestbedError: Java or Kafka cannot be fetched.
    """
    fetch_kafka()
    log_file = LOG.with_stem("-".join(filter(None, [LOG.stem, kind, host])))
    # An address that no other program uses: on 127.0.0.1, a free port could be taken before the broker binds it.
    host = host or "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    log_file.parent.mkdir(parents=True, exist_ok=True)
    log_file.unlink(missing_ok=True)  # the broker of another run may write to the old file
    with tempfile.TemporaryDirectory(prefix="sharedlogkv-kafka-") as folder, log_file.open("w+b") as log:
        prepared = Broker(Path(folder), log, host, listeners)
        try:
            yield prepared
        finally:
            prepared.stop(signal.SIGKILL)


@contextmanager
def broker(sasl: SaslListener | None = None, *, host: str | None = None) -> Iterator[str]:
    """Start a broker, yield its address as `host:port`, and end it. The default host is a loopback address.

    Raises:
        TestbedError: Java or Kafka cannot be fetched, or the broker does not start.
    """
    with prepare_broker(sasl and "sasl", host, {"SASL_SSL": sasl.port} if sasl else {}) as prepared:
        if sasl:
            prepared.start(kafka.java(*sasl.java_options), sasl.configure(prepared.host))
        else:
            prepared.start(kafka.java())
        yield prepared.address()


def fetch_kafka() -> None:
    """Fetch Java and Kafka into the testbed's cache unless they are there."""
    plan = steps.kafka_plan()
    if build.find_outdated(plan):
        build.build(plan, running=machine.instances())


def _free_ports(host: str, count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((host, 0))) for _ in range(count)]
        return [server.getsockname()[1] for server in sockets]


def _await_transaction_coordinator(address: str) -> None:
    """Make a new broker create its transaction log, which replicas need to elect a leader, and wait for it.

    On a slow machine, this takes longer than a test waits for its first leader.

    Raises:
        TestbedError: the broker has no coordinator in time.
    """
    producer = Producer({"bootstrap.servers": address, "transactional.id": "await-coordinator", "log_level": 0})
    try:
        producer.init_transactions(START_SECONDS)
    except KafkaException as error:
        raise TestbedError(f"the Kafka broker has no transaction coordinator: {error}") from error


def main() -> int:
    """Run the command of the command line beside a broker, and return its exit status."""
    try:
        if not sys.argv[1:]:
            fetch_kafka()
            return 0
        with broker() as address:
            process = subprocess.Popen(sys.argv[1:], env={**os.environ, "SLKV_KAFKA": address})
            # The terminal sends Ctrl-C to both processes; `kill` reaches this one only.
            signal.signal(signal.SIGINT, signal.SIG_IGN)
            signal.signal(signal.SIGTERM, lambda *_: process.send_signal(signal.SIGINT))
            status = process.wait()
    except TestbedError as error:
        print(f"{error}\nThe broker's log is {LOG}", file=sys.stderr)
        return 1
    if status:
        print(f"The Kafka broker's log is {LOG}", file=sys.stderr)
    return status


if __name__ == "__main__":
    sys.exit(main())

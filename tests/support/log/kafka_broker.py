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
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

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


@contextmanager
def broker(sasl: SaslListener | None = None, *, host: str | None = None) -> Iterator[str]:
    """Start a broker, yield its address as `host:port`, and end it. The default host is a loopback address.

    Raises:
        TestbedError: Java or Kafka cannot be fetched, or the broker does not start.
    """
    fetch_kafka()
    # Brokers of different kinds may run at the same time.
    log_file = LOG.with_stem("-".join(filter(None, [LOG.stem, sasl and "sasl", host])))
    # An address that no other program uses: on 127.0.0.1, a free port could be taken before the broker binds it.
    host = host or "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
    port, controller_port = _free_ports(host, 2)
    log_file.parent.mkdir(parents=True, exist_ok=True)
    log_file.unlink(missing_ok=True)  # the broker of another run may write to the old file
    with tempfile.TemporaryDirectory(prefix="sharedlogkv-kafka-") as folder, log_file.open("w+b") as log:
        data, settings = Path(folder, "data"), Path(folder, "broker.properties")
        kafka.write_storage(data, 1)
        more = f",SASL_SSL://{host}:{sasl.port}\n{sasl.configure(host)}" if sasl else ""
        settings.write_text(
            f"{kafka.common_properties(1, brokers=1, data=data)}"
            f"controller.quorum.voters=1@{host}:{controller_port}\n"
            f"listeners=PLAINTEXT://{host}:{port},CONTROLLER://{host}:{controller_port}{more}\n"
        )
        java = kafka.java(*sasl.java_options) if sasl else kafka.java()
        # The broker ends with this process, however that ends. Ctrl-C does not reach the broker, because the tests need
        # it to clean up.
        command = ["setpriv", "--pdeathsig", "KILL", *java, "kafka.Kafka", str(settings)]
        process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

        def started() -> bool:
            if process.poll() is not None:
                raise TestbedError("the Kafka broker ended as it started")
            return kafka.STARTED in os.pread(log.fileno(), os.fstat(log.fileno()).st_size, 0)

        try:
            wait_for("the Kafka broker to start", started, timeout_seconds=START_SECONDS)
            yield f"{host}:{port}"
        finally:
            process.kill()
            process.wait()


def fetch_kafka() -> None:
    """Fetch Java and Kafka into the testbed's cache unless they are there."""
    plan = steps.kafka_plan()
    if build.find_outdated(plan):
        build.build(plan, running=machine.instances())


def _free_ports(host: str, count: int) -> list[int]:
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server((host, 0))) for _ in range(count)]
        return [server.getsockname()[1] for server in sockets]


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

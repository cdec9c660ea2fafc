"""Three zones in a testbed. A zone is the network of one broker, which the servers of that zone share.

Packets between zones are delayed at the receiver, because TCP holds back small writes while the sender still has a
packet. The benchmark's own network has no distance to any zone. So a client is in the zone of the server that it uses.
"""

import os
import socket
import statistics
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final, TypeVar

from tests.bench.programs import Place, Program, require_program
from tests.support.go_program import cached
from tests.support.waiting import wait_until
from tools.commands import run
from tools.testbed import layout, network

T = TypeVar("T")

ROUND_TRIP_MS: Final = 2
ZONES: Final = (1, 2, 3)
_PROGRAM: Final = cached("sharedlogkv-bench/delay")


def build() -> None:
    """Compile the program that delays packets."""
    _PROGRAM.parent.mkdir(parents=True, exist_ok=True)
    run("gcc", "-O2", "-Wall", "-o", str(_PROGRAM), str(Path(__file__).with_name("delay.c")))


def find_place(zone: int) -> Place:
    """Return the place of a server beside the broker with this number."""
    launcher = network.enter(_find_testbed(), layout.broker_name(zone))
    return Place(layout.broker_ip(zone), tuple(launcher), layout.zone(zone))


def call_in(zone: int, function: Callable[[], T]) -> T:
    """Call a function whose sockets are in a zone."""
    return network.call_in(_find_testbed(), layout.broker_name(zone), function)


@contextmanager
def separate_zones(folder: Path) -> Iterator[None]:
    """Delay all packets between the zones during the block. `folder` is for logs."""
    with ExitStack() as stack:
        for zone in ZONES:
            stack.enter_context(_delay_arrivals(zone, folder))
        yield


def measure_round_trip_ms(zone: int, other: int) -> float:
    """Return the median time of TCP's handshake between two zones."""
    with call_in(other, lambda: socket.create_server((layout.broker_ip(other), 0))) as server:

        def connect() -> float:
            with socket.socket() as client:
                began_at = time.perf_counter()
                client.connect(server.getsockname())
                return 1000 * (time.perf_counter() - began_at)

        return call_in(zone, lambda: statistics.median(connect() for _ in range(50)))


@contextmanager
def _delay_arrivals(zone: int, folder: Path) -> Iterator[None]:
    launcher = find_place(zone).launcher
    # A real network does not wait for a processor, so the program has real-time priority.
    command = [*launcher, "chrt", "--fifo", "1", str(_PROGRAM), str(1000 * ROUND_TRIP_MS // 2)]
    senders = ",".join(layout.broker_ip(other) for other in ZONES if other != zone)
    iptables = (*launcher, require_program("iptables"), "--table", "mangle")
    rule = ("INPUT", "--source", senders, "--jump", "NFQUEUE", "--queue-num", "0", "--queue-bypass")
    with Program("delay", command, log=folder / f"delay-{zone}.log") as delay:

        def is_ready() -> bool:
            delay.require_running()
            return "ready" in delay.read_output()

        wait_until(is_ready, what="the queue of delayed packets", timeout_seconds=20)
        run(*iptables, "--append", *rule)
        try:
            yield
            delay.require_running()  # Without the program, packets pass at once.
        finally:
            run(*iptables, "--delete", *rule)


def _find_testbed() -> layout.Instance:
    return layout.Instance(os.environ["TESTBED_NAME"])

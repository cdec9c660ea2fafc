"""Transactions of one condition and one put, from etcd's client library, spread over three servers.

Each connection writes a key of its own, on the condition that the key still has the revision of the previous write.
So every condition must hold. A failed condition ends the benchmark with an error that counts the affected connections.
"""

from typing import Final

from tests.bench import load
from tests.bench.figures import Figure
from tests.bench.load import Load, compare_loads
from tests.bench.rounds import run_rounds
from tests.bench.sides import Side, format_urls, run_sides
from tests.bench.site import Site

CONNECTIONS: Final = 64
ROUNDS: Final = 7
SECONDS: Final = 1.0


def measure(site: Site) -> list[Figure]:
    """Return the figure of transactions."""
    with run_sides(site, "transactions", size=3) as sides:
        runs = run_rounds(sides, _drive, rounds=ROUNDS)
    return [compare_loads(runs, name="transaction", title=f"transaction, 3 servers, {CONNECTIONS} connections")]


def _drive(side: Side) -> Load:
    return load.drive(
        format_urls(side.etcd_ports), "transaction", connections=CONNECTIONS, seconds=SECONDS, warm_up_seconds=0.2
    )

"""Reads of one key from etcd's own benchmark program.

With three servers, the result is the rate of linearizable reads, which are the default of etcd's clients. A lone client
uses a follower, which must ask its leader for a read index. etcd's leader confirms it by a round of heartbeats, and
ours has a lease.

The client can't keep one server busy. So with one server, the result is the number of responses for each second of the
server's processor time. The server has one processor, and the client the other.
"""

import base64
import json
from collections.abc import Iterator
from typing import Final

from tests.bench import etcd_benchmark
from tests.bench.errors import BenchError
from tests.bench.etcd_benchmark import CONNECTIONS, VALUE_BYTES
from tests.bench.figures import Figure, compare_sides
from tests.bench.load import Load, compare_loads
from tests.bench.programs import CLIENT_CORE, SERVER_CORE
from tests.bench.rounds import run_rounds
from tests.bench.sides import Side, Sides, list_ports, run_sides
from tests.bench.site import Site
from tests.support.replica.client import ReplicaClient

RANGES: Final = {1: 500, 1000: 8000}
"""The reads of one run, by the number of clients."""
ROUNDS: Final = 5
_KEY: Final = "greeting"


def measure(site: Site) -> Iterator[Figure]:
    """Yield the rates of three servers, and the responses for each CPU second of one."""
    with run_sides(site, "ranges-3", size=3) as sides:
        _put_key(sides)
        for clients in RANGES:
            yield _compare_rates(site, sides, clients)
    with run_sides(site, "ranges-1", size=1, core=SERVER_CORE) as sides:
        _put_key(sides)
        for consistency in ("serializable", "linearizable"):
            yield _compare_cpu(site, sides, consistency)


def _compare_rates(site: Site, sides: Sides, clients: int) -> Figure:
    title = f"linearizable range, 3 servers, clients: {clients:,}"
    site.say(title)
    runs = run_rounds(sides, lambda side: _read(side, "linearizable", clients), rounds=ROUNDS)
    return compare_loads(runs, name=f"range-3-{clients}", title=title)


def _compare_cpu(site: Site, sides: Sides, consistency: str) -> Figure:
    title = f"{consistency} range, 1 server"
    site.say(title)

    def run(side: Side) -> float:
        before = side.cpu_seconds()
        return _read(side, consistency, 1000, core=CLIENT_CORE).requests / (side.cpu_seconds() - before)

    runs = run_rounds(sides, run, rounds=ROUNDS)
    return compare_sides(runs, name=f"range-{consistency}-cpu", title=title, unit="/CPU s")


def _read(side: Side, consistency: str, clients: int, *, core: int | None = None) -> Load:
    crowd = (f"--clients={clients}", f"--conns={min(clients, CONNECTIONS)}")
    arguments = ("range", _KEY, f"--consistency={consistency[0]}", f"--total={RANGES[clients]}", *crowd)
    return etcd_benchmark.run(list_ports(side)[::-1], arguments, results=RANGES[clients], core=core)


def _put_key(sides: Sides) -> None:
    """Write the key that the ranges read. The benchmark program would not notice a missing key."""
    key, value = (base64.b64encode(part).decode() for part in (_KEY.encode(), b"x" * VALUE_BYTES))
    for side in sides.values():
        with ReplicaClient("127.0.0.1", side.etcd_ports[0]) as client:
            client.request("POST", "/v3/kv/put", body=json.dumps({"key": key, "value": value}).encode())
            found = client.request("POST", "/v3/kv/range", body=json.dumps({"key": key}).encode()).json()
        if [entry["value"] for entry in found.get("kvs", ())] != [value]:
            raise BenchError(f"the key {_KEY} was not stored: {found}")

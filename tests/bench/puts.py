"""Acknowledged puts from etcd's own benchmark program, with keys of 8 bytes and values of 256.

A lone client uses the leader. More clients are spread over all servers, so both sides forward two thirds of the writes.
1,000 clients share 100 connections, as in the benchmark that etcd publishes. A connection for each would cost etcd and
its client much more processor time, because gRPC could not send several requests in one packet.

An acknowledgement means different things. etcd has flushed its log to the disk. Kafka has the record on every in-sync
replica, and leaves flushing to the operating system. So further cases set `flush.messages=1` on the topic. Their ratio
depends on the disk.

The rounds of a lone client also have a run of bare appends, to a topic with the same settings.

Source of etcd's benchmark: https://etcd.io/docs/v3.6/op-guide/performance/
"""

import functools
import operator
from collections.abc import Iterator
from typing import Final

from tests.bench import etcd_benchmark, load
from tests.bench.bare_append import APPEND, drive_appends
from tests.bench.etcd_benchmark import CONNECTIONS, VALUE_BYTES
from tests.bench.figures import Figure
from tests.bench.group import Group
from tests.bench.load import Load, compare_latencies, compare_loads
from tests.bench.rounds import OURS, run_rounds
from tests.bench.sides import Side, Sides, list_ports, run_sides, select_stores
from tests.bench.site import TOPIC_CONFIG, Site

PUTS: Final = {1: 300, 64: 3000, 1000: 8000}
"""The puts of one run, by the number of clients."""
ROUNDS: Final = {1: 7, 64: 7, 1000: 4}
FLUSH_ROUNDS: Final = 3
HTTP_CONNECTIONS: Final = 1000
HTTP_ROUNDS: Final = 3
HTTP_SECONDS: Final = 1.5


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of three servers, of one, and of three that flush."""
    with run_sides(site, "put-3", size=3) as sides:
        for clients in (1000, 64):
            yield _compare(site, sides, "put-3", clients, rounds=ROUNDS[clients])
        yield from _compare_with_floor(site, sides, size=3)
        yield _measure_http(site, sides)
    with run_sides(site, "put-1", size=1) as sides:
        yield _compare(site, sides, "put-1", 1000, rounds=ROUNDS[1000])
        yield from _compare_with_floor(site, sides, size=1)
    with run_sides(site, "put-3-flush", size=3, topic_config={**TOPIC_CONFIG, "flush.messages": "1"}) as sides:
        for clients in (1000, 1):
            yield _compare(site, sides, "put-3-flush", clients, rounds=FLUSH_ROUNDS)


def _compare(site: Site, sides: Sides, name: str, clients: int, *, rounds: int) -> Figure:
    title = f"{name}, clients: {clients:,}"
    site.say(title)
    runs = run_rounds(sides, lambda side: _put(side, clients), rounds=rounds)
    return compare_loads(runs, name=f"{name}-{clients}", title=title)


def _compare_with_floor(site: Site, sides: Sides, *, size: int) -> Iterator[Figure]:
    title = f"put-{size}, clients: 1"
    site.say(title)
    with site.new_topic(copies=size) as topic:
        loads = {name: functools.partial(_put, side, 1) for name, side in sides.items()}
        loads[APPEND] = functools.partial(drive_appends, site, topic, count=PUTS[1], value_bytes=VALUE_BYTES)
        runs = run_rounds(loads, operator.call, rounds=ROUNDS[1])
    yield compare_loads(runs, name=f"put-{size}-1", title=title)
    yield compare_latencies(runs, name=f"put-{size}-1-p50", title=title)
    yield compare_latencies({OURS: runs[APPEND]}, name=f"append-{size}", title=f"bare append, brokers: {size}")


def _put(side: Side, clients: int) -> Load:
    puts = PUTS[clients]
    keys = ("--key-size=8", "--sequential-keys", f"--key-space-size={puts}", f"--val-size={VALUE_BYTES}")
    arguments = ("put", *keys, f"--total={puts}", f"--clients={clients}", f"--conns={min(clients, CONNECTIONS)}")
    return etcd_benchmark.run(list_ports(side), arguments, results=puts)


def _measure_http(site: Site, sides: Sides) -> Figure:
    """Return the rate of the HTTP API with values of 100 bytes. Its client is cheaper, so etcd is no peer for it."""
    title = f"put over HTTP, 3 replicas, {HTTP_CONNECTIONS:,} connections"
    site.say(title)

    def run(store: Group) -> Load:
        return load.drive(store.url, "put", connections=HTTP_CONNECTIONS, seconds=HTTP_SECONDS, warm_up_seconds=0.5)

    runs = run_rounds(select_stores(sides), run, rounds=HTTP_ROUNDS, warms_up=False)
    return compare_loads(runs, name="http-put", title=title)

"""Puts across three zones with a round trip of 2 ms. Each zone has one broker and one server of each side.

A store's first leader is in another zone than the partition's broker, as in two of three new stores. The benchmark
moves no leader. It only waits until our store has placed its leader, with its default settings.

A client is in the zone of the server that it uses. The loads come from etcd's client library:

- One client puts at the leader, and waits for each answer. These rounds include the bare appends.
- The leader gets 100 puts a second at random times, so a put may have to wait for the batch in flight.
- The same puts are spread over the servers of all zones, which forward two thirds of them.
"""

import functools
import operator
from collections.abc import Iterator
from typing import Final

from tests.bench import load, zone_network
from tests.bench.bare_append import APPEND, drive_appends
from tests.bench.figures import Figure, summarize_runs
from tests.bench.load import Load, compare_latencies
from tests.bench.rounds import OURS, run_rounds
from tests.bench.sides import Side, Sides, run_sides, select_stores
from tests.bench.site import VALUE_BYTES, Site
from tests.support.waiting import wait_until

ROUNDS: Final = 5
SECONDS: Final = 1.0
APPENDS: Final = 100
PUTS_PER_SECOND: Final = 100
_PLACEMENT_SECONDS: Final = 120.0
_NEAR, _FAR, _THIRD = zone_network.ZONES  # The first broker leads the partitions.
_FAR_APPEND: Final = "far append"


def measure(site: Site) -> Iterator[Figure]:
    """Yield the median times of puts and of bare appends. This needs a testbed with three brokers."""
    places = [zone_network.find_place(zone) for zone in (_FAR, _NEAR, _THIRD)]
    with run_sides(site, "zones", size=3, places=places) as sides, zone_network.separate_zones(site.folder):
        _await_placement(site, sides)
        round_trip_ms = zone_network.measure_round_trip_ms(_FAR, _NEAR)
        figures = [
            summarize_runs([round_trip_ms], name="zones-round-trip", title="zones: round trip", unit="ms"),
            *_compare_with_floor(site, sides),
            _compare_at_random(sides, "zones-put-leader", "the leader", is_spread=False),
            _compare_at_random(sides, "zones-put-spread", "all servers", is_spread=True),
        ]
    yield from figures  # They are valid only if the delay has lasted until now.


def _await_placement(site: Site, sides: Sides) -> None:
    near = zone_network.find_place(_NEAR).host
    what = "our leader to be in the zone of the partition's broker"
    wait_until(
        lambda: sides[OURS].await_leader()[0].host == near,
        what=what,
        timeout_seconds=_PLACEMENT_SECONDS,
        every_seconds=0.5,
    )
    for name, store in select_stores(sides).items():
        site.say(f"{name}: the leader is {'beside' if store.await_leader()[0].host == near else 'far from'} the broker")


def _compare_with_floor(site: Site, sides: Sides) -> Iterator[Figure]:
    with site.new_topic(copies=3) as topic:
        loads = {name: functools.partial(_put, side) for name, side in sides.items()}
        append = functools.partial(drive_appends, site, topic, count=APPENDS, value_bytes=VALUE_BYTES)
        for name, zone in ((APPEND, _NEAR), (_FAR_APPEND, _FAR)):
            loads[name] = functools.partial(zone_network.call_in, zone, append)
        runs = run_rounds(loads, operator.call, rounds=ROUNDS)
    yield compare_latencies(runs, name="zones-put-1", title="zones: puts of 1 client at the leader")
    yield compare_latencies({OURS: runs[APPEND]}, name="zones-append", title="zones: bare append beside the broker")
    yield compare_latencies(
        {OURS: runs[_FAR_APPEND]}, name="zones-append-far", title="zones: bare append from another zone"
    )


def _compare_at_random(sides: Sides, name: str, receivers: str, *, is_spread: bool) -> Figure:
    put = functools.partial(_put, rate=PUTS_PER_SECOND, is_spread=is_spread)
    runs = run_rounds(sides, put, rounds=ROUNDS, warms_up=False)
    return compare_latencies(runs, name=name, title=f"zones: {PUTS_PER_SECOND} puts a second at {receivers}")


def _put(side: Side, *, rate: int = 0, is_spread: bool = False) -> Load:
    leader, _ = side.await_leader()
    servers = zip(side.servers, side.etcd_ports, strict=True)
    urls = [f"etcd://{server.host}:{port}" for server, port in servers if is_spread or server is leader]
    return load.drive(",".join(urls), "put", connections=len(urls), seconds=SECONDS, rate=rate, warm_up_seconds=0)

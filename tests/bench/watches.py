"""The time from a put to its event at the watchers of a follower, with etcd's client library on both sides.

Each side has three servers. The leader gets puts on a fixed schedule, each to a new key, so a slow answer does not
lower the load. All watchers follow the same prefix at one follower, each on its own connection. Writers and watchers
are in one process, so they share a clock.

The time from the acknowledgement is negative if the event arrives first, and a slow acknowledgement shortens it. So
the time from sending the put is reported too. An event is missing if it has not arrived 10 s after the last put.
"""

import functools
import operator
from collections.abc import Iterator
from typing import Final

from tests.bench import load
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, compare_sides
from tests.bench.group import Group
from tests.bench.load import Delivery
from tests.bench.rounds import Runs, run_rounds, select
from tests.bench.sides import Side, format_urls, list_ports, run_sides, select_stores
from tests.bench.site import Site

WRITES_PER_SECOND: Final = 50
WATCHERS: Final = 1000
SECONDS: Final = 3.0
FAN_OUT_ROUNDS: Final = 3
LONE_ROUNDS: Final = 7
LONE_SECONDS: Final = 1.0


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of one watcher, of many, and of many that use the HTTP API."""
    to_one = functools.partial(_deliver, watchers=1, seconds=LONE_SECONDS, warm_up_seconds=0.2)
    to_many = functools.partial(_deliver, watchers=WATCHERS, seconds=SECONDS)
    with run_sides(site, "watches", size=3) as sides:
        site.say("one watcher")
        yield from latency_figures(run_rounds(sides, to_one, rounds=LONE_ROUNDS))
        site.say(f"{WATCHERS:,} watchers")
        yield from fan_out_figures(run_rounds(sides, to_many, rounds=FAN_OUT_ROUNDS, warms_up=False))
        runs = run_rounds(select_stores(sides), _deliver_over_http, rounds=FAN_OUT_ROUNDS, warms_up=False)
    _require_all_events(runs)
    yield _compare(
        runs, "sent_p99_ms", "http-watch", f"{WATCHERS:,} watchers over HTTP: p99 from sending the put", "ms"
    )


def _deliver(side: Side, *, watchers: int, **durations: float) -> Delivery:
    leader, follower, _ = list_ports(side)
    server = side.servers[side.etcd_ports.index(follower)]
    urls = format_urls([leader]), format_urls([follower])
    return load.measure_delivery(*urls, server, watchers=watchers, rate=WRITES_PER_SECOND, **durations)


def _deliver_over_http(store: Group) -> Delivery:
    leader, follower = store.await_leader()[0], store.followers()[0]
    urls = leader.url, follower.url
    return load.measure_delivery(*urls, follower, watchers=WATCHERS, rate=WRITES_PER_SECOND, seconds=SECONDS)


def latency_figures(runs: Runs[Delivery]) -> list[Figure]:
    """Return the figures of runs with one watcher.

    Raises:
        BenchError: An event is missing, so the latencies are invalid.
    """
    _require_all_events(runs)
    return [
        _compare(runs, "sent_p50_ms", "watch-sent", "one watcher: p50 from sending the put", "ms"),
        _compare(runs, "p50_ms", "watch-acknowledged", "one watcher: p50 from the acknowledgement", "ms"),
    ]


def fan_out_figures(runs: Runs[Delivery]) -> list[Figure]:
    """Return the figures of runs with many watchers. If events are missing, return only their number."""
    many = f"{WATCHERS:,} watchers"
    counts = {side: [sum(run.missing for run in results)] for side, results in runs.items()}
    missing = compare_sides(counts, name="fan-out-missing", title=f"{many}: missing events in all runs", unit="")
    if any(count for [count] in counts.values()):
        return [missing]
    return [
        _compare(runs, "sent_p50_ms", "fan-out-p50", f"{many}: p50 from sending the put", "ms"),
        _compare(runs, "sent_p99_ms", "fan-out-p99", f"{many}: p99 from sending the put", "ms"),
        _compare(runs, "cpu_percent", "fan-out-cpu", f"{many}: processor time of the follower", "% of a core"),
        missing,
    ]


def _require_all_events(sides: Runs[Delivery]) -> None:
    runs = [run for results in sides.values() for run in results]
    if missing := sum(run.missing for run in runs):
        raise BenchError(f"{missing} events did not reach their watcher: {max(run.first_error for run in runs)}")


def _compare(runs: Runs[Delivery], field: str, name: str, title: str, unit: str) -> Figure:
    return compare_sides(select(runs, operator.attrgetter(field)), name=name, title=title, unit=unit)

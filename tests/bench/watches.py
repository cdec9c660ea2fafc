"""Time from a write's acknowledgement to its event at the watchers of a follower, compared with etcd.

Each side has three servers. The leader gets writes at a steady rate. All watchers follow the same prefix at one
follower, each on its own connection. A run of etcd and a run of ours make a pair.
"""

import dataclasses
import statistics
from collections.abc import Callable, Sequence
from typing import Final, TypeAlias

from tests.bench import load
from tests.bench.errors import BenchError
from tests.bench.etcd import Etcd, EtcdCluster
from tests.bench.figures import Detail, Figure, Target
from tests.bench.group import Group
from tests.bench.load import Delivery
from tests.bench.replica import Replica
from tests.bench.site import Site

Pair: TypeAlias = tuple[Delivery, Delivery]
"""A run of etcd, and a run of ours."""

SIZE: Final = 3
WRITES_PER_SECOND: Final = 50
WATCHERS: Final = 1000
PAIRS: Final = 3
LATENCY_SECONDS: Final = 3.0
FAN_OUT_SECONDS: Final = 5.0
LATENCY_TARGET: Final = Target("value", "at most", 3.0)
FAN_OUT_TARGET: Final = Target("value", "at most", 200.0)
RATE_TARGET: Final = Target("value", "at least", 0.95 * WRITES_PER_SECOND)  # fewer writes would ease the load
_WARM_UP_SECONDS: Final = 5.0
_WARM_UP_CONNECTIONS: Final = 4


def measure_latency(site: Site) -> list[Figure]:
    """Return the figure of one watcher."""
    return latency_figures(_measure(site, "watch-latency", watchers=1, seconds=LATENCY_SECONDS))


def measure_fan_out(site: Site) -> list[Figure]:
    """Return the figures of many watchers."""
    return fan_out_figures(_measure(site, "watch-fan-out", watchers=WATCHERS, seconds=FAN_OUT_SECONDS))


def _measure(site: Site, name: str, *, watchers: int, seconds: float) -> list[Pair]:
    site.say(f"{PAIRS} pairs of {seconds:g} s; watchers: {watchers:,}")
    folder = site.folder / name
    folder.mkdir()

    def deliver(leader: Etcd | Replica, follower: Etcd | Replica) -> Delivery:
        run = load.measure_delivery(
            leader.url, follower, watchers=watchers, writes_per_second=WRITES_PER_SECOND, seconds=seconds
        )
        if run.first_error:
            site.say(f"a watcher of {follower.name} failed: {run.first_error}")
        return run

    with (
        EtcdCluster(folder, size=SIZE) as etcd,
        Group(site, site.create_topic(copies=SIZE), name=name, size=SIZE) as ours,
    ):
        etcd.await_ready()
        ours.await_ready()
        for url in (etcd.url, ours.url):
            load.drive(url, "put", connections=_WARM_UP_CONNECTIONS, seconds=_WARM_UP_SECONDS)
        return [
            (deliver(etcd.leader(), etcd.follower()), deliver(ours.await_leader()[0], ours.followers()[0]))
            for _ in range(PAIRS)
        ]


def latency_figures(pairs: Sequence[Pair]) -> list[Figure]:
    """Return the figure of runs with one watcher.

    Raises:
        BenchError: An event is missing, so the latencies are invalid.
    """
    missing = sum(run.missing for pair in pairs for run in pair)
    if missing:
        raise BenchError(f"{missing} events did not reach the only watcher")

    def note(runs: Sequence[Delivery]) -> str:
        p99_ms, sent_ms = _median(runs, lambda run: run.p99_ms), _median(runs, lambda run: run.sent_p50_ms)
        return f"p99 {p99_ms:.2f}; p50 from sending the write {sent_ms:.2f}"

    title = "write acknowledged → event at a watcher of a follower, p50"
    figure = _compare(pairs, lambda run: run.p50_ms, name="watch-latency", title=title, unit="ms", note=note)
    return [dataclasses.replace(figure, target=LATENCY_TARGET, details=_details(pairs))]


def fan_out_figures(pairs: Sequence[Pair]) -> list[Figure]:
    """Return the figures of runs with many watchers: missing events, latency, processor time, and rate of writes."""
    peers, ours = zip(*pairs, strict=True)

    def note(runs: Sequence[Delivery]) -> str:
        p50_ms, sent_ms = _median(runs, lambda run: run.p50_ms), _median(runs, lambda run: run.sent_p99_ms)
        return f"p50 {p50_ms:.1f}; p99 from sending the write {sent_ms:.1f}"

    missing = Figure(
        name="watch-fan-out-missing",
        title=f"{WATCHERS:,} watchers of one range at a follower, {WRITES_PER_SECOND} writes/s: missing in all runs",
        unit="events",
        ours=sum(run.missing for run in ours),
        our_note=f"{sum(run.events for run in ours):,} measured",
        peer="etcd",
        peers=sum(run.missing for run in peers),
        target=Target("value", "at most", 0),
    )
    title = "the same: write acknowledged → event, p99"
    latency = _compare(pairs, lambda run: run.p99_ms, name="watch-fan-out", title=title, unit="ms", note=note)
    title = "the same: processor time of the follower"
    cpu = _compare(pairs, lambda run: run.cpu_percent, name="watch-fan-out-cpu", title=title, unit="% of one core")
    rate = Figure(
        name="watch-fan-out-writes",
        title="the same: writes in the slowest run",
        unit="/s",
        ours=min(run.writes_per_second for run in ours),
        peer="etcd",
        peers=min(run.writes_per_second for run in peers),
        target=RATE_TARGET,
    )
    return [missing, dataclasses.replace(latency, target=FAN_OUT_TARGET, details=_details(pairs)), cpu, rate]


def _compare(
    pairs: Sequence[Pair],
    value_of: Callable[[Delivery], float],
    *,
    name: str,
    title: str,
    unit: str,
    note: Callable[[Sequence[Delivery]], str] = lambda _: "",
) -> Figure:
    """Return the medians of both sides. The figure has no ratio, because a latency may be zero or negative."""
    peers, ours = zip(*pairs, strict=True)
    return Figure(
        name=name,
        title=title,
        unit=unit,
        ours=_median(ours, value_of),
        our_note=note(ours),
        peer="etcd",
        peers=_median(peers, value_of),
        peers_note=note(peers),
    )


def _details(pairs: Sequence[Pair]) -> dict[str, Detail]:
    """Return the latencies of each run."""
    return {
        f"{side}_{field}": [getattr(run, field) for run in runs]
        for side, runs in zip(("peer", "our"), zip(*pairs, strict=True), strict=True)
        for field in ("p50_ms", "p99_ms", "sent_p50_ms", "sent_p99_ms")
    }


def _median(runs: Sequence[Delivery], value_of: Callable[[Delivery], float]) -> float:
    return statistics.median(map(value_of, runs))

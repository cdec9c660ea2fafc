"""Processor time of a GET and of a PUT without watchers, compared with the compiled replica of another checkout.

Each of the two replicas is the only replica and the leader of its own topic. Both run on the same processor, and the
load generator on another. A pair is one run of each replica. The order within a pair alternates, so that a gradual
change of the machine's speed favours neither replica.
"""

import statistics
from collections.abc import Callable, Iterator, Sequence
from typing import Final

from tests.bench import load, wrk
from tests.bench.figures import Figure, Target, paired_ratio
from tests.bench.filling import create_filled_topic
from tests.bench.group import Group
from tests.bench.programs import CLIENT_CORE, SERVER_CORE
from tests.bench.replica import Replica
from tests.bench.site import Site
from tests.support.replica.access import token_of
from tests.support.waiting import wait_until

KEYS: Final = 100_000
CONNECTIONS: Final = 64
PAIRS: Final = 21
SECONDS: Final = 2
SIZE: Final = {"connections": CONNECTIONS, "seconds": SECONDS, "keys": KEYS}
TARGET: Final = Target("ratio", "at most", 1.05)
_WARM_UP_DEPTH: Final = 10
_FILL_SECONDS: Final = 300.0


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of PUT and GET; none without a baseline."""
    if site.baseline is None:
        site.say("no replica to compare with: name another checkout by --baseline")
        return

    def store(name: str, program: Sequence[str]) -> Group:
        topic = create_filled_topic(site, keys=KEYS, program=program)
        return Group(site, topic, name=name, size=1, core=SERVER_CORE, program=program)

    with store("cpu-baseline", site.baseline) as baseline_store, store("cpu-ours", site.program) as our_store:
        baseline, ours = baseline_store.await_ready(), our_store.await_ready()
        site.say("writing until both histories are full")
        fill_history(ours)
        fill_history(baseline)
        for method, drive in (("PUT", drive_puts), ("GET", drive_gets)):
            site.say(f"one pair of {method} to warm up, then {PAIRS} pairs, {SECONDS} s each")
            _, *pairs = [_measure_pair(baseline, ours, drive, number) for number in range(1 + PAIRS)]
            yield _figure(method, pairs)


def fill_history(replica: Replica) -> None:
    """Write until the replica drops old events. A replica in service has a full history most of the time."""

    def write() -> int:
        load.drive(replica.url, "put", connections=CONNECTIONS, depth=_WARM_UP_DEPTH, seconds=SECONDS, keys=KEYS)
        return int(replica.status()["store"]["oldestRevision"])

    oldest = replica.status()["store"]["oldestRevision"]
    wait_until(lambda: write() > oldest, what="the history to be full", timeout_seconds=_FILL_SECONDS)


def drive_puts(replica: Replica) -> None:
    """Send the PUTs of one run."""
    load.drive(replica.url, "put", **SIZE, core=CLIENT_CORE, warm_up_seconds=0, token=token_of("admin"))


def drive_gets(replica: Replica) -> None:
    """Send the GETs of one run."""
    # wrk keeps the replica busy. With the slower client in Go, the time would include many wake-ups of the replica.
    wrk.drive_reads(replica.port, **SIZE, core=CLIENT_CORE)


def _measure_pair(
    baseline: Replica, ours: Replica, drive: Callable[[Replica], None], number: int
) -> tuple[float, float]:
    """Return the processor time of a request in µs, at the baseline and at our replica."""
    order = (ours, baseline) if number % 2 else (baseline, ours)
    measured_us = {replica: measure_us(replica, drive) for replica in order}
    return measured_us[baseline], measured_us[ours]


def measure_us(replica: Replica, drive: Callable[[Replica], None]) -> float:
    """Return the replica's processor time for each request of one run, in µs."""
    requests, cpu_seconds = replica.served_requests(), replica.cpu_seconds()
    drive(replica)
    return 1e6 * (replica.cpu_seconds() - cpu_seconds) / (replica.served_requests() - requests)


def _figure(method: str, pairs: Sequence[tuple[float, float]]) -> Figure:
    baseline_us, our_us = zip(*pairs, strict=True)
    return Figure(
        name=f"{method.lower()}-cpu",
        title=f"processor time of a {method} without watchers, {CONNECTIONS} connections",
        unit="µs",
        ours=statistics.median(our_us),
        peer="baseline",
        peers=statistics.median(baseline_us),
        ratio=paired_ratio(our_us, baseline_us),
        target=TARGET,
        details={"pair_ratios": [our / baseline for baseline, our in pairs]},
    )

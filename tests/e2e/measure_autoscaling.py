"""Measures the autoscaler on stores with default settings, and draws `docs/autoscaling.svg`.

It takes 40 minutes and needs an idle machine, so no suite collects it. `make bench-autoscaling` runs it, and
`ARGS="-k NAME"` selects `wrk`, `python`, `go`, `ten_minutes` or `chart`. A missed target fails the measurement after
all its figures are printed. `build/autoscaling.json` keeps the latest figures and samples of each measurement.

The replicas have a low CPU limit, so that four saturated replicas and their clients fit on two cores. All clients are
in one of two zones. Read rates are multiples of the *capacity*: the rate that one saturated replica reaches.
"""

import itertools
import json
import math
import statistics
from contextlib import ExitStack, nullcontext
from dataclasses import asdict, dataclass

import pytest

from tests.e2e.scaling.chart import draw_chart
from tests.e2e.scaling.load import CONNECTIONS, UNLIMITED, put_read_key, reading, running_etcd_applications, writing
from tests.e2e.scaling.stores import changes_of, create_scaled, set_autoscaling
from tests.e2e.scaling.timeline import Timeline, mean_by_replica
from tests.e2e.scaling.watchers import checking_guarantees
from tools.project import REPOSITORY

CHART = REPOSITORY / "docs/autoscaling.svg"
RESULTS = REPOSITORY / "build/autoscaling.json"
CPU = {"wrk": "200m", "go": "200m", "python": "160m"}
"""The CPU limit of a replica. The more CPU a client needs for a read, the smaller the replicas must be."""
VALUE_BYTES = {"wrk": 200, "go": 200, "python": 65_536}
"""With small values, the Python client would need more than a core to saturate four replicas."""
TARGET_LAG_SECONDS = 5
BASE_READS = 0.8
"""Two replicas are enough for these reads, and too few for three times as many."""
LIGHT_READS_PER_SECOND = 20
LONG_SECONDS = 600

pytestmark = pytest.mark.timeout(1500)


@dataclass(frozen=True)
class Figure:
    """A result with its optional target. The value is None if the store never reached the state."""

    name: str
    value: float | None
    at_most: float | None = None
    at_least: float | None = None

    @property
    def is_missed(self):
        if self.at_most is not None:
            return self.value is None or self.value > self.at_most
        return self.at_least is not None and (self.value is None or self.value < self.at_least)

    def __str__(self):
        bounds = (("<=", self.at_most), (">=", self.at_least))
        target = "".join(f"{relation} {bound}" for relation, bound in bounds if bound is not None)
        value = "never" if self.value is None else round(self.value, 2)
        return f"{self.name:80} {value:>8}  {target}{'  MISSED' if self.is_missed else ''}"


def report(name, figures, *timelines):
    """Print and save the figures, and then check their targets."""
    print(f"\n=== {name}", *figures, sep="\n")
    results = json.loads(RESULTS.read_text()) if RESULTS.exists() else {}
    samples = [[asdict(sample) for sample in timeline.samples] for timeline in timelines]
    results[name] = {"figures": [asdict(figure) for figure in figures], "timelines": samples}
    RESULTS.parent.mkdir(exist_ok=True)
    RESULTS.write_text(json.dumps(results))
    assert [figure.name for figure in figures if figure.is_missed] == []


def count_failures(failures, *loads):
    """Print the failures of `checking_guarantees` and of the loads, and return their figures."""
    print("failures:", failures, *(load.failures for load in loads))
    count = len(failures) + sum(sum(load.failures.values()) for load in loads)
    return [
        Figure("failed requests and missed events", count, at_most=0),
        Figure("requests refused as overloaded", sum(load.refused for load in loads)),
    ]


def mean_reads(samples):
    return statistics.mean(sample.reads_per_second for sample in samples)


def is_even(sample):
    return max(load.reads_per_second for load in sample.loads) <= 1.3 * sample.reads_per_second / len(sample.loads)


def seconds_until_lasting(samples, holds, *, since):
    """Return the seconds until a condition held for all further samples, or None if the last sample breaks it."""
    broken = [number for number, sample in enumerate(samples) if not holds(sample)]
    if not broken:
        return 0
    return samples[broken[-1] + 1].seconds - since if holds(samples[-1]) else None


def create_pair(store, client, **settings):
    """Create a store that keeps two replicas until its maximum is raised."""
    spec = {"etcd": {"enabled": True}} if client == "go" else {}
    create_scaled(store, replicas=2, maxReplicas=2, cpu=CPU[client], spec=spec, **settings)
    put_read_key(store, value_bytes=VALUE_BYTES[client])
    return store


def saturate_pair(store, client):
    """Return samples of two saturated replicas. The clients bypass the Service, so that routing plays no part."""
    with ExitStack() as stack:
        timeline = stack.enter_context(Timeline(store))
        for pod in store.pods():
            stack.enter_context(reading(store, client, connections=CONNECTIONS // 2, pod=pod))
        timeline.follow(7, what="the clients connect")
        return timeline.follow(12, what="two saturated replicas")


def follow_scale_up(timeline):
    """Return the samples until all added replicas have been Ready for 30 s, or for at most 150 s."""
    began = changed = timeline.seconds
    ready = first = timeline.samples[-1].replicas

    def has_settled(sample):
        nonlocal changed, ready
        if not first < ready == sample.replicas == sample.desired:
            changed, ready = sample.seconds, sample.replicas
        return sample.seconds > min(changed + 30, began + 150)

    return timeline.follow_until(has_settled, what="the reads triple", timeout_seconds=math.inf)


def follow_to_count(timeline, count, *, what):
    """Return the seconds until the store has `count` replicas, or None after 120 s."""
    began = timeline.seconds
    *_, last = timeline.follow_until(
        lambda now: now.replicas == count or now.seconds > began + 120, what=what, timeout_seconds=math.inf
    )
    return last.seconds - began if last.replicas == count else None


@pytest.mark.parametrize("client", CPU)
def test_the_reads_triple(make_store, client, tmp_path):
    store = create_pair(make_store(client), client)
    etcd_clients = running_etcd_applications(store, tmp_path) if client == "go" else nullcontext({})
    with Timeline(store) as timeline, checking_guarantees(store) as failures, etcd_clients as applications:
        two = saturate_pair(store, client)
        capacity = mean_reads(two) / 2
        base_rate = BASE_READS * capacity
        with reading(store, client, rate=base_rate) as reads:
            # This outlasts the autoscaler's first minute, in which it is more cautious.
            timeline.follow(35, what=f"{base_rate:.0f} reads a second")
            set_autoscaling(store, maxReplicas=4)
            *_, before = timeline.follow(7, what="four replicas are allowed")
            reads.set_rate(3 * base_rate)
            surge = follow_scale_up(timeline)
            reads.set_rate(UNLIMITED)
            if surge[-1].replicas < 4 and follow_to_count(timeline, 4, what="unlimited reads add replicas"):
                timeline.follow(30, what="the clients move")
            _, *four = timeline.follow(15, what="four saturated replicas")
            reads.set_rate(LIGHT_READS_PER_SECOND)
            down_seconds = follow_to_count(timeline, 2, what="the reads fall")
            store.await_pods(timeline.samples[-1].desired)
    print("changes:", changes_of(store)[::-1])
    recovery_seconds = seconds_until_lasting(
        surge, lambda now: now.lag_seconds < TARGET_LAG_SECONDS and not now.refused, since=before.seconds
    )
    # Clients that wait for their answers may cause neither lag nor refusals. They only get fewer answers.
    served = (now.seconds - before.seconds for now in surge if now.reads_per_second > 0.95 * 3 * base_rate)
    rates = mean_by_replica(surge[-2:], "reads_per_second")
    imbalance = max(rates) / statistics.mean(rates)
    even_seconds = seconds_until_lasting(
        surge, lambda now: len(now.loads) == surge[-1].replicas and is_even(now), since=before.seconds
    )
    figures = [
        Figure("replicas before the jump", before.desired, at_most=2),
        Figure("replicas after the jump", surge[-1].replicas, at_least=3),
        Figure("seconds until the lag is below its target and no read is refused", recovery_seconds, at_most=90),
        Figure("seconds until 95 % of the tripled reads are first served", next(served, None)),
        Figure("busiest replica's reads against the mean, 30 s after the last one is Ready", imbalance, at_most=1.3),
        Figure("seconds until the busiest of all replicas stays within 1.3 of the mean", even_seconds, at_most=60),
        *(Figure(f"events of {name}, without a gap or an error", each.events) for name, each in applications.items()),
        Figure("served reads, from 2 saturated replicas to 4", mean_reads(four) / mean_reads(two), at_least=1.7),
    ]
    for count, samples in ((2, two), (4, four)):
        figures += [
            Figure(f"  reads a second of {count}", round(mean_reads(samples))),
            Figure(f"  lowest CPU use among {count}, as a share of the limit", min(mean_by_replica(samples, "cpu"))),
        ]
    figures += [
        Figure("seconds until 2 replicas are left", down_seconds, at_most=120),
        *count_failures(failures, reads),
    ]
    report(client, figures, timeline)


def test_ten_minutes_of_writes_alone(make_store):
    store = create_scaled(make_store("written"), replicas=2, cpu=CPU["wrk"], down_seconds=300)
    with Timeline(store) as timeline, writing(store) as writes:
        added = max(sample.desired for sample in timeline.follow(LONG_SECONDS, what="writes alone")) - 2
    figures = [Figure("replicas added in ten minutes of writes alone", added, at_most=0), *count_failures([], writes)]
    report("writes_alone", figures, timeline)


def test_ten_minutes_of_steady_load(make_store):
    """No other store may run meanwhile, because it would change the CPU time of a read."""
    store = create_pair(make_store("steady"), "wrk", down_seconds=300)
    rate = 1.7 * mean_reads(saturate_pair(store, "wrk")) / 2
    with Timeline(store) as timeline, checking_guarantees(store) as failures, reading(store, rate=rate) as reads:
        set_autoscaling(store, maxReplicas=10)
        *_, settled = timeline.follow(100, what="the count adapts to the load")
        samples = [settled, *timeline.follow(LONG_SECONDS, what="steady load")]
    changes = sum(before.desired != after.desired for before, after in itertools.pairwise(samples))
    moved = [sum(load.moved_connections for load in sample.loads) for sample in samples]
    figures = [
        Figure("changes of the count in ten minutes of steady load", changes, at_most=0),
        Figure("replicas under steady load", settled.desired),
        Figure("connections moved under steady load", moved[-1] - moved[0]),
        *count_failures(failures, reads),
    ]
    report("steady_load", figures, timeline)


def test_the_chart_shows_that_reads_add_replicas_and_writes_do_not(make_store):
    store = create_pair(make_store("recorded"), "wrk", down_seconds=20)
    with checking_guarantees(store) as failures, reading(store, rate=LIGHT_READS_PER_SECOND) as reads:
        with Timeline(store) as timeline:
            timeline.follow(20, what="the autoscaler warms up")
        set_autoscaling(store, maxReplicas=4)
        with Timeline(store) as timeline:
            calm = timeline.follow(25, what="light load")
            reads.set_rate(UNLIMITED)
            read_surge = timeline.follow(80, what="too many reads")
            reads.set_rate(LIGHT_READS_PER_SECOND)
            timeline.follow_until(lambda now: now.replicas == 2, what="the reads fall", timeout_seconds=300)
            calm += timeline.follow(15, what="light load")
            with writing(store) as writes:
                write_surge = timeline.follow(55, what="too many writes")
            write_surge += timeline.follow(20, what="light load")
    draft = RESULTS.with_suffix(".svg")
    draft.parent.mkdir(exist_ok=True)
    draft.write_text(draw_chart(timeline.samples[1:]))  # the first sample has no rates
    figures = [
        Figure("replicas under light load", max(sample.desired for sample in calm), at_most=2),
        Figure("replicas under too many reads", read_surge[-1].replicas, at_least=3),
        Figure("replicas under too many writes", max(sample.desired for sample in write_surge), at_most=2),
        Figure("samples with WriteBound", sum(sample.reason == "WriteBound" for sample in write_surge), at_least=1),
        *count_failures(failures, reads, writes),
    ]
    report("chart", figures, timeline)
    draft.replace(CHART)

"""The p99 of puts while the leader writes a snapshot into the topic, against the seconds before each snapshot.

A snapshot of 1,000 keys is too short to delay enough puts, so this store has 10,000 keys of 1 kB. Transactions
overwrite 10,000 keys a second, until the leader has written three snapshots. Beside them, 1,000 single puts a second
come at random times, and wait for no answer. Only these puts are timed. The metrics show when a snapshot is written.
"""

import itertools
import time
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from tests.bench import load
from tests.bench.age.counters import NO_SNAPSHOT, LogCounters
from tests.bench.age.stores import run_store
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_with_peer, summarize_runs
from tests.bench.load import Span
from tests.bench.replica import Replica
from tests.bench.rounds import OURS
from tests.bench.site import Site

KEYS: Final = 10_000
VALUE_BYTES: Final = 1000
OVERWRITES_PER_SECOND: Final = 10_000
PUTS_PER_SECOND: Final = 1000
SNAPSHOTS: Final = 3
LIMIT_SECONDS: Final = 60
BEFORE_SECONDS: Final = 3.0
TARGET: Final = Target("ratio", "at most", 2)
_BEFORE: Final = "the time before"
_POLL_SECONDS: Final = 0.05


class Sample(NamedTuple):
    """The counters of the leader, and the span of the request that has read them."""

    span: Span
    counters: LogCounters


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figure."""
    keys, limit_seconds = site.scaled(KEYS), max(site.scaled(LIMIT_SECONDS), 4 * BEFORE_SECONDS)
    with run_store(site, "snapshot") as store:
        load.fill(store.url, keys=keys, value_bytes=VALUE_BYTES)
        site.say(f"puts until {SNAPSHOTS} snapshots, or for {limit_seconds:.0f} s")
        with load.write_steadily(
            store.url, keys=keys, value_bytes=VALUE_BYTES, overwrites=OVERWRITES_PER_SECOND, puts=PUTS_PER_SECOND
        ) as puts:
            samples = _watch(store.leader, limit_seconds)
    yield compare_puts(puts, find_snapshots(samples))


def find_snapshots(samples: Sequence[Sample]) -> list[Span]:
    """Return spans that surely cover each snapshot, also one that began and ended between two samples."""
    spans: list[Span] = []
    for earlier, later in itertools.pairwise(samples):
        before, after = earlier.counters, later.counters
        if before.is_writing_snapshot and spans:
            spans[-1] = Span(spans[-1].begin, later.span.end)
        elif before.is_writing_snapshot or after.is_writing_snapshot or after.snapshots > before.snapshots:
            spans.append(Span(earlier.span.begin, later.span.end))
    return spans


def compare_puts(puts: Sequence[Span], snapshots: Sequence[Span]) -> Figure:
    """Return the figure. Without a snapshot, it has the p99 of all puts and no ratio, and so misses its target.

    Raises:
        BenchError: No put lies in the snapshots, or none before them.
    """
    fields = {"name": "age-put", "title": "p99 of a put during a snapshot", "unit": "ms", "target": TARGET}
    if not snapshots:
        return summarize_runs([_compute_p99_ms(puts)], our_note=NO_SNAPSHOT, **fields)
    lead_ins = [Span(snapshot.begin - BEFORE_SECONDS, snapshot.begin) for snapshot in snapshots]
    during = [put for put in puts if _overlaps(put, snapshots)]
    before = [put for put in puts if _overlaps(put, lead_ins) and not _overlaps(put, snapshots)]
    if not during or not before:
        raise BenchError(f"there are {len(during)} puts during the snapshots, and {len(before)} before them")
    return compare_with_peer(
        {OURS: [_compute_p99_ms(during)], _BEFORE: [_compute_p99_ms(before)]},
        peer=_BEFORE,
        our_note=f"{len(during):,} puts; snapshots: {len(snapshots)}",
        details={"snapshot_seconds": [snapshot.end - snapshot.begin for snapshot in snapshots]},
        **fields,
    )


def _watch(leader: Replica, limit_seconds: float) -> list[Sample]:
    samples: list[Sample] = []
    deadline = time.monotonic() + limit_seconds
    while time.monotonic() < deadline:
        begin, counters = time.time(), LogCounters.read(leader)
        samples.append(Sample(Span(begin, time.time()), counters))
        if counters.snapshots >= samples[0].counters.snapshots + SNAPSHOTS and not counters.is_writing_snapshot:
            break
        time.sleep(_POLL_SECONDS)
    return samples


def _overlaps(put: Span, spans: Sequence[Span]) -> bool:
    return any(put.begin < span.end and span.begin < put.end for span in spans)


def _compute_p99_ms(puts: Sequence[Span]) -> float:
    return 1000 * sorted(put.end - put.begin for put in puts)[int(0.99 * len(puts))]

"""The start of a replica: the time until it is Ready and can list its keys in order, and the longest stall until Ready.

The replica has its default settings. Older releases sort after they are Ready,
so the clock stops at the first answered list.
"""

import statistics
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, paired_ratio
from tests.bench.filling import create_filled_topic, share_million_keys
from tests.bench.replica import Replica
from tests.bench.rounds import OURS
from tests.bench.site import KEYS, Site
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until

RUNS: Final = 5
LARGE_KEYS: Final = 10 * KEYS
BASELINE_TARGET: Final = Target("ratio", "at most", 0.7)
"""Meaningful only with the release 563ddf4 as the baseline."""
GROWTH_TARGET: Final = Target("ratio", "at most", 12)
STALL_TARGET: Final = Target("value", "at most", 50)
_READY_SECONDS: Final = 600.0


@dataclass(frozen=True, slots=True)
class Start:
    """One start: the time until the first list was answered, and the slowest answer of `/readyz` during the replay."""

    seconds: float
    stall_seconds: float


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of a million keys, and of ten million."""
    topic = share_million_keys(site)[OURS]
    site.say(f"{RUNS} starts with {KEYS:,} keys")
    ours, peers = [], []
    for _ in range(RUNS):
        ours.append(_start(site, topic, site.program).seconds)
        if site.baseline:
            peers.append(_start(site, topic, site.baseline).seconds)
    seconds = statistics.median(ours)
    yield Figure(
        name="sorted-1m",
        title="from the start of the process until Ready and sorted, 1M keys",
        unit="s",
        ours=seconds,
        peer="baseline" if peers else None,
        peers=statistics.median(peers) if peers else None,
        ratio=paired_ratio(ours, peers) if peers else None,
        target=BASELINE_TARGET if peers else None,
        details={"all": ours, "peer_all": peers},
    )
    site.say(f"one start with {LARGE_KEYS:,} keys")
    large = _start(site, create_filled_topic(site, keys=LARGE_KEYS), site.program)
    yield Figure(
        name="sorted-10m",
        title="the same with 10M keys",
        unit="s",
        ours=large.seconds,
        peer="1M keys",
        peers=seconds,
        ratio=large.seconds / seconds,
        target=GROWTH_TARGET,
    )
    yield Figure(
        name="start-stall",
        title="slowest answer of `/readyz` during the start with 10M keys",
        unit="ms",
        ours=1000 * large.stall_seconds,
        target=STALL_TARGET,
    )


def _start(site: Site, topic: str, program: Sequence[str]) -> Start:
    begin, waits = time.monotonic(), []
    with Replica(site, topic, name="start", program=program) as replica:

        def is_ready() -> bool:
            replica.require_running()
            sent = time.monotonic()
            with replica.admin() as client:
                status = client.request("GET", "/readyz").status
            waits.append(time.monotonic() - sent)
            return status == 200

        wait_until(is_ready, what="the replica to be Ready", timeout_seconds=_READY_SECONDS, every_seconds=0.01)
        with ReplicaClient("127.0.0.1", replica.port) as client:
            reply = client.request("GET", "/v1/kv?limit=1")
        if reply.status != 200:
            raise BenchError(f"the first list failed: {reply}")
        return Start(time.monotonic() - begin, max(waits))

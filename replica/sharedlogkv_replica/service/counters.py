"""Counters of reads, writes and watches of all protocols: plain integers, which the metrics read at each scrape."""

import bisect
from collections.abc import Sequence
from typing import Final, final

LATENCY_BOUNDS_SECONDS: Final[tuple[float, ...]] = (
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
)  # fmt: skip


class Histogram:
    """Number of observations per bucket, as Prometheus defines a histogram.

    Attributes:
        bounds: inclusive upper bounds of the buckets, ascending. One more bucket counts all larger values.
        counts: observations per bucket, not cumulative.
        total: sum of all observations.
    """

    __slots__ = ("bounds", "counts", "total")

    def __init__(self, bounds: Sequence[float] = LATENCY_BOUNDS_SECONDS) -> None:
        self.bounds = tuple(bounds)
        self.counts = [0] * (len(self.bounds) + 1)
        self.total = 0.0

    def observe(self, value: float) -> None:
        """Count one observation."""
        self.counts[bisect.bisect_left(self.bounds, value)] += 1
        self.total += value


@final
class ServiceCounters:
    """Counters of the service. They only rise.

    Attributes:
        shed_reads: reads refused so that the map keeps up with the log.
        read_waits: reads that had to wait, for the revision of their token or because of their consistency level.
        read_timeouts: reads whose wait exceeded its timeout.
        watch_deliveries: times that events were sent to a watch.
        keepalives: keepalives that were answered on streams.
        watches_behind: watches that ended with `HistoryGone`.
        slowed_writes: writes that had to wait because of their caller's `writeBytesPerSecond`.
        write_seconds: time from a complete write to its result, also if it has failed.
        read_wait_seconds: time from a complete request to its response, for the reads that waited.
    """

    def __init__(self) -> None:
        self.shed_reads = 0
        self.read_waits = 0
        self.read_timeouts = 0
        self.watch_deliveries = 0
        self.keepalives = 0
        self.watches_behind = 0
        self.slowed_writes = 0
        self.write_seconds = Histogram()
        self.read_wait_seconds = Histogram()

    def count_served(self, responses: int) -> int:
        """Return the served requests for the autoscaler, from the `responses` of all protocols.

        A shed read is not served. A delivery to a watch and a keepalive on a stream count as requests.
        """
        return responses + self.watch_deliveries + self.keepalives - self.shed_reads

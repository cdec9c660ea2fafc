"""Counters of the HTTP servers: plain integers, which the metrics read at each scrape."""

import bisect
from collections.abc import Iterator, Sequence
from typing import Final

METHODS: Final = ("GET", "HEAD", "PUT", "POST", "DELETE", "other")
STATUS_CLASSES: Final = ("1xx", "2xx", "3xx", "4xx", "5xx")
LATENCY_BOUNDS_SECONDS: Final[tuple[float, ...]] = (
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
)  # fmt: skip

_METHOD_INDEX: Final = {method.encode(): index for index, method in enumerate(METHODS)}
_OTHER: Final = METHODS.index("other")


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


class HttpCounters:
    """Counters of one server. All of them only rise, except for `open_connections` and `held_body_bytes`.

    Attributes:
        fast_gets: GETs answered 200 on the fast path; `requests()` includes them.
        received_bytes: bytes read from clients, headers included.
        sent_bytes: bytes written to clients, headers included.
        open_connections: connections open now, without refused ones.
        accepted_connections: connections since the start, refused ones included.
        refused_connections: connections refused because too many were open.
        shed_reads: reads refused so that the map keeps up with the log; `requests()` includes them.
        read_waits: reads that had to wait, for the offset of their token or because of their consistency level.
        read_timeouts: reads whose wait exceeded its timeout.
        watch_deliveries: times that events were sent to a watch.
        watches_behind: watches that ended with `HistoryGone`.
        slow_client_aborts: connections closed because the client stopped reading its responses.
        overloads: requests that were refused and connections that were ended for lack of memory or processor time.
        held_body_bytes: size of the request bodies in memory now that no handler has got yet, complete or not.
        write_seconds: time from a complete write to its response, whatever the status.
        read_wait_seconds: time from a complete request to its response, for the reads that waited.
    """

    __slots__ = (
        "_requests", "accepted_connections", "fast_gets", "held_body_bytes", "open_connections", "overloads",
        "read_timeouts", "read_wait_seconds", "read_waits", "received_bytes", "refused_connections", "sent_bytes",
        "shed_reads", "slow_client_aborts", "watch_deliveries", "watches_behind", "write_seconds",
    )  # fmt: skip

    def __init__(self) -> None:
        self._requests = [[0] * len(STATUS_CLASSES) for _ in METHODS]
        self.fast_gets = 0
        self.received_bytes = 0
        self.sent_bytes = 0
        self.open_connections = 0
        self.accepted_connections = 0
        self.refused_connections = 0
        self.shed_reads = 0
        self.read_waits = 0
        self.read_timeouts = 0
        self.watch_deliveries = 0
        self.watches_behind = 0
        self.slow_client_aborts = 0
        self.overloads = 0
        self.held_body_bytes = 0
        self.write_seconds = Histogram()
        self.read_wait_seconds = Histogram()

    def count_response(self, method: bytes, status: int) -> None:
        """Count one final response to a request with `method`."""
        self._requests[_METHOD_INDEX.get(method, _OTHER)][status // 100 - 1] += 1

    def count_served(self) -> int:
        """Return the number of answered requests of any status, without the shed reads.

        A delivery to a watch counts as a request, because more replicas share this work, too.
        """
        return sum(map(sum, self._requests)) + self.fast_gets + self.watch_deliveries - self.shed_reads

    def requests(self) -> Iterator[tuple[str, str, int]]:
        """Yield (method, status class, number of responses) for all combinations that occurred."""
        for method, row in zip(METHODS, self._requests, strict=True):
            for status_class, count in zip(STATUS_CLASSES, row, strict=True):
                responses = count + (self.fast_gets if (method, status_class) == ("GET", "2xx") else 0)
                if responses:
                    yield method, status_class, responses

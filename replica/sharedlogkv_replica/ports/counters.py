"""Counters of the ports: plain integers, which the metrics read at each scrape."""

from collections.abc import Iterator
from typing import Final

METHODS: Final = ("GET", "HEAD", "PUT", "POST", "DELETE", "other")
STATUS_CLASSES: Final = ("1xx", "2xx", "3xx", "4xx", "5xx")

_METHOD_INDEX: Final = {method.encode(): index for index, method in enumerate(METHODS)}
_OTHER: Final = METHODS.index("other")


class PortCounters:
    """Counters of the admin port, or of both ports for clients.

    All of them only rise, except for `open_connections` and `held_body_bytes`.

    Attributes:
        fast_gets: GETs answered 200 on the fast path; `requests()` includes them.
        received_bytes: bytes read from clients, headers included.
        sent_bytes: bytes written to clients, headers included.
        open_connections: connections open now, without refused ones.
        accepted_connections: connections since the start, refused ones included.
        refused_connections: connections refused because too many were open.
        moved_connections: connections ended so that their clients move to another replica.
        slow_client_aborts: connections closed because the client stopped reading its responses.
        overloads: requests that were refused and connections that were ended for lack of memory or processor time.
        held_body_bytes: size of the request bodies in memory now that no handler has got yet, complete or not.
    """

    __slots__ = (
        "_requests", "accepted_connections", "fast_gets", "held_body_bytes", "moved_connections", "open_connections",
        "overloads", "received_bytes", "refused_connections", "sent_bytes", "slow_client_aborts",
    )  # fmt: skip

    def __init__(self) -> None:
        self._requests = [[0] * len(STATUS_CLASSES) for _ in METHODS]
        self.fast_gets = 0
        self.received_bytes = 0
        self.sent_bytes = 0
        self.open_connections = 0
        self.accepted_connections = 0
        self.refused_connections = 0
        self.moved_connections = 0
        self.slow_client_aborts = 0
        self.overloads = 0
        self.held_body_bytes = 0

    def count_response(self, method: bytes, status: int) -> None:
        """Count one final response to a request with `method`."""
        self._requests[_METHOD_INDEX.get(method, _OTHER)][status // 100 - 1] += 1

    def count_responses(self) -> int:
        """Return the number of answered requests of any status."""
        return sum(map(sum, self._requests)) + self.fast_gets

    def requests(self) -> Iterator[tuple[str, str, int]]:
        """Yield (method, status class, number of responses) for all combinations that occurred."""
        for method, row in zip(METHODS, self._requests, strict=True):
            for status_class, count in zip(STATUS_CLASSES, row, strict=True):
                responses = count + (self.fast_gets if (method, status_class) == ("GET", "2xx") else 0)
                if responses:
                    yield method, status_class, responses

"""Limits on the requests of a client: sizes, counts and timeouts."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Limits:
    """Limits of one port. A client that exceeds one gets a documented response, or its connection is closed.

    Attributes:
        connections: open connections. A further one replaces the oldest unauthenticated one, or gets 503 `overloaded`.
        target_bytes: size of the percent-encoded request target. It must have room for the two keys and the cursor of a
            listing. Larger ones get 414.
        head_bytes: size of the names and values of all header fields. Larger ones get 431.
        anonymous_body_bytes: size of a body without credentials, unless the port is open. Larger ones get 413.
        pipelined_requests: queued requests of one connection. At this number, reading pauses.
        pipelined_bytes: size of these requests. Above it, reading pauses.
        head_timeout_seconds: time from the first byte of a request to the end of its header. After it, the response is
            408.
        body_timeout_seconds: time from the end of the header to the end of the body. After it, the response is 408.
        idle_timeout_seconds: time between two requests. It is longer than usual in clients and proxies, so that they
            close the connection first.
        authentication_timeout_seconds: time from the start of a connection to its first valid credentials, unless the
            port is open. After it, the connection is cut.
        stall_timeout_seconds: time in which a client must read some bytes of its response. After it, the connection is
            cut.
        hold_timeout_seconds: time for which a connection may hold memory while the memory budget has no room. After it,
            an incomplete body gets 503 `overloaded`, and any other connection is cut.
        queue_timeout_seconds: time for which a long request waits for the processor and for memory. After it, the
            response is 503 `overloaded`.
        linger_seconds: time in which input is still read and dropped after the last response. Closing earlier could
            reset the connection, and the client would lose the response.
    """

    connections: int = 10_000
    target_bytes: int = 32 * 1024
    head_bytes: int = 16 * 1024
    anonymous_body_bytes: int = 0
    pipelined_requests: int = 64
    pipelined_bytes: int = 2 * 1024 * 1024
    head_timeout_seconds: float = 10.0
    body_timeout_seconds: float = 30.0
    idle_timeout_seconds: float = 120.0
    authentication_timeout_seconds: float = 10.0
    stall_timeout_seconds: float = 20.0
    hold_timeout_seconds: float = 1.0
    queue_timeout_seconds: float = 10.0
    linger_seconds: float = 2.0

    @property
    def sweep_seconds(self) -> float:
        """Interval between two checks of all connections. A timeout may take effect late, but never early."""
        shortest = min(
            self.head_timeout_seconds,
            self.body_timeout_seconds,
            self.idle_timeout_seconds,
            self.authentication_timeout_seconds,
            self.stall_timeout_seconds,
            self.queue_timeout_seconds,
            self.linger_seconds,
        )
        return min(0.5, shortest / 4)

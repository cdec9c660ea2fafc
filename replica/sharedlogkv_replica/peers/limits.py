"""Limits of the connections between replicas."""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class PeerLimits:
    """Limits of the connections between replicas; client and server use the same values.

    Attributes:
        open_requests: requests without a response on one connection. At the limit the client sends only reports. Above
            the limit the server reads no more.
        open_request_bytes: total size of these requests. The request that reaches the limit may exceed it.
        handshake_seconds: time from the connection attempt until both sides have proved the secret.
        tick_seconds: interval of the client's reports, and of the checks for silent connections on both sides.
        idle_ticks: a connection is closed after this many ticks without a received byte. The server also closes it if
            the client accepts no responses for as long.
        ping_tick_seconds: the client pings the leader after a whole tick of this length without a received byte.
        silent_ticks: the leader counts as silent after this many of these ticks without an answer.
        first_backoff_seconds: pause between a lost connection and the next attempt; it doubles with each failure.
        last_backoff_seconds: longest pause between two attempts.
        connections: open connections of a server; further connections are closed at once.
        unauthenticated_connections: the part of `connections` that may still be in the handshake.
    """

    open_requests: int = 10_000
    open_request_bytes: int = 4 << 20
    handshake_seconds: float = 2.0
    tick_seconds: float = 1.0
    idle_ticks: int = 4
    ping_tick_seconds: float = 0.2
    silent_ticks: int = 5
    first_backoff_seconds: float = 0.05
    last_backoff_seconds: float = 2.0
    connections: int = 1_000
    unauthenticated_connections: int = 100

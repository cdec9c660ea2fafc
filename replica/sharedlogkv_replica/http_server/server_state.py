"""State that a server shares with its connections."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Protocol

from sharedlogkv_replica.http_server.counters import HttpCounters
from sharedlogkv_replica.http_server.handler import Handler
from sharedlogkv_replica.http_server.limits import Limits
from sharedlogkv_replica.http_server.messages import Response
from sharedlogkv_replica.service.clock import CoarseClock
from sharedlogkv_replica.service.transfers import Transfers


class ServedConnection(Protocol):
    """The interface that a server needs from a connection of any protocol."""

    @property
    def is_refused(self) -> bool:
        """True if the connection only waits until its client has read the refusal."""
        ...

    def sweep(self) -> None:
        """End the connection if its client exceeded a timeout."""

    def shed(self) -> None:
        """End the connection to free its memory."""

    def finish(self) -> None:
        """Answer the requests received so far, then end the connection."""

    def abort(self) -> None:
        """Close the connection immediately."""


@dataclass(slots=True)
class ServerState:
    """State of one HTTP server.

    Attributes:
        handler: answers the requests.
        limits: limits on the requests of clients.
        clock: ticks while the server runs.
        counters: counters for the metrics.
        draining: whether each new request is the last one of its connection.
        transfers: the memory that connections hold, and the connections that wait.
        restate_problem: turns each error response into the form of the handler's API; None keeps problem documents.
    """

    handler: Handler
    limits: Limits
    clock: CoarseClock
    counters: HttpCounters
    draining: bool = False
    transfers: Transfers = field(default_factory=Transfers)
    restate_problem: Callable[[Response], Response] | None = None

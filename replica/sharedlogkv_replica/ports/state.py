"""The contract between a port and its connections, whatever their protocol."""

from typing import Protocol

from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Transfers
from sharedlogkv_replica.service.clock import CoarseClock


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


class PortState:
    """State that the connections of one port share.

    Attributes:
        limits: limits on the requests of clients.
        clock: ticks while the port is open.
        counters: counters for the metrics.
        transfers: the memory that connections hold, and the connections that wait.
        draining: whether each new request is the last one of its connection.
    """

    def __init__(self, limits: Limits, clock: CoarseClock, counters: PortCounters, transfers: Transfers) -> None:
        self.limits = limits
        self.clock = clock
        self.counters = counters
        self.transfers = transfers
        self.draining = False

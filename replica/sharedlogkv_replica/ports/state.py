"""State that a port shares with its connections, whatever their protocol."""

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Transfers
from sharedlogkv_replica.service.clock import CoarseClock


class PortState:
    """State that the connections of one port share.

    Attributes:
        limits: limits on the requests of clients.
        clock: ticks while the port is open.
        counters: counters for the metrics.
        transfers: the memory that connections hold, and the connections that wait.
        activity: is told of all input. By default it belongs to no replica, so that probes wake no timer.
        draining: whether each new request is the last one of its connection.
        closed_work: the `TransferLedger.work` of the connections that have ended.
    """

    def __init__(self, limits: Limits, clock: CoarseClock, counters: PortCounters, transfers: Transfers) -> None:
        self.limits = limits
        self.clock = clock
        self.counters = counters
        self.transfers = transfers
        self.activity = idle.Activity()
        self.draining = False
        self.closed_work = 0

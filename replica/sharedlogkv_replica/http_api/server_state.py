"""State that a server shares with its connections."""

from dataclasses import dataclass, field

from sharedlogkv_replica.http_api.clock import CoarseClock
from sharedlogkv_replica.http_api.counters import HttpCounters
from sharedlogkv_replica.http_api.handler import Handler
from sharedlogkv_replica.http_api.limits import Limits
from sharedlogkv_replica.http_api.transfers import Transfers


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
    """

    handler: Handler
    limits: Limits
    clock: CoarseClock
    counters: HttpCounters
    draining: bool = False
    transfers: Transfers = field(default_factory=Transfers)

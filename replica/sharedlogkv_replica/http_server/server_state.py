"""State that an HTTP server shares with its connections."""

from collections.abc import Callable

from sharedlogkv_replica.http_server.handler import Handler
from sharedlogkv_replica.http_server.messages import Response
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.state import PortState
from sharedlogkv_replica.ports.transfers import Transfers
from sharedlogkv_replica.service.clock import CoarseClock


class ServerState(PortState):
    """State of a port that serves HTTP/1.1.

    Attributes:
        handler: answers the requests.
        restate_problem: turns each error response into the form of the handler's API; None keeps problem documents.
    """

    def __init__(
        self,
        handler: Handler,
        limits: Limits,
        clock: CoarseClock,
        counters: PortCounters,
        *,
        transfers: Transfers,
    ) -> None:
        super().__init__(limits, clock, counters, transfers)
        self.handler = handler
        self.restate_problem: Callable[[Response], Response] | None = None

"""Moves clients to other replicas, when the operator asks for it (ADR 40).

The replica can only end a connection. The client connects again, and the Service picks any replica. So a replica that
has enough load also *bounces* the connections that arrive during a move: it serves them, and soon ends them too. A
new connection of gRPC must stay, so an older one goes in its place.

Each connection says what its client is known to survive. In doubt, its load is *pinned*, and stays.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from sharedlogkv.api.moves import MoveRequest
from sharedlogkv_replica.core.moves import Cause, choose_by_count, choose_by_load, list_substitutes
from sharedlogkv_replica.ports.connection import ServedConnection
from sharedlogkv_replica.ports.counters import PortCounters

STEP_SECONDS: Final = 0.1
MOVING_STEPS: Final = 15
"""The chosen connections end in this many steps, so that their handshakes do not arrive together."""
BOUNCING_STEPS: Final = 45
"""A move ends within one sync period of the operator, which measures the result in the next period."""


class ClientMover:
    """Ends connections of the ports for clients.

    Args:
        list_connections: returns the open connections.
        count_closed_work: returns the recent work of the connections that have ended.
        counters: the counters of the ports.
    """

    def __init__(
        self,
        list_connections: Callable[[], Sequence[ServedConnection]],
        count_closed_work: Callable[[], int],
        counters: PortCounters,
    ) -> None:
        self._list_connections = list_connections
        self._count_closed_work = count_closed_work
        self._counters = counters
        self._chosen: list[ServedConnection] = []
        self._substitutes: list[ServedConnection] = []
        self._cause = Cause.LOAD
        self._known: set[ServedConnection] = set()
        self._bounces_left = 0
        self._timer: asyncio.TimerHandle | None = None

    def measure_shares(self) -> dict[ServedConnection, float]:
        """Return each open connection with the share of the recent work that it has caused, from 0 to 1."""
        connections = self._list_connections()
        total = max(1, sum(connection.work for connection in connections) + self._count_closed_work())
        return {connection: connection.work / total for connection in connections}

    def begin(self, request: MoveRequest) -> int:
        """Begin a move, and return the number of chosen connections. It replaces a move in progress."""
        if self._timer is not None:
            self._timer.cancel()
        connections, self._cause = self.measure_shares(), Cause.COUNT if request.is_by_count else Cause.LOAD
        shares = {
            connection: share * (1 - connection.measure_pinned_share())
            for connection, share in connections.items()
            if connection.can_move(self._cause)
        }
        if request.is_by_count:
            self._chosen = choose_by_count(shares, request, open_count=len(connections))
        else:
            self._chosen = choose_by_load(shares, request)
        for connection in self._chosen:
            del shares[connection]
        self._substitutes = list_substitutes(shares, request)
        self._known, self._bounces_left = set(connections), request.bounces
        self._schedule(0)  # the other replicas get their requests meanwhile
        return len(self._chosen)

    def _schedule(self, step: int) -> None:
        self._timer = asyncio.get_running_loop().call_later(STEP_SECONDS, self._take_step, step)

    def _take_step(self, step: int) -> None:
        if step < MOVING_STEPS:
            for connection in self._chosen[step::MOVING_STEPS]:
                self._move(connection, self._cause)
        if self._bounces_left:
            self._bounce()
        if step + 1 < (BOUNCING_STEPS if self._bounces_left else MOVING_STEPS):
            self._schedule(step + 1)
        else:
            self._chosen, self._substitutes, self._known = [], [], set()

    def _bounce(self) -> None:
        for connection in self._list_connections():
            if connection not in self._known and connection.work and self._bounces_left:
                self._known.add(connection)
                if self._move(connection, Cause.BOUNCE):
                    self._bounces_left -= 1
                elif self._substitutes and connection.is_too_young() and connection.measure_pinned_share() < 1:
                    self._bounces_left -= self._move(self._substitutes.pop(), self._cause)

    def _move(self, connection: ServedConnection, cause: Cause) -> bool:
        """Return False if the connection stays. It may have begun a watch since it was chosen."""
        if can_move := connection.can_move(cause):
            connection.move()
            self._counters.moved_connections += 1
        return can_move

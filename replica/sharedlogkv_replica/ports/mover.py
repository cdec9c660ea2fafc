"""Moves clients to other replicas, when the operator asks for it (ADR 40).

The replica can only end a connection. The client connects again, and the Service picks any replica. So a replica that
has enough load also *bounces* the connections that arrive during a move: it serves them, and soon ends them too.
"""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from sharedlogkv_replica.core.moves import MoveRequest, choose_by_count, choose_by_load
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
        self._known: set[ServedConnection] = set()
        self._bounces_left = 0
        self._timer: asyncio.TimerHandle | None = None

    def measure_heaviest_share(self) -> float:
        """Return the share of the recent work that the busiest connection has caused, from 0 to 1."""
        return max(self._measure_shares(self._list_connections()), default=0.0)

    def begin(self, request: MoveRequest) -> int:
        """Begin a move, and return the number of chosen connections. It replaces a move in progress."""
        if self._timer is not None:
            self._timer.cancel()
        connections = self._list_connections()
        measured = zip(connections, self._measure_shares(connections), strict=True)
        shares = {connection: share for connection, share in measured if connection.can_move()}
        if request.is_by_count:
            self._chosen = choose_by_count(shares, request, open_count=len(connections))
        else:
            self._chosen = choose_by_load(shares, request)
        self._known, self._bounces_left = set(connections), request.bounces
        self._schedule(0)  # the other replicas get their requests meanwhile
        return len(self._chosen)

    def _measure_shares(self, connections: Sequence[ServedConnection]) -> list[float]:
        work = [connection.work for connection in connections]
        total = max(1, sum(work) + self._count_closed_work())
        return [each / total for each in work]

    def _schedule(self, step: int) -> None:
        self._timer = asyncio.get_running_loop().call_later(STEP_SECONDS, self._take_step, step)

    def _take_step(self, step: int) -> None:
        if step < MOVING_STEPS:
            for connection in self._chosen[step::MOVING_STEPS]:
                self._counters.moved_connections += connection.move(ends_watches=True)
        if self._bounces_left:
            self._bounce()
        if step + 1 < (BOUNCING_STEPS if self._bounces_left else MOVING_STEPS):
            self._schedule(step + 1)
        else:
            self._chosen, self._known = [], set()

    def _bounce(self) -> None:
        """End the new connections. Their watches stay, because clients wait longer before each further attempt."""
        for connection in self._list_connections():
            if connection not in self._known and connection.work and self._bounces_left:
                self._known.add(connection)
                if connection.move(ends_watches=False):
                    self._bounces_left -= 1
                    self._counters.moved_connections += 1

"""The peers that are fit to take over from a healthy leader. This demands more than the election does."""

import math
from collections import deque
from dataclasses import dataclass
from typing import Final

from sharedlogkv_replica.core.placement.broker_zone import SETTLE_SECONDS

REPORT_SECONDS: Final = 1.5
"""A peer reports once a second. After this time it has missed a report."""
GONE_SECONDS: Final = 3.0
"""A peer has left if it is silent for this time."""
LAG_SECONDS: Final = 0.5
"""A peer lags if it lacks records that the leader has had for this time. Writes would wait until it has caught up."""


@dataclass(slots=True)
class _Peer:
    zone: str
    heard_at: float
    fit_since: float = math.inf


class Successors:
    """The peers that report to this replica."""

    def __init__(self) -> None:
        self._peers: dict[str, _Peer] = {}  # in the order in which they have joined
        self._changed_at = -math.inf  # a peer has joined or left
        self._positions: deque[tuple[float, int]] = deque()  # of our map, with their times
        self._due_position = 0

    def observe(self, position: int, now: float) -> None:
        """Note the position of this replica's map, and forget the peers that have left."""
        self._positions.append((now, position))
        self._advance(now)
        for name in [name for name, peer in self._peers.items() if now > peer.heard_at + GONE_SECONDS]:
            del self._peers[name]
            self._changed_at = now

    def note_report(self, name: str, now: float, *, zone: str, position: int, is_eligible: bool) -> None:
        """Note the report of a peer."""
        self._advance(now)
        peer = self._peers.get(name)
        if peer is None or peer.zone != zone:
            peer = self._peers[name] = _Peer(zone, now)
            self._changed_at = now
        if not is_eligible or position < self._due_position:
            peer.fit_since = math.inf
        elif peer.fit_since == math.inf or now > peer.heard_at + REPORT_SECONDS:
            peer.fit_since = now
        peer.heard_at = now

    def note_failure(self, name: str) -> None:
        """Note that a peer has not answered this replica."""
        if name in self._peers:
            self._peers[name].fit_since = math.inf

    def has_zone(self, zone: str) -> bool:
        """Return whether any peer is in `zone`."""
        return any(peer.zone == zone for peer in self._peers.values())

    def are_settled(self, now: float) -> bool:
        """Return whether no peer has joined or left lately, as they do in a rollout."""
        return now >= self._changed_at + SETTLE_SECONDS

    def list_fit(self, zone: str, now: float, *, for_seconds: float) -> list[str]:
        """Return the peers in `zone` that have been fit for this time. The newest is first: it outlasts a rollout."""
        return [
            name
            for name, peer in reversed(self._peers.items())
            if peer.zone == zone and peer.fit_since + for_seconds <= now <= peer.heard_at + REPORT_SECONDS
        ]

    def _advance(self, now: float) -> None:
        while self._positions and self._positions[0][0] <= now - LAG_SECONDS:
            _, self._due_position = self._positions.popleft()

"""The zone of the broker that leads the partition, and whether the partition has settled there."""

from typing import Final

SETTLE_SECONDS: Final = 10.0
"""Time for which every condition of a move must have held."""

FOLLOW_SECONDS: Final = 600.0
"""Time after which a moved partition has settled. Kafka returns a partition to its restarted broker within five minutes
(`leader.imbalance.check.interval.seconds`), so this leaves five more for the restart."""


class BrokerZone:
    """One replica's observations.

    Attributes:
        current: the broker's rack; empty if it has none, or if no broker leads.
        home: the zone in which the partition has last settled, or else was first seen.
        is_settled: True if the partition has been in `current` for long enough.
    """

    def __init__(self) -> None:
        self.current = self.home = ""
        self.is_settled = False
        self._since = 0.0
        self._has_moved = False

    def observe(self, zone: str, now: float) -> None:
        """Note the broker's present zone."""
        if zone != self.current:
            self.current, self._since = zone, now
        self.home = self.home or zone
        self._has_moved |= zone not in ("", self.home)
        self.is_settled = bool(zone) and now >= self._since + (FOLLOW_SECONDS if self._has_moved else SETTLE_SECONDS)
        if self.is_settled:
            self.home = zone

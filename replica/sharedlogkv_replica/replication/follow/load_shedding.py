"""Load shedding: while the map is behind, a share of the reads is refused, so that the map can catch up.

The share is computed several times a second (`core/health/overload.py`). Shedding begins only after the map has been
close to the log's end. Right after a replay the map is behind by the duration of the replay. It would not help to
refuse the first reads then.
"""

import logging
from typing import Final

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.health.overload import SHEDDING_BEGINS_AT, is_urgent, share_to_shed
from sharedlogkv_replica.replication.follow.follower import Follower

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 0.25
IDLE_CHECK_SECONDS: Final = 5.0


class LoadShedder:
    """Decides which reads are refused while the map is behind.

    Attributes:
        share: share of reads to refuse now, from 0 to 1. It is almost always 0.
    """

    def __init__(self, follower: Follower, *, limit_seconds: float) -> None:
        """Create a load shedder.

        Args:
            follower: keeps the map.
            limit_seconds: largest lag that the map should have; 0 disables load shedding.
        """
        self._follower = follower
        self._limit_seconds = limit_seconds
        self._carry = 0.0
        self._has_been_current = False
        self.share = 0.0

    def sheds(self) -> bool:
        """Return whether to refuse this read. Refused reads are spread evenly, not at random."""
        self._carry += self.share
        if self._carry < 1:
            return False
        self._carry -= 1
        return True

    async def run(self) -> None:
        """Check the lag at regular intervals, until cancelled."""
        load, checked_at, waited = self._follower.state.load, clock.monotonic(), 0.0
        while self._limit_seconds > 0:
            await idle.sleep(CHECK_SECONDS, idle_seconds=IDLE_CHECK_SECONDS)
            now, waited_before, waited = clock.monotonic(), waited, load.fetch_wait_seconds
            self.check(waiting_share=(waited - waited_before) / (now - checked_at))
            checked_at = now

    def check(self, *, waiting_share: float) -> None:
        """Compute `share` from the current lag.

        Args:
            waiting_share: share of the time since the last check in which the follower waited for records, from 0 to 1.
        """
        follower, limit = self._follower, self._limit_seconds
        lag_seconds = follower.lag_seconds(clock.unix_ms())
        if not follower.state.readiness.ready or follower.state.evidence.detachment is not None or follower.key_problem:
            self._has_been_current = False
        elif lag_seconds < limit * SHEDDING_BEGINS_AT:
            self._has_been_current = True
        follower.is_urgent = is_urgent(lag_seconds, limit)
        share = share_to_shed(lag_seconds, limit, waiting_share=waiting_share) if self._has_been_current else 0.0
        before, self.share = self.share, share
        if bool(before) != bool(share):
            extra = {"lag_seconds": round(lag_seconds, 1), "limit_seconds": limit}
            logger.warning("shedding reads" if share else "shedding no more reads", extra=extra)

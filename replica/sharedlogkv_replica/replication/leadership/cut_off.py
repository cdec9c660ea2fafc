"""Decides whether only this replica is cut off from the log, or the log has an outage.

A read waits out an outage, because no replica could answer it. At a replica that is cut off it fails, as at a member of
etcd without a leader. Only then do etcd's clients try their other endpoints.

Once the map has been stale for `STALE_LEASES` leases, the peers decide:

| this replica | observation | verdict |
|---|---|---|
| follows a peer | the peer has lost its term | outage |
| | the peer holds its term, or does not answer | cut off |
| has led | its followers still report to it, or it had none | outage |
| | they have gone to another leader, or are out of reach | cut off |
"""

import asyncio
import math
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.replication.follow.follower import POLL_SECONDS
from sharedlogkv_replica.replication.leadership.election_driver import PEER_REPORT_SECONDS, ElectionDriver

STALE_LEASES: Final = 2
"""In an outage, the leader has lost its term by then. With the default lease, etcd gives up after about as long."""

_MIN_STALE_SECONDS: Final = 4 * POLL_SECONDS  # only a poll shows that the map is current


class CutOffDetector:
    """Asks the peers only while somebody calls `check`. Caller's duty: run `run()` in one supervised task.

    Args:
        driver: knows the leader and the followers.
        find_staleness_ms: returns the time since the map was last known to be current.
        lease_seconds: length of a leader's long lease.
    """

    def __init__(
        self, driver: ElectionDriver, find_staleness_ms: Callable[[], float | None], lease_seconds: float
    ) -> None:
        self._driver = driver
        self._find_staleness_ms = find_staleness_ms
        self._limit_seconds = max(_MIN_STALE_SECONDS, STALE_LEASES * lease_seconds)
        self._is_wanted = asyncio.Event()
        self._cut_off_at = -math.inf  # time of the last verdict, if it was "cut off"

    def check(self) -> bool:
        """Return whether this replica is cut off by the last verdict, and ask for a new one."""
        current_at = self._find_current_at()
        if clock.monotonic() - current_at < self._limit_seconds:
            return False
        self._is_wanted.set()
        return self._cut_off_at > current_at

    async def run(self) -> None:
        """Make the verdicts until cancelled."""
        while True:
            await self._is_wanted.wait()
            self._cut_off_at = clock.monotonic() if await self._is_cut_off() else -math.inf
            self._is_wanted.clear()

    async def _is_cut_off(self) -> bool:
        driver, view = self._driver, self._driver.view
        if view.role is Role.FOLLOWER and view.term is not None and view.address:
            return await driver.ask_whether_leads(view.term, view.address) is not False
        had_followers = driver.peer_heard_at > self._find_current_at() - PEER_REPORT_SECONDS
        return had_followers and driver.peer_heard_at < clock.monotonic() - PEER_REPORT_SECONDS

    def _find_current_at(self) -> float:
        """Return the time at which the map was last known to be current."""
        return clock.monotonic() - (self._find_staleness_ms() or 0) / 1000

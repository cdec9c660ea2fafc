"""Tells the other replicas through the log where this one serves etcd's API. `core/announced_urls.py` has the rules."""

import asyncio
import contextlib
import functools
import math
from collections.abc import Callable, Sequence
from typing import Final

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.control_records import UrlAnnouncement
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import READ_BACK_TIMEOUT_SECONDS, PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.state.singleflight import Singleflight

ROUND_SECONDS: Final = 10.0
CHECK_SECONDS: Final = 1.0
START_CHECK_SECONDS: Final = 0.05

SETTLE_SECONDS: Final = 2.0
"""Time after the first announcement of a new URL in which replicas that have started with this one announce theirs."""

LOG_END_SECONDS: Final = 0.5
"""Longest wait for the newest announcements. During an outage of the log, an older list is better than none. It grows
with the distance from the log."""


class UrlAnnouncer:
    """Announces this replica's URLs, and lists all replicas' URLs. Only a replica with peers runs it.

    Attributes:
        is_running: True once `run` has begun.
        is_joining: True from then until its first round has succeeded or failed.
    """

    def __init__(self, follower: Follower, committer: PlainCommitter, find_store_id: Callable[[], str]) -> None:
        self.is_running = self.is_joining = False
        self._state = follower.state
        self._distance = follower.distance
        self._committer = committer
        self._find_store_id = find_store_id
        self._log_end = Singleflight(functools.partial(_ask_last_offset, follower), follower.state.offset_waiters)
        self._settled = asyncio.Event()

    def list_announcements(self) -> list[UrlAnnouncement]:
        """Return the announcements of all replicas of the store; none unless this replica takes part."""
        return self._state.parts.urls.list_of(self._find_store_id()) if self.is_running else []

    async def catch_up(self, *, timeout_seconds: float) -> None:
        """Return when `list_announcements` has all replicas that have started, or else after the timeout."""
        with contextlib.suppress(TimeoutError, ReplicaError):
            async with asyncio.timeout(timeout_seconds):
                await self._settled.wait()
                await self._log_end.join(timeout_seconds=LOG_END_SECONDS + self._distance.extra_seconds)

    async def run(self, find_urls: Callable[[], Sequence[str]], *, are_configured: bool) -> None:
        """Announce the present result of `find_urls` until cancelled."""
        self.is_running = self.is_joining = True
        state, next_round_at = self._state, -math.inf
        while True:
            # Before the first batch of a leader, each record would raise the revision at which the store begins.
            if state.follows_log and state.ownership.may_write and state.parts.revisions.has_batch:
                own = [UrlAnnouncement(url, self._find_store_id(), are_configured) for url in find_urls()]
                is_new = not state.parts.urls.has_all(own)
                if is_new or (state.parts.urls.list_others(own) and clock.monotonic() >= next_round_at):
                    next_round_at = clock.monotonic() + ROUND_SECONDS
                    await self._append_round(own)
                if self.is_joining:
                    self.is_joining = False
                    asyncio.get_running_loop().call_later(SETTLE_SECONDS if is_new else 0, self._settled.set)
            seconds = START_CHECK_SECONDS if self.is_joining else CHECK_SECONDS
            await idle.sleep(seconds, idle_seconds=next_round_at - clock.monotonic())

    async def _append_round(self, own: Sequence[UrlAnnouncement]) -> None:
        with contextlib.suppress(ReplicaError):
            last = await self._committer.append_records(self._state.parts.urls.plan_round(own))
            await self._state.offset_waiters.wait(last, timeout_seconds=READ_BACK_TIMEOUT_SECONDS)
            self._state.parts.urls.count_round()


async def _ask_last_offset(follower: Follower) -> Offset:
    return Offset(await follower.ask_end() - 1)

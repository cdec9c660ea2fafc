"""The URLs at which the replicas serve etcd's API. Every caller may know them.

`begin` -> (the wait ends) -> `list_announcements`
"""

import asyncio
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import UrlAnnouncement
from sharedlogkv_replica.replication.replica import Replica

WAIT_SECONDS: Final = 3.0
"""Longest wait for a complete list. etcdctl and Vault give up after 5 s."""


@final
class Members:
    """The replicas of the store, as one of them knows them."""

    def __init__(self, replica: Replica) -> None:
        self._announcer = replica.url_announcer

    def begin(self, deadline: float) -> "asyncio.Future[None] | None":
        """Return a future that ends without an error when the list is complete; None if the replica has no peers.

        Some clients ask only once, at their start. Still, they get a part of the list rather than miss `deadline`.
        """
        if self._announcer is None or not self._announcer.is_running:
            return None
        timeout_seconds = min(WAIT_SECONDS, (deadline - clock.monotonic()) * 0.75)
        return asyncio.create_task(self._announcer.catch_up(timeout_seconds=timeout_seconds), name="members")

    def list_announcements(self) -> list[UrlAnnouncement]:
        """Return the URLs of all replicas with peers. The replica must be ready."""
        return [] if self._announcer is None else self._announcer.list_announcements()

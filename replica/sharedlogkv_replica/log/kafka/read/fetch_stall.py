"""Gives up a silent connection before its own timeout, if there is a better way to the records."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final, final

from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv_replica.aio.alarm import Alarm
from sharedlogkv_replica.log.kafka.read.fetch_codec import Fetch

logger = logging.getLogger(__name__)

STALL_SECONDS: Final = 0.75
"""A nearby broker has stalled if it owes an answer or a record for this time beyond the wait of a fetch."""

_CHECKS: Final = 3
"""The time is counted in checks, because the clock also advances while the event loop reads no socket."""


def abort_stalled(connection: BrokerConnection, fetch: Fetch, reason: str) -> None:
    """Close the connection, and log the reason."""
    logger.warning("reading has stalled; connecting again", extra={"position": fetch.position, "detail": reason})
    connection.channel.abort(reason)


@final
class StallWatch:
    """Closes a connection if no byte arrives while the answer `is_overdue`. The next connection gets more time."""

    def __init__(self, is_overdue: Callable[[], bool]) -> None:
        self._is_overdue = is_overdue
        self._alarm = Alarm(self._check)
        self._watched: tuple[BrokerConnection, Fetch] | None = None
        self._stall_seconds = self._heard_at = 0.0
        self._silent_checks = 0

    def begin(self, connection: BrokerConnection, fetch: Fetch) -> None:
        """Watch a fetch that is sent now."""
        channel = connection.channel
        self._watched, self._stall_seconds = (connection, fetch), channel.latency.scale(STALL_SECONDS)
        self._heard_at, self._silent_checks = channel.heard_at, 0
        self._alarm.set_after(fetch.wait_seconds + self._stall_seconds / _CHECKS)

    def end(self) -> None:
        """Note that the fetch has ended."""
        self._alarm.clear()

    def close(self) -> None:
        """Stop the timer."""
        self._alarm.stop()

    def _check(self) -> None:
        assert self._watched is not None, "`begin` has set the alarm"
        connection, fetch = self._watched
        channel = connection.channel
        is_silent = self._heard_at == channel.heard_at and asyncio.get_running_loop().time() > channel.paused_until
        self._silent_checks = self._silent_checks + 1 if is_silent and self._is_overdue() else 0
        self._heard_at = channel.heard_at
        if self._silent_checks < _CHECKS:
            self._alarm.set_after(self._stall_seconds / _CHECKS)
        else:
            channel.latency.note_timeout(self._stall_seconds)
            abort_stalled(connection, fetch, f"no answer from {connection} in time")

"""Gives up a silent connection before its own timeout, if there is a better way to the records."""

import asyncio
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv_replica.log.kafka.read.fetch_requests import Fetch

logger = logging.getLogger(__name__)

STALL_SECONDS: Final = 0.75
"""A nearby broker has stalled if it owes an answer or a record for this time beyond the wait of a fetch."""

_CHECKS: Final = 3
"""The time is counted in checks, because the clock also advances while the event loop reads no socket."""


def abort_stalled(connection: BrokerConnection, fetch: Fetch, reason: str) -> None:
    """Close the connection, and log the reason."""
    logger.warning("reading has stalled; connecting again", extra={"position": fetch.position, "detail": reason})
    connection.channel.abort(reason)


@contextmanager
def watch_for_stall(connection: BrokerConnection, fetch: Fetch, is_overdue: Callable[[], bool]) -> Iterator[None]:
    """Close the connection if no byte arrives while the answer `is_overdue`. The next connection gets more time."""
    loop, channel = asyncio.get_running_loop(), connection.channel
    seconds = channel.latency.scale(STALL_SECONDS)
    timer: asyncio.Handle

    def check(heard_at: float, silent_checks: int) -> None:
        nonlocal timer
        is_silent = heard_at == channel.heard_at and loop.time() > channel.paused_until
        silent_checks = silent_checks + 1 if is_silent and is_overdue() else 0
        if silent_checks < _CHECKS:
            timer = loop.call_later(seconds / _CHECKS, check, channel.heard_at, silent_checks)
        else:
            channel.latency.note_timeout(seconds)
            abort_stalled(connection, fetch, f"no answer from {connection} in time")

    timer = loop.call_later(fetch.wait_seconds + seconds / _CHECKS, check, channel.heard_at, 0)
    try:
        yield
    finally:
        timer.cancel()

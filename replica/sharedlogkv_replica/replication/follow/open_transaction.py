"""Notices that an open transaction of another program holds up the log.

Replicas write no transactions. While another program has an open transaction on the topic, Kafka delivers no record
after its beginning. So the map falls behind, and writes and linearizable reads wait. This can't be avoided, because
later conditions depend on the outcome of the transaction. But people can end it, so this replica tells them about it.
docs/operations.md explains what to do.
"""

import logging
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.log.base import SharedLog

logger = logging.getLogger(__name__)

STALL_SECONDS: Final = 3.0
"""Most transactions end earlier, and people need not know about them."""


class OpenTransaction:
    """The open transaction of another program that holds up the log, if there is one.

    Args:
        log: the log that the follower reads.
    """

    def __init__(self, log: SharedLog) -> None:
        self._log = log
        self._position = START  # of the reader
        self._reached_at = (
            clock.monotonic()
        )  # the last time at which the reader made progress, or was at the end of the log
        self._is_open = False

    @property
    def seconds(self) -> float:
        """Time for which the transaction has held up the log; 0 if there is none."""
        return clock.monotonic() - self._reached_at if self._is_open else 0.0

    @property
    def reason(self) -> str:
        """The reason why requests wait, for people; empty if there is no open transaction."""
        if not self._is_open:
            return ""
        return (
            f"another program has an open transaction on the log, so no record from offset {self._position} on can be "
            "read until it ends; find the program with kafka-transactions.sh"
        )

    async def check(self, position: Position, end: Position) -> None:
        """Ask the log for an open transaction if the reader has made no progress for `STALL_SECONDS`.

        Call this at regular intervals. It raises the errors of `SharedLog.stable_end`.

        Args:
            position: the next offset to read.
            end: the log's end, which was asked for a moment ago.
        """
        now = clock.monotonic()
        if position != self._position or position >= end:
            if self._is_open:
                logger.info("the open transaction has ended", extra={"seconds": round(self.seconds, 1)})
            self._position, self._reached_at, self._is_open = position, now, False
        elif not self._is_open and now - self._reached_at >= STALL_SECONDS:
            self._is_open = await self._log.stable_end() <= position
            if self._is_open:
                logger.warning("an open transaction holds up the log", extra={"detail": self.reason})

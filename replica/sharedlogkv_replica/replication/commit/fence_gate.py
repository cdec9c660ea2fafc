"""Lets a replica without a leader write only after a test of the log's fence.

Without a leader, only this fence keeps an abandoned batch from overwriting a later write. A log without a fence gets a
warning and no refusal, because stores of 0.2.0 run on such logs. Barriers need not pass the gate, because a late one
does no harm.
"""

import asyncio
import logging
import math
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.fenced_writer import NoClock, NoFence

logger = logging.getLogger(__name__)

RETRY_SECONDS: Final = 10.0
"""Pause after a refused test. A write ends it early, unless the log has shown that it has no clock."""


class FenceGate:
    """Tests the log until a test has a result. Several tasks may call `check`.

    Attributes:
        is_open: True once the replica may write.
        refusal: why the log has refused the last test; empty if it did not.
    """

    def __init__(self, log: SharedLog, *, timeout_seconds: float) -> None:
        self.is_open = False
        self.refusal = ""
        self._log = log
        self._timeout_seconds = timeout_seconds
        self._lock = asyncio.Lock()
        self._retry_at = -math.inf
        self._has_no_clock = False
        self._warning = ""

    @property
    def warning(self) -> str:
        """Why the log's fence can't be trusted, as the gate's test or a leader's claim has found; otherwise empty."""
        return self._warning or self._log.echo_warning

    async def check(self, *, for_write: bool) -> None:
        """Return if the gate is open, after a test if one is due.

        Raises:
            LogRefused: the log lacks its declared clock, or this replica may not write to it.
            LogUnavailable: the test has no result.
        """
        async with self._lock:
            is_due = clock.monotonic() >= self._retry_at or (for_write and not self._has_no_clock)
            if is_due and not self.is_open:
                await self._test()
        if not self.is_open:
            raise LogRefused(self.refusal)

    async def _test(self) -> None:
        try:
            await self._log.check_fence(timeout_seconds=self._timeout_seconds)
        except NoFence as error:
            logger.warning("writing to a log without a fence", extra={"detail": str(error)})
            self.is_open, self.refusal, self._warning = True, "", str(error)
        except LogRefused as error:
            if str(error) != self.refusal:
                logger.warning("the log refuses writes", extra={"detail": str(error)})
            self.refusal, self._has_no_clock = str(error), isinstance(error, NoClock)
            self._retry_at = clock.monotonic() + RETRY_SECONDS
        else:
            self.is_open, self.refusal = True, ""

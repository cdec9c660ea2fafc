"""Counts and logs each outage of a reader once."""

import asyncio
import logging
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.log.counters import LogCounters

logger = logging.getLogger(__name__)

OUTAGE_SECONDS: Final = 5.0
"""Time of failures or of connecting that counts as an outage. It ends no attempt."""


class ReadOutage:
    """The outages of one reader. `describe_wait` names the broker and the step that the reader waits for."""

    def __init__(self, topic: str, counters: LogCounters, describe_wait: Callable[[], str]) -> None:
        self._topic = topic
        self._counters = counters
        self._describe_wait = describe_wait
        self._timer: asyncio.Handle | None = None
        self._failure = ""  # the last one since an answer
        self._is_connecting = False
        self._has_begun = False

    def note_wait(self) -> None:
        """Note that the reader looks for the leader, or connects to it."""
        self._is_connecting = True
        if self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(OUTAGE_SECONDS, self._begin)

    def note_connection(self) -> None:
        """Note that the reader has a connection. Its first download may take any time."""
        self._is_connecting = False
        if not self._failure:
            self.close()

    def note_failure(self, message: str, *, is_total: bool) -> None:
        """Note a failed attempt. If no broker at all can be reached, the outage begins at once."""
        self.note_wait()
        self._failure, self._is_connecting = message, False
        if is_total:
            self._begin()

    def end(self) -> None:
        """Note that a fetch has succeeded."""
        self.close()
        if self._has_begun:
            logger.info("the log is reachable again", extra={"topic": self._topic})
        self._failure, self._has_begun = "", False

    def close(self) -> None:
        """Stop the timer."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _begin(self) -> None:
        if not self._has_begun:
            self._has_begun = True
            self._counters.read_outages += 1
            reasons = dict.fromkeys([self._failure, self._describe_wait() if self._is_connecting else ""])
            extra = {"topic": self._topic, "detail": "; ".join(filter(None, reasons))}
            logger.warning("the log is unreachable; reading waits", extra=extra)

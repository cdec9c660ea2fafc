"""No single answer proves that something is gone. Such an answer counts once the brokers have repeated it (ADR 57)."""

import asyncio
import math
from typing import Final

CONFIRMATION_SECONDS: Final = 4.0
"""A broker that has just started learns its topics sooner. One query of 5 s can await the verdict."""

LONGEST_GAP_SECONDS: Final = 1.0
"""No more of the time between two answers counts, because an outage confirms nothing."""


class Unconfirmed(ConnectionError):
    """An answer contradicts earlier ones, and is not believed yet."""


class ConfirmationTimer:
    """The time for which all answers have contradicted one known fact.

    They need `ratio` times `CONFIRMATION_SECONDS`, and there must be at least three.
    """

    def __init__(self, ratio: float = 1.0) -> None:
        self._needed_seconds = ratio * CONFIRMATION_SECONDS
        self.reset()

    def reset(self) -> None:
        """Note an answer that agrees with the fact."""
        self._seconds, self._answered_at = 0.0, math.inf

    def check(self, message: str) -> None:
        """Note an answer that contradicts the fact. Raise `Unconfirmed` until such answers have lasted."""
        now = asyncio.get_running_loop().time()
        self._seconds += min(max(0.0, now - self._answered_at), LONGEST_GAP_SECONDS, self._needed_seconds / 2)
        self._answered_at = now
        if self._seconds < self._needed_seconds:
            raise Unconfirmed(f"{message}, which is not confirmed yet")

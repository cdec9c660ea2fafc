"""The pause between two attempts of a request. It depends on the age of the outage.

| age of the outage | pause | reason |
|---|---|---|
| the first attempts | 20 ms | a partition that is moved on purpose has its new leader at once |
| up to 15 s | 50 ms | Kafka replaces a lost broker after `broker.session.timeout.ms`, 9 s by default |
| longer | 320 ms | the brokers are not flooded while people repair the cluster |
"""

import asyncio
import math
from typing import Final

FIRST_PAUSE_SECONDS: Final = 0.02
FAILOVER_PAUSE_SECONDS: Final = 0.05
FAILOVER_SECONDS: Final = 15.0
LONG_PAUSE_SECONDS: Final = 0.32

OUTAGE_GAP_SECONDS: Final = 10.0
"""A failure begins a new outage if the previous failure is older than this. It is longer than any attempt."""


class RetryPause:
    """The pauses of one writer or reader. An outage may outlast many requests."""

    def __init__(self) -> None:
        self._outage_began = self._last_failure = -math.inf  # by the event loop's clock

    async def wait(self) -> None:
        """Wait after a failed attempt."""
        now = asyncio.get_running_loop().time()
        if now > self._last_failure + OUTAGE_GAP_SECONDS:
            self._outage_began = now
        self._last_failure = now
        age_seconds = now - self._outage_began
        short_seconds = min(max(age_seconds, FIRST_PAUSE_SECONDS), FAILOVER_PAUSE_SECONDS)
        await asyncio.sleep(short_seconds if age_seconds < FAILOVER_SECONDS else LONG_PAUSE_SECONDS)

    def end_outage(self) -> None:
        """Note that a request has succeeded."""
        self._last_failure = -math.inf

"""The pause that the log asks of a writer that has exceeded its quota.

Kafka acknowledges a batch above the quota at once, and names a pause in its answer. It expects the client to wait, and
reads nothing more from that connection until then (KIP-219).
"""

import asyncio
import math
from typing import Final

MAX_PAUSE_SECONDS: Final = 30.0
"""A large batch under a tiny quota earns a pause of many minutes. With this limit, a raised quota applies soon."""


class Throttle:
    """The pause that the log has named in its last answer to an append. Times are by the event loop's clock.

    Attributes:
        since: time of the answer.
        until: end of the pause; minus infinity if the answer has named none.
    """

    def __init__(self) -> None:
        self.since = self.until = -math.inf

    def note_answer(self, pause_seconds: float) -> None:
        """Note the pause in an answer; 0 if it has none."""
        if pause_seconds > 0:
            self.since = asyncio.get_running_loop().time()
            self.until = self.since + min(pause_seconds, MAX_PAUSE_SECONDS)
        else:
            self.until = -math.inf

"""The round trip to the log, and the time that it adds to a limit that was chosen for a log nearby.

The round trip is the shortest of the recent answers, as `min_rtt` in RFC 9002, section 5.2. An outage, a new connection
or a busy process delays only some answers. So none of them prolongs the next failover.
"""

import collections
from typing import Final

ANSWERS: Final = 16
NEARBY_SECONDS: Final = 0.04
"""All limits have room for this round trip."""
ROUND_TRIPS: Final = 3
"""A question to the log, the fetch that is under way, and the next fetch."""


class Distance:
    """The distance of one replica from the log.

    Attributes:
        extra_seconds: the time to add to a limit; 0 for a log nearby.
    """

    def __init__(self) -> None:
        self._answers_seconds: collections.deque[float] = collections.deque(maxlen=ANSWERS)
        self.extra_seconds = 0.0

    def note_answer(self, seconds: float) -> None:
        """Note the time that the log has needed for one question."""
        self._answers_seconds.append(seconds)
        self.extra_seconds = ROUND_TRIPS * max(0.0, min(self._answers_seconds) - NEARBY_SECONDS)

"""Notices a consumer that gets no records although the partition has more.

librdkafka waits for a frozen broker until one or two requests have timed out, long after Kafka has chosen another
leader. It also stays for five minutes with a broker in its zone that has stopped copying the partition (KIP-392). In
both cases a new consumer gets records at once.
"""

import math
from typing import Final

from sharedlogkv_replica.core.records import START, Position

FIRST_TIMEOUT_SECONDS: Final = 1.0
LAST_TIMEOUT_SECONDS: Final = 32.0
"""The timeout doubles until the reader has caught up. So a slow connection gets enough time, and an open transaction
causes few new connections."""

START_SECONDS: Final = 15.0
"""Additional time for the first record. A starting replica may be short of CPU, and no client waits for it yet."""

OTHER_ZONE_SECONDS: Final = 300.0
"""Time for which the reader uses the partition's leader, if a new consumer in its own zone has stalled too."""


class StallDetector:
    """Decides when the reader replaces its consumer. Times are in seconds of the monotonic clock."""

    def __init__(self) -> None:
        self._timeout_seconds = FIRST_TIMEOUT_SECONDS
        self._position = START
        self._deadline = math.inf  # for progress beyond `_position`
        self._stalled_position: Position | None = None
        self._stalled_end = START  # the known end at the last stall
        self._other_zone_until = -math.inf
        self._throttled_until = -math.inf

    def note_throttle(self, *, until: float) -> None:
        """Note that a quota pauses the consumer. This is no stall, and a new consumer would get no records either."""
        self._throttled_until = until

    def check(self, position: Position, *, known_end: Position, now: float) -> bool:
        """Note a poll without a message. Return True if the consumer must be replaced."""
        if position >= self._stalled_end:
            self._timeout_seconds = FIRST_TIMEOUT_SECONDS
        if position != self._position or position >= known_end:
            self._position, self._deadline = position, math.inf
        if position < known_end:
            start_seconds = START_SECONDS if position == START else 0.0
            self._deadline = min(self._deadline, now + start_seconds + self._timeout_seconds)
        if now < max(self._deadline, self._throttled_until + self._timeout_seconds):
            return False
        if position == self._stalled_position:
            self._other_zone_until = now + OTHER_ZONE_SECONDS
        self._stalled_position, self._stalled_end, self._deadline = position, known_end, math.inf
        self._timeout_seconds = min(2 * self._timeout_seconds, LAST_TIMEOUT_SECONDS)
        return True

    def may_use_zone(self, now: float) -> bool:
        """Return whether the consumer may ask for a broker in the replica's zone."""
        return now >= self._other_zone_until

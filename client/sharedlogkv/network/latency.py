"""Derives timeouts from the time that a server's answers take."""

from typing import Final

TIMEOUT_FACTOR: Final = 4
LONGEST_TIMEOUT_SECONDS: Final = 30.0
"""The default of Kafka's `request.timeout.ms`."""

DECAY: Final = 0.25
"""The weight of an answer that is faster than the estimate."""


class Latency:
    """An estimate of the time that an answer takes. It rises at once, and falls within a few answers."""

    def __init__(self) -> None:
        self.seconds = 0.0

    def note_answer(self, seconds: float) -> None:
        """Note the time of one answer."""
        self.seconds = max(seconds, self.seconds + DECAY * (seconds - self.seconds))

    def note_timeout(self, timeout_seconds: float) -> None:
        """Double the timeout, because the server may only be slower than expected (RFC 6298, section 5.5)."""
        self.seconds = max(self.seconds, 2 * timeout_seconds / TIMEOUT_FACTOR)

    def scale(self, nearby_seconds: float) -> float:
        """Return the timeout for this server. `nearby_seconds` is the timeout for a server that answers at once."""
        return max(nearby_seconds, min(TIMEOUT_FACTOR * self.seconds, LONGEST_TIMEOUT_SECONDS))

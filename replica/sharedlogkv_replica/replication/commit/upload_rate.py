"""Measures the rate at which large batches reach the log, so that batches stay short on a thin link.

Heartbeats, keepalives and linearizable reads wait for the batch in flight. A full batch takes 4 s at 2 Mbit/s.
"""

import math
from typing import Final

LARGE_BYTES: Final = 32 << 10
"""The time of a smaller batch counts as the log's latency. A batch may always have this size."""
TARGET_SECONDS: Final = 0.25
"""Time for the upload of a batch. It is at least twice the latency, so that the link is busy most of the time."""
NOTICEABLE_SECONDS: Final = 0.1


class UploadRate:
    """The rate of the last large batch. A size is the sum of `PendingWrite.size_bytes`."""

    def __init__(self) -> None:
        self._latency_seconds = 0.0
        self._bytes_per_second = math.inf
        self._largest_slow: tuple[int, float] | None = None  # size and duration of a batch, while there is a limit

    @property
    def batch_bytes(self) -> float:
        """The size at which a batch takes no further write; infinite on a fast link."""
        return max(float(LARGE_BYTES), self._bytes_per_second * max(TARGET_SECONDS, 2 * self._latency_seconds))

    def estimate_seconds(self, size_bytes: int) -> float:
        """Return the time that an upload takes; 0 on a fast link."""
        return size_bytes / self._bytes_per_second

    def note_acknowledged(self, size_bytes: int, seconds: float) -> None:
        """Note the duration of an append."""
        if size_bytes < LARGE_BYTES or self._is_slow_at_any_size(size_bytes, seconds):
            self._latency_seconds = seconds
        if size_bytes >= LARGE_BYTES:
            self._bytes_per_second = self._measure(size_bytes, seconds)
            if self._bytes_per_second == math.inf:
                self._largest_slow = None
            elif self._largest_slow is None or size_bytes > self._largest_slow[0]:
                self._largest_slow = size_bytes, seconds

    def note_unanswered(self, size_bytes: int, seconds: float) -> None:
        """Note an append that was given up. It shows only an upper bound of the rate."""
        if size_bytes >= LARGE_BYTES:
            self._bytes_per_second = min(self._bytes_per_second, self._measure(size_bytes, seconds))

    def _is_slow_at_any_size(self, size_bytes: int, seconds: float) -> bool:
        """Return whether half the size takes about as long. Then the broker is slow, and a limit would do harm."""
        slow = self._largest_slow
        return slow is not None and size_bytes <= slow[0] / 2 and seconds >= 0.75 * slow[1]

    def _measure(self, size_bytes: int, seconds: float) -> float:
        upload_seconds = seconds - self._latency_seconds
        return size_bytes / upload_seconds if upload_seconds > NOTICEABLE_SECONDS else math.inf

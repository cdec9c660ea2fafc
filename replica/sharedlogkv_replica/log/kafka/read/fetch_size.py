"""Chooses the size of a reader's fetches. Only one is in flight, so a far reader gets this size in each round trip."""

from typing import Final

MIN_FETCH_BYTES: Final = 4 << 10
SLOW_FETCH_BYTES: Final = 256 << 10
NEAR_FETCH_BYTES: Final = 1 << 20
FAR_FETCH_BYTES: Final = 4 << 20
"""This gives 28 MB/s at a round trip of 150 ms."""

FAR_SECONDS: Final = 0.02
SLOW_SECONDS: Final = 2.0
"""No record of a fetch is applied before its last byte. So a narrow link gets fetches down to `SLOW_FETCH_BYTES`."""


def choose_size(
    size_bytes: int,
    *,
    received_bytes: int,
    seconds: float,
    download_seconds: float,
    is_awaited: bool,
    is_throttled: bool,
) -> int:
    """Return the size of the next fetch.

    Args:
        size_bytes: the size of the last fetch.
        received_bytes: the size of its answer.
        seconds: the time that it took.
        download_seconds: the part of this time after the first byte. A smaller fetch shortens only this part.
        is_awaited: True if all earlier records were applied before the answer came.
        is_throttled: True if a quota demands a pause. A broker withholds an answer that would exceed the quota.
    """
    is_full = received_bytes > size_bytes // 2  # Some brokers send only whole batches.
    is_narrow = is_full and download_seconds > SLOW_SECONDS
    if (is_throttled and not received_bytes) or (is_narrow and size_bytes > SLOW_FETCH_BYTES):
        return max(MIN_FETCH_BYTES, size_bytes // 2)
    may_grow = size_bytes < NEAR_FETCH_BYTES or (is_awaited and seconds > FAR_SECONDS)
    return min(FAR_FETCH_BYTES, 2 * size_bytes if is_full and may_grow and seconds < SLOW_SECONDS / 2 else size_bytes)

"""Delay a commit for a moment, so that more writes share one batch.

Most clients send their next write when the previous one is answered. So after a batch all its clients write again at
the same moment, and other writes are already waiting. If the leader committed these at once, two half-full batches
would alternate forever.

PostgreSQL has `commit_delay` and `commit_siblings` for this purpose. Here the previous batch sets both values:

    expected writes = 15/16 * (writes of the batch + writes that wait); at most MAX_EXPECTED_WRITES.
    delay           = 1 ms + 1 ms for every 64 expected writes; at most the duration of the batch, at least 1 ms.

So a delay above 1 ms at most doubles the time of a write. If fewer writes arrive than expected, the next batch expects
fewer. After a batch of a single write, the next batch does not wait.
"""

import asyncio
from types import TracebackType
from typing import Final

MIN_DELAY_SECONDS: Final = 0.001
WRITES_PER_MILLISECOND: Final = 64
"""Number of answered clients that can send their next write within a millisecond."""
MAX_EXPECTED_WRITES: Final = 480
"""Slightly fewer than fit into one batch."""


class CommitDelay:
    """Decides whether the next batch waits for more writes, and for how long.

    The committer awaits `wake` in a `with` block of this object.

    Args:
        wake: event that ends the delay. Other work for the committer sets it as well.
    """

    def __init__(self, wake: asyncio.Event) -> None:
        self._wake = wake
        self._expected_writes = 0
        self._awaited_writes = 0
        self._delay_seconds = MIN_DELAY_SECONDS
        self._timer: asyncio.TimerHandle | None = None

    def batch_committed(self, writes: int, *, queued: int, duration_seconds: float) -> None:
        """Estimate the size of the next batch from the last one.

        Args:
            writes: number of writes in the last batch; their clients are about to write again.
            queued: number of writes that already wait for the next batch.
            duration_seconds: time from the append to its acknowledgement.
        """
        self._expected_writes = min((writes + queued) * 15 // 16, MAX_EXPECTED_WRITES) if writes > 1 else 0
        self._delay_seconds = max(
            MIN_DELAY_SECONDS,
            min(duration_seconds, MIN_DELAY_SECONDS * (1 + self._expected_writes // WRITES_PER_MILLISECOND)),
        )

    def is_useful(self, queued: int) -> bool:
        """Return whether more writes are likely to arrive within the delay."""
        return queued < self._expected_writes

    def write_queued(self, queued: int) -> None:
        """Wake the committer, unless it waits for more writes than are queued now."""
        if queued >= self._awaited_writes:
            self._wake.set()

    def __enter__(self) -> None:
        """Start the delay. It ends when the expected writes are queued, after its time, or when `wake` is set."""
        self._awaited_writes, self._expected_writes = self._expected_writes, 0
        self._wake.clear()
        self._timer = asyncio.get_running_loop().call_later(self._delay_seconds, self._wake.set)

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._awaited_writes = 0

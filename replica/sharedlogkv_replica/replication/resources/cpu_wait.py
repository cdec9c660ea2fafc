"""The time in which this process could run, but got no CPU: on a busy node, or at its CPU limit.

Source: Linux, "Scheduler Statistics", the second field of `/proc/<pid>/schedstat`.
"""

import contextlib
import threading
from pathlib import Path


class CpuWait:
    """Adds up the waits of Python's threads. They share one lock, so the wait of any of them holds up the replica.

    Args:
        tasks: the folder with a subfolder for each thread.
    """

    def __init__(self, tasks: Path = Path("/proc/self/task")) -> None:
        self._tasks = tasks
        self._nanoseconds_by_thread: dict[int | None, int] = {}
        self._total_nanoseconds = 0

    def read_seconds(self) -> float:
        """Return the total, which does not fall when a thread ends. It is 0 if the kernel does not count waits."""
        before, self._nanoseconds_by_thread = self._nanoseconds_by_thread, {}
        for thread in threading.enumerate():
            with contextlib.suppress(OSError, ValueError, IndexError):
                waited = int((self._tasks / f"{thread.native_id}/schedstat").read_bytes().split()[1])
                self._nanoseconds_by_thread[thread.native_id] = waited
                self._total_nanoseconds += max(0, waited - before.get(thread.native_id, 0))
        return self._total_nanoseconds / 1e9

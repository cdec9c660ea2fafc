"""The memory that the map has recently freed. The history may use it beyond its own limit.

A deletion only moves its values from the map to the history. They may exceed the whole history, and arrive faster than
any watch can send them. With this room they push no event out, so watches get each event, and lists of any range
continue. Map and history together stay within the history's limit plus a size that the map has had in `KEEP_SECONDS`.
"""

from collections import deque
from typing import Final, final

KEEP_SECONDS: Final = 60.0


@final
class FreedRoom:
    """The difference between the largest recent size of one map and its present size. Times are monotonic seconds."""

    def __init__(self, store_bytes: int) -> None:
        self._store_bytes = store_bytes
        self._peaks: deque[tuple[float, int]] = deque()  # expiry and map size of each, the largest first

    @property
    def shrinks_at(self) -> float:
        """The time of the next step down, if there is room. The room shrinks in the same steps as it has grown."""
        return self._peaks[0][0]

    def measure(self, store_bytes: int, now: float) -> int:
        """Note the present size of the map, and return the room in bytes. Call it after each change of the map."""
        peaks = self._peaks
        if store_bytes < self._store_bytes:
            peaks.append((now + KEEP_SECONDS, self._store_bytes))
        self._store_bytes = store_bytes
        while peaks and peaks[-1][1] <= store_bytes:
            peaks.pop()
        while peaks and peaks[0][0] <= now:
            peaks.popleft()
        return peaks[0][1] - store_bytes if peaks else 0

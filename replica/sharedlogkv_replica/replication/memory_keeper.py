"""Measures the memory of the replica for its budget, and limits what the map keeps. See `core/memory_budget.py`."""

import asyncio
import ctypes
import logging
import time
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.core.history import History
from sharedlogkv_replica.core.idempotency import REQUEST_BYTES, IdempotencyWindow
from sharedlogkv_replica.core.memory_budget import MemoryBudget, Shortage
from sharedlogkv_replica.core.store import Store
from sharedlogkv_replica.replication.cgroup import SocketMemory, read_used_memory_bytes

logger = logging.getLogger(__name__)

MEASURE_SECONDS: Final = 0.05

MIN_HISTORY_BYTES: Final = 8 << 20
MIN_REQUESTS: Final = 100_000
"""Idempotency keys that are remembered in any shortage. Clients send one with each deletion, too."""

_TRIM_STEP_BYTES: Final = 8 << 20
_TRIM_PAUSE_FACTOR: Final = 20  # giving memory back takes at most a twentieth of the time
_LOG_INTERVAL_SECONDS: Final = 10.0

_malloc_trim: Final[Callable[[int], int] | None] = getattr(ctypes.CDLL(None), "malloc_trim", None)
"""Makes glibc give all free pages back to the kernel. By itself, it only gives back the end of the heap."""


class MemoryKeeper:
    """Keeps one replica within its budget.

    Args:
        budget: gets the measurements.
        store: its size limit is lowered in a critical shortage.
        history: its size limit is lowered in a severe shortage.
        window: may take a quarter of the memory, and stops growing in a critical shortage.
    """

    def __init__(self, budget: MemoryBudget, store: Store, history: History, window: IdempotencyWindow) -> None:
        self._budget = budget
        self._store = store
        self._history = history
        self._window = window
        window.max_requests = min(window.max_requests, max(MIN_REQUESTS, budget.limit_bytes // 4 // REQUEST_BYTES))
        self._max_bytes, self._history_bytes = store.max_bytes, history.limit_bytes
        self._max_requests = window.max_requests
        self._sockets = SocketMemory()
        self._least_uncounted_bytes = 0  # since the last trim; see `_give_back`
        self._next_trim_at = self._next_log_at = 0.0

    async def run(self, on_measured: Callable[[], None]) -> None:
        """Measure at regular intervals until cancelled, and call `on_measured` each time."""
        while True:
            self.apply(self._measure())
            on_measured()
            await asyncio.sleep(MEASURE_SECONDS)

    def apply(self, used_bytes: int) -> None:
        """Pass a measurement to the budget, and lower or restore the limits."""
        budget, store, history, window = self._budget, self._store, self._history, self._window
        budget.update(used_bytes)
        if budget.shortage is Shortage.NONE:
            history.limit_bytes = self._history_bytes
        elif budget.shortage >= Shortage.SEVERE:
            affordable_bytes = max(MIN_HISTORY_BYTES, history.size_bytes + budget.spare_bytes)
            history.limit_bytes = min(history.limit_bytes, affordable_bytes)
        if budget.shortage is Shortage.CRITICAL:
            store.max_bytes = min(store.max_bytes, max(1, store.size_bytes))
            window.max_requests = min(window.max_requests, max(MIN_REQUESTS, len(window)))
        else:
            store.max_bytes, window.max_requests = self._max_bytes, self._max_requests
        if budget.shortage is not Shortage.NONE or not budget.has_room():
            self._log_shortage()

    def _measure(self) -> int:
        used_bytes = read_used_memory_bytes()
        if self._give_back(used_bytes):
            used_bytes = read_used_memory_bytes()
        return used_bytes + self._sockets.read_bytes()

    def _give_back(self, used_bytes: int) -> bool:
        """Give freed memory back to the kernel, in a shortage or if much of it may have gathered.

        Return True if `malloc_trim` was called.
        """
        counted_bytes = self._store.size_bytes + self._history.size_bytes + self._budget.transfer_bytes
        uncounted_bytes = used_bytes - counted_bytes
        self._least_uncounted_bytes = min(self._least_uncounted_bytes, uncounted_bytes)
        has_gathered = uncounted_bytes > self._least_uncounted_bytes + _TRIM_STEP_BYTES
        began = time.monotonic()
        if _malloc_trim is None or began < self._next_trim_at or not (has_gathered or self._budget.shortage):
            return False
        _malloc_trim(0)
        ended = time.monotonic()
        self._next_trim_at = ended + min(1.0, _TRIM_PAUSE_FACTOR * (ended - began))
        self._least_uncounted_bytes = read_used_memory_bytes() - counted_bytes
        return True

    def _log_shortage(self) -> None:
        budget, now = self._budget, time.monotonic()
        if now < self._next_log_at:
            return
        self._next_log_at = now + _LOG_INTERVAL_SECONDS
        fields = {
            "shortage": budget.shortage.name.lower(),
            "used_bytes": budget.used_bytes,
            "limit_bytes": budget.limit_bytes,
            "transfer_bytes": budget.transfer_bytes,
            "store_bytes": self._store.size_bytes,
        }
        logger.warning("memory is short; requests wait or are refused, and slow clients are cut off", extra=fields)

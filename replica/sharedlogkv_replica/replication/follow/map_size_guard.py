"""Keeps the map within the memory limit, so that a log that is too large does not get the replica killed.

| event | next |
|---|---|
| memory gets short in a replay, or while a large map grows | the run ends; later replays keep only live records |
| the live records do not fit either (`live_records.py`) | NotReady with `MemoryTooLow`; rare further attempts |
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator, Callable
from typing import Final

from sharedlogkv_replica.core.health.memory_budget import REPLAY_PROCESS_BYTES, MemoryBudget, Shortage
from sharedlogkv_replica.core.records import START, Batch, Position
from sharedlogkv_replica.core.storage.live_records import LiveRecords, LiveRecordScan
from sharedlogkv_replica.errors import LogUnavailable, NotReady
from sharedlogkv_replica.replication.resources.meter import Meter

logger = logging.getLogger(__name__)

FIRST_RETRY_SECONDS: Final = 300.0
LAST_RETRY_SECONDS: Final = 3600.0
"""Pauses between the attempts of a replica whose memory is too low. Each attempt reads the whole log."""
RELEASE_SECONDS: Final = 1.5
"""Pause after the map was dropped, in which the process gives its memory back to the kernel."""

_MIB: Final = 1 << 20


class MapNearLimit(NotReady):
    """The map was about to exceed the memory limit. Its live records may still fit."""


class MemoryTooLow(NotReady):
    """The live records do not fit the memory limit."""


class MapSizeGuard:
    """Checks the map of one follower against the memory budget (`core/health/memory_budget.py`).

    A batch can take much of the reserve, so the guard does not wait for the next regular measurement.

    Attributes:
        live: the live records for the current replay; None if it keeps all records.
    """

    def __init__(self, meter: Meter, budget: MemoryBudget) -> None:
        self._budget = budget
        self._meter = meter
        self.live: LiveRecords | None = None
        self._needs_scan = False
        self._size_bytes = 0  # of the map at the last `check_growth`
        self._retry_seconds = FIRST_RETRY_SECONDS

    @property
    def limit_bytes(self) -> int:
        """The memory limit, as it was read last."""
        return self._budget.limit_bytes

    def check_replay(self) -> None:
        """Check the memory after a batch of a replay. Raises `MapNearLimit` or `MemoryTooLow`."""
        if self._meter.measure(self._budget) >= Shortage.CRITICAL:
            raise self._report_shortage() if self.live is None else self._report_too_low(self.live.size_bytes)

    def end_replay(self) -> None:
        """Note that the map has fitted."""
        self.live = None
        self._retry_seconds = FIRST_RETRY_SECONDS

    def check_growth(self, size_bytes: int) -> None:
        """Check the memory of a replica that serves a map of this size. Raises `MapNearLimit`.

        A map of the usual size is kept in any shortage, because clients have caused it.
        """
        has_grown, self._size_bytes = size_bytes > self._size_bytes, size_bytes
        is_large = size_bytes > self._budget.usual_map_bytes
        if has_grown and is_large and self._meter.measure(self._budget) is Shortage.EXHAUSTED:
            raise self._report_shortage()

    def has_room_for_history(self, history_bytes: int) -> bool:
        """Return whether the current replay may fill a history of this size."""
        return self.live is None or _estimate_need_bytes(self.live.size_bytes) + history_bytes <= self.limit_bytes

    async def prepare_replay(self, read: Callable[[Position], AsyncGenerator[Batch, None]], end: Position) -> None:
        """Find the live records up to `end`, if memory has ever been short.

        Raises:
            MemoryTooLow: the store is larger than the memory limit.
            ReplicaError: an error of `read`.
        """
        self.live = None
        if not self._needs_scan:
            return
        room_bytes = max(self.limit_bytes // 8, (self.limit_bytes - REPLAY_PROCESS_BYTES) // 2)
        scan = LiveRecordScan(end, room_bytes=room_bytes)
        while not scan.is_complete and scan.live.size_bytes <= self.limit_bytes:
            if end > START:
                await _run_pass(scan, read)
            for _ in scan.end_pass():
                await asyncio.sleep(0)
        size_bytes = scan.estimate_size_bytes()
        logger.info("scanned the log for live records", extra={"target": end, "size_bytes": size_bytes})
        if size_bytes > self.limit_bytes:
            raise self._report_too_low(size_bytes)
        self.live = scan.live

    async def wait_for_retry(self, on_alive: Callable[[], None]) -> None:
        """Wait after `MemoryTooLow` until the next attempt is due, or the limit is raised. Calls `on_alive` often."""
        limit_bytes = self.limit_bytes
        for _ in range(round(self._retry_seconds / RELEASE_SECONDS)):
            on_alive()
            await asyncio.sleep(RELEASE_SECONDS)
            self._meter.refresh_limit(self._budget)
            if self.limit_bytes > limit_bytes:
                return
        self._retry_seconds = min(2 * self._retry_seconds, LAST_RETRY_SECONDS)

    def _report_shortage(self) -> MapNearLimit:
        self._needs_scan = True
        return MapNearLimit(
            f"the map has nearly reached the memory limit of {self.limit_bytes // _MIB} MiB; the next replay "
            "leaves out overwritten and deleted values"
        )

    def _report_too_low(self, size_bytes: int) -> MemoryTooLow:
        need_bytes = max(_estimate_need_bytes(size_bytes), self.limit_bytes * 5 // 4)
        return MemoryTooLow(
            f"the start needs about {need_bytes // _MIB} MiB of memory for a store of {size_bytes // _MIB} MiB, but "
            f"the limit is {self.limit_bytes // _MIB} MiB; raise resources.limits.memory, or delete keys"
        )


def _estimate_need_bytes(size_bytes: int) -> int:
    """Return the memory limit under which a store of this size starts. An eighth is for the reserve and for waste."""
    return REPLAY_PROCESS_BYTES + size_bytes * 9 // 8


async def _run_pass(scan: LiveRecordScan, read: Callable[[Position], AsyncGenerator[Batch, None]]) -> None:
    async with contextlib.aclosing(read(START)) as batches:
        async for batch in batches:
            scan.add(batch)
            if batch.position >= scan.live.end:
                return
            await asyncio.sleep(0)
    raise LogUnavailable("the log stopped delivering records; the replica opens it again")

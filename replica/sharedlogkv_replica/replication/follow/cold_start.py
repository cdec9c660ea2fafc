"""Estimates the duration of a start without peers. Starts from peers hide its growth until all pods are lost.

Offsets do not tell how many records compaction has left, and Kafka tells a partition's size only with rights on the
cluster. So the estimate reads samples. They also show a cleaner that has stopped.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final

from sharedlogkv_replica.aio import long_work
from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.state.applied_state import AppliedState

FIRST_PAUSE_SECONDS: Final = 600.0
PAUSE_SECONDS: Final = 3600.0
RECORD_SECONDS: Final = 3e-6
HEADER_SECONDS: Final = 17e-6
BYTE_SECONDS: Final = 4e-9
"""The costs of a replay by the compiled replica. A batch header costs extra, so a lone write takes about 24 µs."""
STRETCH_PARTS: Final = 4
"""A sample stands for one of so many parts of the remaining offsets. So most samples are of the young, dense end."""


async def estimate_replay_seconds(log: SharedLog, start: Position, end: Position) -> float:
    """Return the time for replaying these offsets. A billion take about 50 samples. Raises the errors of `scan`."""
    seconds, position = 0.0, start
    while position < end:
        async with contextlib.aclosing(log.scan(position)) as batches:
            if (batch := await anext(batches, None)) is None:
                break
        await long_work.take_turn()
        size_bytes = sum(len(value or header or b"") for _, _, value, header in batch.records)  # a snapshot has headers
        headers = sum(key == BATCH_HEADER_KEY for _, key, _, _ in batch.records)
        cost_seconds = len(batch.records) * RECORD_SECONDS + headers * HEADER_SECONDS + size_bytes * BYTE_SECONDS
        offsets = max(1, batch.position - position)
        stretch = max(offsets, (end - position) // STRETCH_PARTS)
        seconds += cost_seconds * stretch / offsets
        position = Position(position + stretch)
    return seconds


class ColdStartEstimate:
    """Renews the estimate of one replica.

    Attributes:
        find_start: returns the position from which a start without peers would read the log.
        seconds: the last estimate; 0 before the first one.
    """

    def __init__(self, log: SharedLog, state: AppliedState, find_start: Callable[[], Awaitable[Position]]) -> None:
        self._log = log
        self._state = state
        self.find_start = find_start
        self.seconds = 0.0

    async def run(self) -> None:
        """Estimate at intervals, until cancelled."""
        await asyncio.sleep(FIRST_PAUSE_SECONDS)
        while True:
            if self._state.follows_log:
                with contextlib.suppress(ReplicaError):  # the follower reports outages
                    start = await self.find_start()
                    self.seconds = await estimate_replay_seconds(self._log, start, self._state.position)
            await asyncio.sleep(PAUSE_SECONDS)

"""Applies records while no read can see the map, until the map is complete. Then the replica becomes Ready."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.records import START, Batch
from sharedlogkv_replica.errors import LogTruncated, LogUnavailable
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.follow.map_size_guard import MapSizeGuard
from sharedlogkv_replica.replication.follow.record_gate import RecordGate
from sharedlogkv_replica.replication.follow.replay import Replay, ReplayTimeCheck
from sharedlogkv_replica.replication.start.progress import Phase, StartProgress
from sharedlogkv_replica.replication.state.applied_state import AppliedState, read_moment

logger = logging.getLogger(__name__)

PROGRESS_SECONDS: Final = 5.0
"""Interval of the log messages about the progress of a replay."""
SUMMED_OFFSETS: Final = 50_000
"""A replay compares its map with the log's last digest, if this is among so many last offsets."""
OUTAGE_PAUSE_SECONDS: Final = 2.0
"""Pause before the log is asked again for its end."""


class Replayer:
    """Runs the replays of one follower.

    Attributes:
        replay: the replay of the current run, also after its end; None before it begins.
        time_check: tells whether the last replay was quick enough.
    """

    def __init__(
        self, log: SharedLog, state: AppliedState, gate: RecordGate, memory: MapSizeGuard, start: StartProgress
    ) -> None:
        self._log = log
        self._state = state
        self._gate = gate
        self._memory = memory
        self._start = start
        self.replay: Replay | None = None
        self.time_check = ReplayTimeCheck()

    async def prepare(self) -> Replay:
        """Begin a replay from the log's beginning. Raises the errors of `MapSizeGuard.prepare_replay`."""
        target = self._gate.required_end
        if self._state.readiness.reason is not Reason.MEMORY_TOO_LOW:  # this reason stays until an attempt succeeds
            self._state.readiness = Readiness(False, Reason.REPLAYING, f"the log is replayed up to offset {target}")
        await self._memory.prepare_replay(self._log.read, target)
        self.replay = Replay(target, clock.monotonic())
        return self.replay

    async def catch_up(self, batches: AsyncIterator[Batch], description: LogDescription) -> None:
        """Stop serving, apply the held batches and further ones until the map is complete, and become Ready again."""
        replay = self.replay = Replay(self._gate.required_end, clock.monotonic())
        self._state.has_map = False
        self._state.readiness = Readiness(
            False, Reason.REPLAYING, "the replica catches up with compacted or repeated records"
        )
        self._state.recorder.watches.map_lost()
        held = self._gate.held.take_batches()
        while held:
            self._apply(held.pop(0), replay)
            await asyncio.sleep(0)
        await self.run(batches, replay, description)

    async def run(self, batches: AsyncIterator[Batch], replay: Replay, description: LogDescription) -> None:
        """Apply `batches` until the map is complete, and become Ready.

        Raises:
            LogTruncated: the log has lost records, or a deletion may have expired during the replay.
            LogUnavailable: the reader has stopped.
            MapNearLimit, MemoryTooLow: the map does not fit.
        """
        logger.info("replay started", extra={"log": description.log_id, "target": replay.target})
        await self._complete(batches, replay, description, may_end=lambda: True)
        logger.info("replay finished", extra={**replay.describe(clock.monotonic()), "keys": len(self._state.store)})

    async def run_tail(
        self, batches: AsyncIterator[Batch], description: LogDescription, *, is_verified: Callable[[], bool]
    ) -> None:
        """Apply the records after a snapshot, as `run` does. Become Ready only once `is_verified` returns True."""
        self.replay = Replay(self._gate.required_end, clock.monotonic(), position=self._state.position)
        await self._complete(batches, self.replay, description, may_end=is_verified)

    async def _complete(
        self, batches: AsyncIterator[Batch], replay: Replay, description: LogDescription, *, may_end: Callable[[], bool]
    ) -> None:
        logged_at, began, completeness = replay.started, read_moment(), self._state.completeness
        with self._state.meter.no_garbage_collection():
            if self._state.position == START:
                self._state.store.clear()  # only an empty map can be loaded
                self._state.store.begin_load()
            while not (may_end() and completeness.is_visible):
                if self._gate.copy_problem and self._state.position >= replay.target:
                    self._state.readiness = Readiness(False, Reason.COPY_INCOMPLETE, self._gate.copy_problem)
                elif not completeness.is_visible and (completeness.needs_end or self._state.position >= replay.target):
                    try:
                        await self._gate.ask_end()
                    except LogUnavailable:  # continue this replay after the outage
                        await asyncio.sleep(OUTAGE_PAUSE_SECONDS)
                        continue
                    replay.target = self._gate.required_end
                    if replay.target < self._state.position:
                        raise LogTruncated(
                            f"the log ends at offset {replay.target}, but the replay has reached "
                            f"{self._state.position}: the log has lost records"
                        )
                    await asyncio.sleep(0)
                    continue
                batch = await anext(batches, None)
                if batch is None:
                    raise LogUnavailable("the log stopped delivering records; the replica opens it again")
                if self._memory.live is not None:
                    batch = self._memory.live.compact(batch)
                self._gate.note_read(batch)
                if self._gate.may_need_replay:
                    await self._gate.require_last_copy()
                self._apply(batch, replay)
                now = clock.monotonic()
                if now - logged_at >= PROGRESS_SECONDS:
                    logged_at = now
                    logger.info("replaying", extra={**replay.describe(now), "keys": len(self._state.store)})
                await asyncio.sleep(0)  # probes and metrics are answered during a replay
            while self._state.store.end_load_slice():
                self._memory.check_replay()
                await asyncio.sleep(0)
        if not self._gate.has_had_map:
            await self._gate.judge_forgeries(description)
        now = clock.monotonic()
        replay.seconds = now - replay.started
        self.time_check.check(began.seconds_until(read_moment()), tombstone_seconds=description.tombstone_seconds)
        self._memory.end_replay()
        if self._gate.has_had_map and not self._state.recorder.history.has_every_change:
            self._state.recorder.restart(self._state.parts.revisions.revision)  # the history has states that never were
        self._state.lost.end_replay(self._state.parts.revisions.revision)
        self._gate.signal_loss()
        self._gate.has_had_map = True
        self._state.complete_map()
        self._start.finish()

    def _apply(self, batch: Batch, replay: Replay) -> None:
        """Apply the records that the map lacks. Raises `MapNearLimit` or `MemoryTooLow`."""
        self._state.lost.check_batch(batch)
        self._state.store.sums_load |= batch.position > replay.target - SUMMED_OFFSETS
        if batch.position > self._state.position:
            self._state.apply(batch.split(self._state.position)[1])
        replay.advance(len(batch.records), self._state.position, self._state.parts.revisions.revision)
        if self._start.phase is not Phase.DONE:
            self._start.ratio = replay.ratio
        if not self._memory.has_room_for_history(self._state.recorder.history.limit_bytes):
            self._state.recorder.restart(self._state.parts.revisions.revision)
        if self._gate.has_had_map:
            self._memory.check_growth(self._state.store.size_bytes)
        else:
            self._memory.check_replay()

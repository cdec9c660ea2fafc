"""Reads the log for an audit, beside the follower and within the spare memory. All methods raise the log's errors."""

import asyncio
import contextlib
import itertools
from collections.abc import AsyncIterator
from typing import Final

from sharedlogkv_replica.aio import clock, idle, long_work
from sharedlogkv_replica.core.control_records import ACCEPTANCE_KEY
from sharedlogkv_replica.core.reads.completeness import MAX_YOUNG_SECONDS
from sharedlogkv_replica.core.records import START, Batch, Position
from sharedlogkv_replica.core.repair.audit import SHORT_TAIL_SECONDS, MapMarks
from sharedlogkv_replica.core.repair.common_prefix import CommonPrefix
from sharedlogkv_replica.core.repair.log_sums import KEY_BYTES, LogSums
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.resources.load import BACKGROUND

SILENCE_SECONDS: Final = 30.0
"""A scan that gets no record for this time is given up. The log may have lost the end that it waits for."""
MIN_ROOM_BYTES: Final = 8 << 20
SLICE_RECORDS: Final = 500


class LogScanner:
    """The scans of one replica. `Auditor` describes the arguments."""

    def __init__(self, log: SharedLog, follower: Follower, log_monitor: LogMonitor) -> None:
        self._log = log
        self._follower = follower
        self._state = follower.state
        self._log_monitor = log_monitor

    async def continues_map(self) -> bool:
        """Return whether the log has the map's last record with its time, or begins after it."""
        record, logged_ms = self._state.parts.last_record, self._state.parts.last_record_ms
        if record is None or record[0] < self._log_monitor.beginning:
            return True
        async with contextlib.aclosing(self._log.scan(Position(record[0]))) as batches:
            batch = await _take_batch(batches)
        return record in batch.records[:1] and batch.origins[0].logged_ms == logged_ms

    async def wait_for_acceptance_or_repair(self, start: Position) -> None:
        """Return once the log has a `LossAcceptance` or the map's last record, from `start` on."""
        async with contextlib.aclosing(self._log.scan(start)) as batches:
            async for batch in batches:
                if any(each[1] == ACCEPTANCE_KEY or each == self._state.parts.last_record for each in batch.records):
                    return

    async def sum_log(self, marks: MapMarks, *, with_prefix: bool) -> LogSums:
        """Scan the whole log. `with_prefix` also finds the records that it shares with the detached map."""
        state = self._state
        revision = state.parts.revisions.revision
        description, end = await self._log.describe(), await self._log.stable_end()
        first_offset = max(state.first_offset, self._log_monitor.beginning)  # digests from before a loss would differ
        room_bytes = max(MIN_ROOM_BYTES, self._state.budget.spare_bytes // 2)
        passes = 1 + len(state.store) * KEY_BYTES // room_bytes
        while True:
            sums = LogSums(
                description.log_id, first_offset, end=end, marks=marks.offsets, revision=revision, passes=passes
            )
            if with_prefix:
                sums.prefix = CommonPrefix(
                    state.store, min(state.position, end), last_record_ms=state.parts.last_record_ms, term=state.term
                )
            if await self._scan(sums, description, room_bytes=room_bytes):
                break
            passes *= 2
        if sums.prefix is not None:
            may_be_compacted = description.compaction_lag_seconds < 2 * SHORT_TAIL_SECONDS
            for _ in sums.prefix.undo_lost_changes(state.recorder.history, may_be_compacted=may_be_compacted):
                await self._take_turn(sums)
        return sums

    async def _take_turn(self, sums: LogSums) -> None:
        """Let other work run. Raises `LogUnavailable` if the detached map of this audit is gone afterwards."""
        await long_work.take_turn()
        self._state.load.book_to(BACKGROUND)
        if sums.prefix is not None and self._state.evidence.detachment is None:
            raise LogUnavailable("the map was dropped during its audit")

    async def _scan(self, sums: LogSums, description: LogDescription, *, room_bytes: int) -> bool:
        """Run all passes. Return False as soon as one does not fit."""
        fits = True
        while fits and not sums.is_complete:
            fits = sums.end == START or await self._run_pass(sums, description, room_bytes=room_bytes)
            if fits and (sums.has_gap or sums.prefix) and self._must_log_have_all_keys(description):
                await self._look_up_keys(sums)
            sums.end_pass()
            while sums.garbage:
                await long_work.take_turn()
                sums.garbage.free_slice()
        return fits

    def _must_log_have_all_keys(self, description: LogDescription) -> bool:
        """Return False if the map may have keys that are damaged, or whose deletions have expired unseen."""
        state, staleness_ms = self._state, self._state.staleness_ms()
        if staleness_ms is None or staleness_ms >= description.tombstone_seconds * 1000 or state.is_restoring:
            return False
        may_lack_deletions = state.completeness.may_lack_deletions or self._follower.may_lack_deletions
        return not (may_lack_deletions or state.has_skipped_records or state.digest_check.is_damaged)

    async def _look_up_keys(self, sums: LogSums) -> None:
        state, start = self._state, b""
        while state.has_map and (entries := list(itertools.islice(state.store.scan(start, None), SLICE_RECORDS))):
            sums.look_up(each for each in entries if each[0] not in state.store.foreign.pending)
            start = entries[-1][0] + b"\0"
            await self._take_turn(sums)

    async def _run_pass(self, sums: LogSums, description: LogDescription, *, room_bytes: int) -> bool:
        young_seconds = min(description.compaction_lag_seconds, MAX_YOUNG_SECONDS)
        position: Position = await self._log.beginning()
        async with contextlib.aclosing(self._log.scan()) as batches:
            while position < sums.end and sums.size_bytes <= room_bytes:
                batch = await _take_batch(batches)
                self._follower.check_scanned(batch)
                now_ms = max(clock.unix_ms(), self._state.parts.lag.applied_ms)
                for start in range(0, len(batch.records), SLICE_RECORDS):
                    await self._take_turn(sums)
                    part = batch.part(start, min(start + SLICE_RECORDS, len(batch.records)), batch.position)
                    sums.add(part, compactable_ms=now_ms - young_seconds * 1000)
                idle.note_activity()
                position = batch.position
        return position >= sums.end


async def _take_batch(batches: AsyncIterator[Batch]) -> Batch:
    with contextlib.suppress(TimeoutError, StopAsyncIteration):
        async with asyncio.timeout(SILENCE_SECONDS):
            return await anext(batches)
    raise LogUnavailable("the log stopped delivering records")

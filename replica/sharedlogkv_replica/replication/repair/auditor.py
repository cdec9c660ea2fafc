"""Runs audits (`core/repair/audit.py`), in every write mode. The map serves meanwhile.

An audit begins if the map has new trouble, or if another replica reports that its map is unlike this one. It is
repeated at growing intervals while the trouble or the log's damage lasts, because a person may repair the broker.
"""

import asyncio
import contextlib
import itertools
import logging
import math
from collections.abc import Hashable
from typing import Final

from sharedlogkv_replica.aio import clock, idle, long_work
from sharedlogkv_replica.core.control_records import NUMBERING_KEY, RepairStage
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.core.records import START, Position
from sharedlogkv_replica.core.repair.audit import Finding, MapMarks, judge
from sharedlogkv_replica.core.repair.evidence import Detachment, Trouble
from sharedlogkv_replica.core.repair.log_sums import KEY_BYTES, LogSums
from sharedlogkv_replica.errors import LogUnavailable, ReplicaError
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.resources.load import BACKGROUND

logger = logging.getLogger(__name__)

STEP_SECONDS: Final = 0.5
FIRST_REPEAT_SECONDS: Final = 15.0
LAST_REPEAT_SECONDS: Final = 3600.0
REPEAT_DURATIONS: Final = 20
"""A repetition also waits this many times as long as the last audit took."""
SILENCE_SECONDS: Final = 30.0
"""A scan that gets no record for this time is given up. The log may have lost the end that it waits for."""
MAX_YOUNG_SECONDS: Final = 600.0
"""Older records count as compacted even under a longer compaction lag, because it may have been raised since."""
MAX_FAILURE_PAUSE_SECONDS: Final = 10.0
MIN_ROOM_BYTES: Final = 8 << 20
SLICE_RECORDS: Final = 500


class Auditor:
    """Audits the log for one replica.

    Args:
        name: name of this replica.
        log: the log.
        follower: has the map.
        log_monitor: asks whether the log still has its beginning.
        budget: the memory of the replica.
        committer: tells the other replicas of a finding; None if this replica never appends.
    """

    def __init__(
        self,
        name: str,
        log: SharedLog,
        follower: Follower,
        *,
        log_monitor: LogMonitor,
        budget: MemoryBudget,
        committer: PlainCommitter | None,
    ) -> None:
        self._name = name
        self._log = log
        self._follower = follower
        self._state = follower.state
        self._log_monitor = log_monitor
        self._budget = budget
        self._committer = committer
        self._answered: frozenset[Hashable] = frozenset()  # the causes of the last audit
        self._repeat_at = math.inf
        self._repeat_seconds = FIRST_REPEAT_SECONDS
        self._is_finding_told = True

    async def run(self) -> None:
        """Audit whenever it is due, until cancelled."""
        wake = self._state.checks.watch()
        while True:
            wake.clear()
            causes = self._list_causes()
            if not causes:
                self._answered = causes
                await wake.wait()
                continue
            began_at = clock.monotonic()
            try:
                if causes - self._answered or clock.monotonic() >= self._repeat_at:
                    await self._audit(causes)
                await self._tell_finding()
            except ReplicaError:  # the follower reports outages
                await asyncio.sleep(min(STEP_SECONDS + clock.monotonic() - began_at, MAX_FAILURE_PAUSE_SECONDS))
            else:
                await idle.sleep(STEP_SECONDS, wake=wake)

    def _list_causes(self) -> frozenset[Hashable]:
        """Return everything that calls for an audit now."""
        evidence = self._state.evidence
        if not (self._state.has_map or evidence.detachment) or not self._state.is_log_open:
            return frozenset()
        causes: set[Hashable] = set()
        if evidence.trouble != Trouble() or evidence.finding is Finding.REFUTED:
            causes.add(evidence.trouble)
        if evidence.is_log_suspect or evidence.damage is not None:
            causes.add(Finding.DAMAGED)
        for seen in self._state.difference_reports.list_valid(clock.monotonic(), except_of=self._name):
            if seen.report.stage in (RepairStage.CONFIRMED, RepairStage.LACKS):
                causes.add(seen.report)
        return frozenset((self._follower.starts, cause) for cause in causes)

    async def _audit(self, causes: frozenset[Hashable]) -> None:
        evidence, began_at = self._state.evidence, clock.monotonic()
        trouble, marks = evidence.trouble, self._find_marks()
        finding = await self._examine(trouble, marks)
        await self._log.describe()  # it fails if the scan has read another log
        await self._log_monitor.check_beginning()
        seconds = clock.monotonic() - began_at
        logger.info("audited the log", extra={"finding": finding.value, "seconds": round(seconds, 3)})
        evidence.note_finding(finding, trouble, marks)
        self._state.judge()
        is_repetition = causes <= self._answered
        self._repeat_seconds = (
            min(2 * self._repeat_seconds, LAST_REPEAT_SECONDS) if is_repetition else FIRST_REPEAT_SECONDS
        )
        self._repeat_at = clock.monotonic() + max(self._repeat_seconds, REPEAT_DURATIONS * seconds)
        self._answered = causes | {(self._follower.starts, Finding.DAMAGED)} if finding.is_loss else causes
        self._is_finding_told = False

    def _find_marks(self) -> MapMarks:
        state = self._state
        marks = state.evidence.find_marks()
        if state.evidence.detachment is None or not (len(state.store) or state.accounts.users):
            return marks
        # The producer of a read-only store may give its records any time.
        has_ordered_times = self._committer is not None and state.parts.lag.applied_ms > 0
        return marks._replace(
            read_until_ms=state.parts.lag.applied_ms if has_ordered_times else math.inf,
            has_lasting_record=NUMBERING_KEY in state.store.own_records.newest,
        )

    async def _examine(self, trouble: Trouble, marks: MapMarks) -> Finding:
        """Scan the log, unless the map stays anyway, or there is no memory for a scan."""
        state = self._state
        await self._log_monitor.check_beginning()
        if state.evidence.has_lost_beginning or trouble.detachment is Detachment.MEMORY:
            return Finding.DAMAGED if marks.is_log_suspect else Finding.NO_LOSS
        revision = state.parts.revisions.revision
        description, end = await self._log.describe(), await self._log.stable_end()
        first_offset = max(state.first_offset, self._log_monitor.beginning)  # digests from before a loss would differ
        room_bytes = max(MIN_ROOM_BYTES, self._budget.spare_bytes // 2)
        passes = 1 + len(state.store) * KEY_BYTES // room_bytes
        while True:
            sums = LogSums(
                description.log_id, first_offset, end=end, marks=marks.offsets, revision=revision, passes=passes
            )
            if await self._scan(sums, description, room_bytes=room_bytes):
                return judge(sums, marks)
            passes *= 2

    async def _scan(self, sums: LogSums, description: LogDescription, *, room_bytes: int) -> bool:
        """Run all passes. Return False as soon as one does not fit."""
        fits = True
        while fits and not sums.is_complete:
            fits = sums.end == START or await self._run_pass(sums, description, room_bytes=room_bytes)
            if fits and sums.has_gap and self._must_log_have_all_keys(description):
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
            await long_work.take_turn()
            state.load.book_to(BACKGROUND)

    async def _run_pass(self, sums: LogSums, description: LogDescription, *, room_bytes: int) -> bool:
        young_seconds = min(description.compaction_lag_seconds, MAX_YOUNG_SECONDS)
        position: Position = await self._log.beginning()
        async with contextlib.aclosing(self._log.scan()) as batches:
            while position < sums.end and sums.size_bytes <= room_bytes:
                batch = None
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(SILENCE_SECONDS):
                        batch = await anext(batches, None)
                if batch is None:
                    raise LogUnavailable("the log stopped delivering records")
                self._follower.check_scanned(batch)
                now_ms = max(clock.unix_ms(), self._state.parts.lag.applied_ms)
                for start in range(0, len(batch.records), SLICE_RECORDS):
                    await long_work.take_turn()
                    self._state.load.book_to(BACKGROUND)
                    part = batch.part(start, min(start + SLICE_RECORDS, len(batch.records)), batch.position)
                    sums.add(part, compactable_ms=now_ms - young_seconds * 1000)
                idle.note_activity()
                position = batch.position
        return position >= sums.end

    async def _tell_finding(self) -> None:
        state = self._state
        if self._is_finding_told or self._committer is None or not state.may_report_loss or state.log_id is None:
            return
        peers = state.difference_reports.list_valid(clock.monotonic(), except_of=self._name)
        if (record := state.evidence.find_due_record(state.log_id, peers)) is not None:
            await self._committer.append_records([record])
            self._is_finding_told = True

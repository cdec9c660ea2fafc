"""Runs audits (`core/repair/audit.py`), in every write mode. The map serves meanwhile.

An audit begins if the map has new trouble, or if another replica reports that its map is unlike this one. It is
repeated at growing intervals while the trouble or the log's damage lasts, because a person may repair the broker. An
audit also follows a start from a snapshot in the log (`replication/commit/snapshot_publisher.py`).

For a detached map, an audit asks what a replay would lose:

| the log | the map |
|---|---|
| still has the map's last record, or lacks only bookkeeping | follows the log again |
| lacks only the changes of the last minute, and is proved to be an earlier state | is dropped |
| lacks more, or there is no proof | is kept until a person decides |
"""

import asyncio
import contextlib
import logging
import math
from collections.abc import Hashable
from typing import Final

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.control_records import NUMBERING_KEY, DamageEnd, LossReport, RepairStage
from sharedlogkv_replica.core.digests import SnapshotNote
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.repair.audit import Finding, MapMarks, find_start_of_loss, judge
from sharedlogkv_replica.core.repair.common_prefix import CommonPrefix
from sharedlogkv_replica.core.repair.evidence import Detachment, Trouble
from sharedlogkv_replica.core.repair.log_sums import LogSums
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.repair.log_scanner import LogScanner

logger = logging.getLogger(__name__)

STEP_SECONDS: Final = 0.5
FIRST_REPEAT_SECONDS: Final = 15.0
LAST_REPEAT_SECONDS: Final = 3600.0
REPEAT_DURATIONS: Final = 20
"""A repetition also waits this many times as long as the last audit took."""
MAX_FAILURE_PAUSE_SECONDS: Final = 10.0


class Auditor:
    """Audits the log for one replica.

    Args:
        name: name of this replica.
        log: the log.
        follower: has the map.
        log_monitor: asks whether the log still has its beginning.
        committer: tells the other replicas of a finding; None if this replica never appends.
    """

    def __init__(
        self,
        name: str,
        log: SharedLog,
        follower: Follower,
        *,
        log_monitor: LogMonitor,
        committer: PlainCommitter | None,
    ) -> None:
        self._name = name
        self._log = log
        self._follower = follower
        self._state = follower.state
        self._log_monitor = log_monitor
        self._scanner = LogScanner(log, follower, log_monitor)
        self._committer = committer
        self._answered: frozenset[Hashable] = frozenset()  # the causes of the last audit
        self._repeat_at = math.inf
        self._repeat_seconds = FIRST_REPEAT_SECONDS
        self._is_finding_told = True
        self._log_watch: asyncio.Task[None] | None = None
        self._wake = self._state.checks.watch()
        self._requested: SnapshotNote | None = None  # the note that has called for an audit

    def request(self) -> None:
        """Audit the records that a start from a snapshot has skipped."""
        self._requested = self._requested or self._state.parts.snapshot_note
        self._wake.set()

    async def run(self) -> None:
        """Audit whenever it is due, until cancelled."""
        async with asyncio.TaskGroup() as self._tasks:
            await self._audit_when_due()

    async def _audit_when_due(self) -> None:
        wake = self._wake
        while True:
            wake.clear()
            causes = self._list_causes()
            if not causes:
                self._answered = causes
                self._watch_log(None)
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
        causes: set[Hashable] = set() if self._requested is None else {self._requested}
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
        trouble, marks, parts, position = evidence.trouble, self._find_marks(), self._state.parts, self._state.position
        finding = await self._examine(trouble, marks)
        if finding is None:
            return
        seconds = clock.monotonic() - began_at
        logger.info("audited the log", extra={"finding": finding.value, "seconds": round(seconds, 3)})
        evidence.note_finding(finding, trouble, marks)
        if parts.snapshot_note.awaits_audit:
            parts.snapshot_note = parts.snapshot_note.merge(SnapshotNote(audited_at=position))
        self._requested = None
        self._state.judge()
        is_repetition = causes <= self._answered
        self._repeat_seconds = (
            min(2 * self._repeat_seconds, LAST_REPEAT_SECONDS) if is_repetition else FIRST_REPEAT_SECONDS
        )
        self._repeat_at = clock.monotonic() + max(self._repeat_seconds, REPEAT_DURATIONS * seconds)
        self._answered = causes | {(self._follower.starts, Finding.DAMAGED)} if finding.is_loss else causes
        self._is_finding_told = False

    async def _examine(self, trouble: Trouble, marks: MapMarks) -> Finding | None:
        """Return the finding; None if the map follows the log again, or if the map or the log has changed."""
        state, evidence = self._state, self._state.evidence
        await self._check_log()
        is_truncated = trouble.detachment is not None and not await self._does_log_continue()
        if not is_truncated and self._may_attach(trouble):
            await self._attach(trouble, None)
            return None
        lacks_beginning = evidence.has_lost_beginning and self._log_monitor.has_lost_beginning
        if lacks_beginning or (trouble.detachment is Detachment.MEMORY and not is_truncated):
            return Finding.DAMAGED if marks.is_log_suspect else Finding.NO_LOSS  # a scan is useless, or does not fit
        sums = await self._scanner.sum_log(marks, with_prefix=is_truncated)
        await self._check_log()
        has_returned = is_truncated and await self._does_log_continue()  # one answer proves no loss
        if has_returned or state.evidence is not evidence:
            return None
        finding, evidence.log_accepted_at = judge(sums, marks), sums.accepted_at
        if not (finding.is_loss or self._log_monitor.has_lost_beginning):
            evidence.has_lost_beginning = False
        self._watch_log(sums.end if finding.is_loss and trouble.detachment else None)
        if finding is Finding.RETURNED:
            state.lost.forget_audit()
        elif sums.prefix is not None and finding is not Finding.ACCEPTED and not marks.lost_end:
            self._note_lost_changes(sums, sums.prefix)
            # If the log has lost a repeat, only a replay finds the displaced name again.
            is_whole = not finding.is_loss and sums.prefix.position > self._log.displacements.repaired_at
            if is_whole and self._may_attach(trouble) and sums.prefix.equals_map(state.parts.revisions):
                await self._attach(trouble, sums.prefix)
                return None
        return finding

    async def _check_log(self) -> None:
        """Note the log's beginning. Raises `LogReplaced` if a scan may have read another log."""
        await self._log.describe()
        await self._log_monitor.check_beginning()

    async def _does_log_continue(self) -> bool:
        """Return whether the log continues the detached map. If it needs a replay anyway, only the end counts."""
        if await self._log.end() < self._state.position:
            return False
        return self._needs_replay or await self._scanner.continues_map()

    def _watch_log(self, start: Position | None) -> None:
        """Audit again once a person accepts the loss at another replica, or the lost records return.

        With `start=None`, stop watching.
        """

        async def read(position: Position) -> None:
            with contextlib.suppress(ReplicaError):
                await self._scanner.wait_for_acceptance_or_repair(position)
            self._repeat_at = 0

        if self._log_watch is not None:
            self._log_watch.cancel()
        self._log_watch = None if start is None else self._tasks.create_task(read(start), name="log-watch")

    @property
    def _needs_replay(self) -> bool:
        """True if the map can't follow even a whole log: it is too large, or may have missed deletions."""
        state = self._state
        return state.evidence.detachment is Detachment.MEMORY or self._follower.may_need_replay

    def _may_attach(self, trouble: Trouble) -> bool:
        """Return whether the map still has the `trouble` of this audit, and only the log keeps it from following."""
        state = self._state
        is_detached = trouble.detachment is Detachment.RECORDS and trouble == state.evidence.trouble
        is_current = not (self._needs_replay or self._log_monitor.has_unread_records)
        return is_detached and state.has_map and state.is_log_open and is_current

    async def _attach(self, trouble: Trouble, prefix: CommonPrefix | None) -> None:
        """Let the map follow the log again: from the end of `prefix`, or without one from its own position."""
        state = self._state
        if state.evidence.has_lost_end and not state.evidence.damage and self._committer and state.may_report_loss:
            await self._committer.append_records([DamageEnd()])  # this log may have the report of the loss
        if self._may_attach(trouble):
            if prefix is None:
                state.lost.forget_audit()
            else:
                state.rewind(prefix)
            self._follower.attach_map()

    def _note_lost_changes(self, sums: LogSums, prefix: CommonPrefix) -> None:
        state = self._state
        if prefix.position < state.position:
            kept_revision = 0 if find_start_of_loss(sums, prefix) is None else prefix.lost.kept_revision
            state.lost.note_audit(LossReport(state.parts.revisions.revision, kept_revision, prefix.lost.changes))
            self._follower.loss_found.set()

    def _find_marks(self) -> MapMarks:
        state = self._state
        marks = state.evidence.find_marks()._replace(followed_until_ms=self._follower.followed_until_ms)
        if state.evidence.detachment is None or not (len(state.store) or state.accounts.users):
            return marks
        # The producer of a read-only store may give its records any time.
        has_ordered_times = self._committer is not None and state.parts.lag.applied_ms > 0
        return marks._replace(
            read_until_ms=state.parts.lag.applied_ms if has_ordered_times else math.inf,
            has_lasting_record=NUMBERING_KEY in state.store.own_records.newest,
        )

    async def _tell_finding(self) -> None:
        state = self._state
        if self._is_finding_told or self._committer is None or not state.may_report_loss or state.log_id is None:
            return
        peers = state.difference_reports.list_valid(clock.monotonic(), except_of=self._name)
        if (record := state.evidence.find_due_record(state.log_id, state.position, peers)) is not None:
            await self._committer.append_records([record])
            self._is_finding_told = True

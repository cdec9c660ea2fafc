"""Carries out the verdict of `core/repair/rules.py`: reports it to the other replicas, and drops the map.

No other module drops a map that has served. A replica without the write mode `Leader` takes no turns, because it can't
know whether another replica would serve meanwhile.
"""

import asyncio
import contextlib
import logging
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    DifferenceEnd,
    DifferenceReport,
    LossAcceptance,
    LossReport,
    RepairStage,
)
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.repair.digest_check import Difference, DigestState, FoundBy
from sharedlogkv_replica.core.repair.rules import Drop, Fact
from sharedlogkv_replica.core.repair.turns import DropMap, Situation, Turns
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.leadership.leader_mode import LeaderMode
from sharedlogkv_replica.replication.repair.peer_search import PeerSearch
from sharedlogkv_replica.replication.repair.warnings import describe_warnings

logger = logging.getLogger(__name__)

STEP_SECONDS: Final = 0.5


class Repairer:
    """Acts on the verdicts about one replica's maps.

    Args:
        name: name of this replica.
        follower: has the map.
        log_monitor: knows whether the log still has its beginning.
        committer: appends the reports; None if this replica never appends.
        leader_mode: None without the write mode `Leader`.

    Attributes:
        differences: number of the differences so far, by the check that has found them.
    """

    def __init__(
        self,
        name: str,
        follower: Follower,
        log_monitor: LogMonitor,
        *,
        committer: PlainCommitter | None,
        leader_mode: LeaderMode | None,
    ) -> None:
        self._name = name
        self._follower = follower
        self._state = state = follower.state
        self._log_monitor = log_monitor
        self._committer = committer
        self._leader_mode = leader_mode
        self._turns = Turns(name, state.difference_reports)
        self._wake = state.checks.watch()
        self._is_loss_accepted = False  # until the log has the record
        self.differences = dict.fromkeys(FoundBy, 0)
        state.checks.has_peers = leader_mode is not None
        state.digest_check.has_doubt = self._has_doubt
        state.digest_check.on_difference = self._count

    def warnings(self) -> dict[Reason, str]:
        """Return the problems of the map and their remedies: messages by reason, the gravest first."""
        return describe_warnings(self._state, has_given_up=self._turns.has_given_up)

    def accept_loss(self) -> None:
        """Give up the records that a damaged log lacks, on all replicas. Without such a log, nothing happens."""
        self._is_loss_accepted = True
        self._wake.set()

    def _has_doubt(self) -> bool:
        """Return whether the map may differ from other replicas' maps for a known reason."""
        is_unlike = not self._state.verdict.facts.isdisjoint((Fact.INCOMPLETE, Fact.LOSS_ACCEPTED))
        return is_unlike or self._follower.may_lack_deletions or self._log_monitor.has_lost_beginning

    def _count(self, difference: Difference) -> None:
        self.differences[difference.found_by] += 1
        logger.warning("the map differs", extra={"found_by": difference.found_by.value, "parts": difference.parts})

    async def run(self) -> None:
        """Act until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._drop_at_once(), name="map-drops")
            if self._committer is not None and self._leader_mode is not None:
                search = PeerSearch(self._name, self._state, self._leader_mode.peer_poll, self._follower.distance)
                tasks.create_task(search.run(), name="peer-search")
                tasks.create_task(self._take_turns(self._committer, self._leader_mode), name="turns")

    async def _drop_at_once(self) -> None:
        state = self._state
        while True:
            await self._wake.wait()
            self._wake.clear()
            if self._leader_mode is not None:
                self._leader_mode.election_driver.check_eligibility()
            if self._is_loss_accepted:
                await self._record_acceptance()
            if state.verdict.drop is Drop.ACCEPTED:
                if self._committer is not None:
                    self._follower.note_lost(state.parts.revisions.revision)  # watchers must learn that keys vanish
                self._follower.drop_map("a person has accepted the loss")
            elif state.verdict.drop is Drop.AT_ONCE:
                self._follower.drop_map("the log can rebuild the map")

    async def _record_acceptance(self) -> None:
        state, evidence = self._state, self._state.evidence
        while Fact.LOG_DAMAGED in state.verdict.facts and state.evidence is evidence and not evidence.is_given_up:
            if not state.is_log_open or state.log_id is None or evidence.has_lost_beginning:
                break  # this is another loss than the accepted one
            try:
                if self._committer is not None and state.may_report_loss:
                    await self._committer.append_records([LossAcceptance(state.log_id), self._build_loss_report()])
            except ReplicaError:
                await asyncio.sleep(STEP_SECONDS)
            else:
                evidence.is_given_up = True
                state.judge()
        self._is_loss_accepted = False

    def _build_loss_report(self) -> LossReport:
        """Return the report of an accepted loss. Any revision may be lost, unless an audit has reported a lost end."""
        state, revision = self._state, self._state.parts.revisions.revision
        if state.evidence.has_lost_end or state.evidence.is_loss_total:
            return LossReport(revision, changes=state.lost.changes)
        return LossReport(revision, kept_revision=0)

    async def _take_turns(self, committer: PlainCommitter, leader_mode: LeaderMode) -> None:
        wake = self._state.checks.watch()
        while True:
            if self._turns.is_at_rest and not self._state.verdict.facts:
                wake.clear()
                await wake.wait()
            with contextlib.suppress(ReplicaError):  # the next step tries again
                await self._step(committer, leader_mode)
            await idle.sleep(STEP_SECONDS)

    async def _step(self, committer: PlainCommitter, leader_mode: LeaderMode) -> None:
        match action := self._turns.plan(self._observe(leader_mode)):
            case DifferenceReport() | DifferenceEnd() if self._state.may_report_loss:
                self._turns.note_sending(action, clock.monotonic())
                self._turns.note_sent(action, await committer.append_records([action]))
            case DropMap():
                await self._log_monitor.check_beginning()  # the map may have become the last copy a moment ago
                if self._turns.plan(self._observe(leader_mode)) == action:
                    self._turns.note_drop(clock.monotonic())
                    self._follower.drop_map("the map has differed")
            case _:
                pass

    def _observe(self, leader_mode: LeaderMode) -> Situation:
        state, view = self._state, leader_mode.view
        # An incomplete map may have missed the skip, and the leader writes no second one.
        awaits_skip = state.lost.pending and Fact.INCOMPLETE not in state.verdict.facts
        return Situation(
            now=clock.monotonic(),
            map_number=self._follower.starts if state.has_map else None,
            report=self._build_report(leader_mode.address),
            wants_replay=state.verdict.drop is Drop.IN_TURN and not awaits_skip,
            is_matching=state.digest_check.state is DigestState.MATCHES,
            is_leader=view.role is Role.LEADER,
            leader_wrote_at=self._find_batch_of_other_leader(view),
        )

    def _build_report(self, address: str) -> DifferenceReport | None:
        state = self._state
        lacking = state.difference_reports.list_valid(clock.monotonic(), except_of=self._name, stage=RepairStage.LACKS)
        stage = state.verdict.find_stage(does_peer_lack=bool(lacking))
        if state.lost.pending and not state.follows_log and not state.evidence.is_audited:
            stage = stage or RepairStage.AUDITS
        if stage is None or not state.has_map:
            return None
        return DifferenceReport(self._name, stage, state.term if stage is RepairStage.CONFIRMED else 0, address)

    def _find_batch_of_other_leader(self, view: LeaderView) -> Offset | None:
        header = self._state.store.own_records.newest.get(BATCH_HEADER_KEY)
        if view.role is not Role.FOLLOWER or view.term is None or view.name == self._name or header is None:
            return None
        return header[0] if header[0] > view.term else None

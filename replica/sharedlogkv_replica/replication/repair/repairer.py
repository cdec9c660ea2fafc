"""Reports a difference of the map, and carries out the decisions of `core/repair/turns.py`.

A replica without the write mode `Leader` only reports. It can't know whether another replica would serve meanwhile.
"""

import asyncio
import contextlib
import logging
from typing import Final

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.control_records import BATCH_HEADER_KEY, DifferenceEnd, DifferenceReport
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.repair.digest_check import Difference, DigestState, FoundBy
from sharedlogkv_replica.core.repair.turns import DropMap, HandOver, Repair, Situation
from sharedlogkv_replica.errors import MapDiffers, NoLeader, NoStandby, ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.leadership.election_driver import ElectionDriver
from sharedlogkv_replica.replication.start.progress import Source

logger = logging.getLogger(__name__)

STEP_SECONDS: Final = 0.5


class Repairer:
    """Watches the checks of one replica's map.

    Args:
        name: name of this replica.
        follower: has the map, and drops it.
        log_monitor: knows whether the log still has its beginning.

    Attributes:
        differences: number of the differences so far, by the check that has found them.
    """

    def __init__(self, name: str, follower: Follower, log_monitor: LogMonitor) -> None:
        self._name = name
        self._follower = follower
        self._state = state = follower.state
        self._log_monitor = log_monitor
        self._repair = Repair(name, state.difference_reports)
        self._is_running = False
        self._wake = asyncio.Event()
        self.differences = dict.fromkeys(FoundBy, 0)
        state.digest_check.has_doubt = self._has_doubt
        state.digest_check.on_difference = self._report
        state.difference_reports.on_change = self._wake.set

    @property
    def warning(self) -> str:
        """The difference and its remedy; empty if there is none."""
        difference = self._state.digest_check.difference
        return "" if difference is None else f"{_describe(difference)}; {self._describe_remedy()}"

    def _describe_remedy(self) -> str:
        if self._has_doubt():
            return "it keeps its map, because the log may lack some keys; export the store before you restart it"
        if not self._is_running:
            return "restart it"
        if self._repair.is_witness:
            return "it has just read the log, so the leader is probably wrong; if this stays, report a bug"
        if self._repair.has_given_up:
            return "this has happened several times, so it no longer reads the log again; move it to another machine"
        return "it reads the log again in its turn, while another replica leads; restart it if it is the only one"

    def _has_doubt(self) -> bool:
        """Return whether the map may be unlike a fresh replay of the log for a known reason."""
        return self._follower.may_lack_records or self._log_monitor.has_lost_beginning

    def _report(self, difference: Difference) -> None:
        self.differences[difference.found_by] += 1
        logger.warning("the map differs", extra={"found_by": difference.found_by.value, "parts": difference.parts})
        self._wake.set()

    async def run(self, committer: PlainCommitter, election: ElectionDriver) -> None:
        """Repair differences until cancelled. `committer` appends the reports."""
        self._is_running = True
        while True:
            if self._repair.is_at_rest and self._state.digest_check.difference is None:
                self._wake.clear()
                await self._wake.wait()
            with contextlib.suppress(ReplicaError):  # the next step tries again
                await self._step(committer, election)
            await idle.sleep(STEP_SECONDS)

    async def _step(self, committer: PlainCommitter, election: ElectionDriver) -> None:
        match action := self._repair.plan(self._observe(election)):
            case DifferenceReport() | DifferenceEnd() if self._state.may_report_loss:
                self._repair.note_sending(action, clock.monotonic())
                self._repair.note_sent(action, await committer.append_records([action]))
            case HandOver(successor):
                await self._hand_over(election, successor)
            case DropMap():
                await self._log_monitor.check_beginning()  # the map may have become the only copy a moment ago
                if self._repair.plan(self._observe(election)) == action:
                    self._repair.note_drop(clock.monotonic())
                    self._follower.drop_map(MapDiffers("the map has differed, so the replica reads the log again"))
            case _:
                pass

    async def _hand_over(self, election: ElectionDriver, successor: str) -> None:
        try:
            await election.transfer(successor)
        except (NoLeader, NoStandby):
            return
        except ReplicaError:
            self._repair.note_hand_over(clock.monotonic())
            raise
        self._repair.note_hand_over(clock.monotonic())
        logger.warning("handed over, because this leader's map may be wrong", extra={"witness": successor})

    def _observe(self, election: ElectionDriver) -> Situation:
        state, check, replay = self._state, self._state.digest_check, self._follower.replay
        difference, replayed_at = check.difference, None
        is_replayed = self._follower.start.source is Source.LOG  # a peer's map is no witness of the log
        if is_replayed and replay is not None and replay.seconds is not None and not check.has_matched_complete_map:
            replayed_at = replay.started + replay.seconds
        return Situation(
            now=clock.monotonic(),
            map_number=self._follower.starts if state.has_map else None,
            replayed_at=replayed_at,
            found_by=None if difference is None else difference.found_by,
            is_matching=check.state is DigestState.MATCHES,
            has_doubt=self._has_doubt() or state.lost.pending > 0,
            term=election.view.term,
            is_leader=election.view.role is Role.LEADER,
            leader_wrote_at=self._find_batch_of_other_leader(election),
        )

    def _find_batch_of_other_leader(self, election: ElectionDriver) -> Offset | None:
        view, header = election.view, self._state.store.own_records.newest.get(BATCH_HEADER_KEY)
        if view.role is not Role.FOLLOWER or view.term is None or view.name == self._name or header is None:
            return None
        return header[0] if header[0] > view.term else None


def _describe(difference: Difference) -> str:
    if difference.found_by is FoundBy.RECOUNT:
        return f"the {difference.parts} in this replica's memory are damaged"
    return f"this replica's {difference.parts} differ from the leader's"

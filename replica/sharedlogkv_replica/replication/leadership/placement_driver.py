"""Feeds the policy for the leader's zone, and carries out its decisions (`core/placement/`)."""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final

from msgspec import structs

from sharedlogkv.api.status import LeaderStatus
from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.core.control_records import ResignationCause
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.placement.policy import PlacementState, Situation
from sharedlogkv_replica.errors import PeerRefused, ReplicaError
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.leadership.election_driver import ElectionDriver
from sharedlogkv_replica.replication.leadership.leader import PeerReport
from sharedlogkv_replica.replication.leadership.peer_poll import AskPeer
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 1.0
ANSWER_SECONDS: Final = 1.0
"""Time for a successor to answer on its own port for peers."""


class PlacementDriver:
    """Moves the leadership to the broker's zone. Caller's duty: run `run()` in one supervised task.

    It does nothing in a replica without a zone.

    Args:
        election: has the policy, passes the log's records to it, and transfers the leadership.
        state: this replica's map.
        committer: appends the record `Placement`.
        find_broker_zone: returns `SharedLog.broker_zone`.
        ask_peer: asks another replica about its map; None if there are no peers.
    """

    def __init__(
        self,
        election: ElectionDriver,
        state: AppliedState,
        committer: PlainCommitter,
        *,
        find_broker_zone: Callable[[], str],
        ask_peer: AskPeer | None,
    ) -> None:
        self._election = election
        self._policy = election.placement
        self._state = state
        self._committer = committer
        self._find_broker_zone = find_broker_zone
        self._ask_peer = ask_peer
        self._logged: PlacementState | None = None

    def add_placement(self, leader: LeaderStatus) -> LeaderStatus:
        """Return the `leader` object of `/status` with the fields about zones, if this replica has a zone."""
        if not self._policy.zone:
            return leader
        leads = self._election.view.role is Role.LEADER
        return structs.replace(
            leader,
            zone=self._policy.zone,
            broker_zone=self._find_broker_zone() or None,
            placement=self._policy.judge(clock.monotonic()).value if leads else None,
            handover_cause=self._policy.handover_cause.value or None,
        )

    def note_report(self, name: str, report: PeerReport) -> None:
        """Process the report of a peer."""
        if self._policy.zone:
            self._policy.note_report(
                name, clock.monotonic(), zone=report.zone, position=report.position, is_eligible=report.is_eligible
            )

    async def run(self) -> None:
        """Check the placement until cancelled."""
        if not self._policy.zone:
            return
        while True:
            await idle.sleep(CHECK_SECONDS)
            if not self._state.has_map:
                continue
            self._observe()
            await self._append_record()
            if successor := self._policy.find_move(clock.monotonic()):
                await self._move(successor)

    def _observe(self) -> None:
        state, election, view, now = self._state, self._election, self._election.view, clock.monotonic()
        has_trouble = state.is_restoring or state.are_writes_stopped or bool(state.verdict.facts)
        situation = Situation(
            broker_zone=self._find_broker_zone(),
            position=state.position,
            healthy_term=view.term if election.long_lease_holds() and not has_trouble else None,
            follows_peer=view.role is Role.FOLLOWER and view.term is not None and election.is_eligible,
        )
        self._policy.observe(situation, now)
        placement = self._policy.judge(now) if view.role is Role.LEADER else None
        if placement not in (self._logged, None, PlacementState.NO_ZONE):
            self._log("the leader's placement has changed", placement=self._policy.judge(now).value)
        self._logged = placement

    async def _append_record(self) -> None:
        if (record := self._policy.find_missing_record()) is not None:
            with contextlib.suppress(ReplicaError):  # the next check tries again
                offset = await self._committer.append_records([record])
                await self._state.offset_waiters.wait(offset, timeout_seconds=self._committer.barrier_timeout_seconds)

    async def _move(self, successor: str) -> None:
        if not await self._is_reachable(successor):
            self._policy.successors.note_failure(successor)
            self._log("the leader stays, because the replica in the broker's zone is unavailable", successor=successor)
            return
        self._observe()  # meanwhile, the term may have ended, or a person may have chosen
        term = self._election.view.term
        if term is None or self._policy.find_move(clock.monotonic()) != successor:
            return
        self._log("the leader hands over to a replica in the zone of the partition's broker", successor=successor)
        try:
            await self._election.transfer(successor, ResignationCause.ZONE)
        except ReplicaError as error:
            self._log("the leader could not hand over", successor=successor, detail=str(error))
            if self._election.view.term == term:
                self._policy.note_failed_attempt(term, successor, clock.monotonic())
                return
        self._policy.note_move(term, successor, clock.monotonic())

    async def _is_reachable(self, name: str) -> bool:
        """Return whether writes could be forwarded to this peer. Its reports prove only the other direction."""
        address = self._election.find_peer_address(name)
        if address and self._ask_peer is not None:
            with contextlib.suppress(PeerRefused, TimeoutError):
                async with asyncio.timeout(ANSWER_SECONDS):
                    summary = await self._ask_peer(address)
                return summary is not None and summary.is_complete
        return False

    def _log(self, message: str, **fields: str) -> None:
        logger.info(
            message, extra={"zone": self._policy.zone, "broker_zone": self._policy.broker_zone.current, **fields}
        )

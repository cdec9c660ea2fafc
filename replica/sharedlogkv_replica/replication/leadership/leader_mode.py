"""Creates and connects the parts that a replica needs in `writeMode: Leader`.

The path of a write, and the path of a change of the leader:

    write ─> WriteRouter ─┬─> this replica leads: LocalLeader ─> WriteQueue ─> LeaderCommitter ─> log
                          └─> a peer leads: RemoteLeader ─> LocalLeader of the peer
    log ─> Follower ─> ElectionDriver ─> Election ─> WriteRouter.set_leader
"""

import asyncio
import functools
import logging
from collections.abc import Callable
from dataclasses import dataclass

from sharedlogkv_replica.core.control_records import LEADER_VERSION, Term, UnreachableReport
from sharedlogkv_replica.core.leadership.election_events import ElectionConfig
from sharedlogkv_replica.core.leadership.leader_version import find_missing_feature
from sharedlogkv_replica.core.leadership.leader_view import LeaderView
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.commit.write_stopper import find_stop_error
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.leadership.cut_off import CutOffDetector
from sharedlogkv_replica.replication.leadership.election_driver import ElectionDriver
from sharedlogkv_replica.replication.leadership.leader import ConnectLeader, HandoverNotice, MapSummary, PeerReport
from sharedlogkv_replica.replication.leadership.lease_expiry import expire_leases
from sharedlogkv_replica.replication.leadership.local_leader import LocalLeader
from sharedlogkv_replica.replication.leadership.next_leader import NextLeader
from sharedlogkv_replica.replication.leadership.peer_poll import AskPeer, PeerPoll
from sharedlogkv_replica.replication.leadership.placement_driver import PlacementDriver
from sharedlogkv_replica.replication.leadership.unreachable import explain_unreachable
from sharedlogkv_replica.replication.leadership.write_router import WriteRouter, WriteRouterLimits
from sharedlogkv_replica.replication.start.donor import SnapshotDonor
from sharedlogkv_replica.replication.start.donor_list import DonorList

logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class LeaderSettings:
    """Settings of this replica for the election.

    Attributes:
        name: name of this replica.
        address: `host:port` at which the peers reach this replica; empty if there is none.
        lease_seconds: length of a leader's long lease after each acknowledged batch.
        jitter: random number in [0, 1), drawn once, so that two replicas do not claim at the same time.
        write_timeout_seconds: longest time from the arrival of a write to its answer.
        connect: connects to a leader on another replica; None if there are no peers.
        ask_peer: asks another replica about its map; None if there are no peers.
        zone: zone of this replica; empty if it has none.
    """

    name: str
    address: str
    lease_seconds: float
    jitter: float
    write_timeout_seconds: float
    connect: ConnectLeader | None = None
    ask_peer: AskPeer | None = None
    zone: str = ""


class LeaderMode:
    """The parts of one replica that only `writeMode: Leader` needs.

    Attributes:
        committer: appends this replica's claims, and its batches as the leader.
        address: see `LeaderSettings`.
        peer_poll: asks the known peers about their maps.
        election_driver: runs the election.
        placement_driver: moves the leadership to the zone of the partition's broker.
        cut_off_detector: tells whether other replicas reach the log while this one does not.
        write_router: sends writes to the leader.
        local_leader: this replica as a leader, for the peer server.
    """

    def __init__(
        self,
        committer: LeaderCommitter,
        follower: Follower,
        window: IdempotencyWindow,
        settings: LeaderSettings,
        *,
        barrier_committer: PlainCommitter,
        donor: SnapshotDonor,
        value_limit_bytes: int,
        find_broker_zone: Callable[[], str],
    ) -> None:
        """Create the parts. They claim nothing and open no connection before `run`.

        Args:
            committer: writes claims and batches to the log.
            follower: applies the log to the map.
            window: requests that were already carried out.
            settings: settings of this replica for the election.
            barrier_committer: appends the reports about an unreachable leader.
            donor: tells whether this replica can donate.
            value_limit_bytes: size of the largest value that the HTTP API accepts.
            find_broker_zone: returns `SharedLog.broker_zone`.
        """
        self.committer = committer
        self._state = follower.state
        self._standby_pace = follower.standby_pace
        self.address = settings.address
        self._zone = settings.zone
        self._barrier_committer = barrier_committer
        self._logged_problem = ""
        self._donor = donor
        self._donors = DonorList(settings.name, self._find_donor_address)
        committer.digest_writer.list_donors = self._donors.list
        self._value_limit_bytes = value_limit_bytes
        self.peer_poll = PeerPoll(settings.address, follower, barrier_committer, settings.ask_peer)
        self.election_driver = ElectionDriver(
            ElectionConfig(settings.name, settings.address, settings.jitter, lease_seconds=settings.lease_seconds),
            committer,
            follower,
            window,
            zone=settings.zone,
            peer_poll=self.peer_poll,
            ask=self._ask_leader,
            request_hand_over=self._request_hand_over,
            has_connection_failure=lambda: bool(self._explain_unreachable()),
            send_report=self._report_unreachable,
            on_view=self._on_view,
        )
        self.placement_driver = PlacementDriver(
            self.election_driver,
            self._state,
            barrier_committer,
            find_broker_zone=find_broker_zone,
            ask_peer=settings.ask_peer,
        )
        self.cut_off_detector = CutOffDetector(self.election_driver, self._state.staleness_ms, settings.lease_seconds)
        self._expire_leases = functools.partial(expire_leases, self._state.store.leases, committer)
        self.local_leader = LocalLeader(committer, self.election_driver, self._state)
        limits = WriteRouterLimits(settings.write_timeout_seconds, waiting_bytes=committer.queue.limits.size_bytes)
        self._next_leader = None if settings.connect is None else NextLeader(settings.connect)
        self.write_router = WriteRouter(
            self.local_leader,
            limits,
            connect=None if self._next_leader is None else self._next_leader.connect,
            find_missing_feature=self._find_missing_feature,
            on_hint=self.election_driver.note_hint,
            explain_wait=self._explain_wait,
            find_final_error=functools.partial(find_stop_error, self._state),
        )

    @property
    def view(self) -> LeaderView:
        """The current leader, as far as this replica knows."""
        return self.election_driver.view

    def build_report(self) -> PeerReport:
        """Return the state of this replica for the leader."""
        state = self._state
        return PeerReport(
            state.position,
            is_eligible=self.election_driver.is_eligible,
            donor_address=self._find_donor_address(),
            awaits_digest=state.is_unverified and state.digest_check.matched_at is None,
            confirmed_at=state.digest_check.confirmed_at,
            takes_notices=True,
            prepared_term=self.election_driver.prepared_term,
            zone=self._zone,
        )

    def summarize_map(self) -> MapSummary:
        """Return the summary of this replica's map for a peer."""
        state = self._state
        revision = (
            state.parts.revisions.revision if state.has_map and state.parts.revisions.is_numbered_by_leader else 0
        )
        is_complete = state.has_map and state.verdict.is_complete and state.ownership.may_write
        return MapSummary(state.term, state.lost.skipped_to, max(revision, state.lost.pending), is_complete)

    def note_report(self, name: str, report: PeerReport) -> None:
        """Process the report of a peer. A new replica need not wait for the next regular heartbeat."""
        self.election_driver.note_peer(name, report)
        self.placement_driver.note_report(name, report)
        self._donors.note(name, report.donor_address)
        self.peer_poll.note_address(report.donor_address)
        self._state.digest_check.note_agreement(report.confirmed_at)
        if report.awaits_digest and self.committer.term is not None:
            self.committer.send_heartbeat(self.committer.term)

    def note_notice(self, notice: HandoverNotice) -> None:
        """Process a notice of the leader."""
        self._standby_pace.wake()
        self.election_driver.note_notice(notice)
        if self._next_leader is not None and notice.term == self.view.term and notice.address not in ("", self.address):
            self._next_leader.expect(notice.address)

    def _find_donor_address(self) -> str:
        return "" if self._donor.refusal else self.address

    @property
    def unreachable_warning(self) -> str:
        """The reason why this replica can't reach a leader that is alive; empty if there is no such problem."""
        problem = self._explain_unreachable() if self.election_driver.reachability.is_leader_unreachable else ""
        return problem and f"writes fail because {problem}"

    def _explain_unreachable(self) -> str:
        leader = self.write_router.leader
        failure = None if leader is None else leader.connection_failure
        return explain_unreachable(self.view, failure, own_address=self.address)

    def _explain_wait(self) -> str:
        """Return the cause for a write's error. Also log it, because etcd's clients get a fixed text."""
        driver, problem = self.election_driver, self._explain_unreachable()
        if problem and driver.reachability.is_leader_alive:
            self._log_unreachable(problem)
            return problem
        if driver.claim_failure:
            return f"this replica's last claim has failed: {driver.claim_failure}"
        return problem and f"either a failover is in progress, or {problem}"

    def _report_unreachable(self, report: UnreachableReport) -> None:
        self._log_unreachable(self._explain_unreachable())
        if self.address not in ("", self.view.address):  # otherwise this replica would be no better leader
            self._barrier_committer.send_report(report)

    def _log_unreachable(self, problem: str) -> None:
        if problem != self._logged_problem:
            self._logged_problem = problem
            logger.warning("writes can't be forwarded to the leader", extra={"detail": problem})

    async def run(self) -> None:
        """Run the election and the expiry of leases until cancelled. An exception is a bug."""
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(self.election_driver.run(), name="election")
                tasks.create_task(self._expire_leases(), name="lease-expiry")
                tasks.create_task(self.cut_off_detector.run(), name="cut-off-detector")
                tasks.create_task(self.placement_driver.run(), name="placement")
        finally:
            self.write_router.close()

    async def read_index(self) -> Offset | None:
        """Return the offset that the map must have applied for a linearizable read that begins now.

        The result is None if no replica leads under a valid lease. The caller sets the timeout.
        """
        leader = self.write_router.leader
        return None if leader is None else await leader.read_index()

    def _find_missing_feature(self, transaction: Transaction) -> str | None:
        version = self._state.leader_version
        if version >= LEADER_VERSION:  # this runs for each write
            return None
        return find_missing_feature(
            transaction, self._state.store, version=version, value_limit_bytes=self._value_limit_bytes
        )

    def _on_view(self, view: LeaderView) -> None:
        self._logged_problem = ""
        self.local_leader.submit_early_writes()
        self.write_router.set_leader(view)

    async def _request_hand_over(self, term: Term) -> bool:
        leader = self.write_router.leader
        return leader is not None and await leader.hand_over(term)

    async def _ask_leader(self, _address: str, term: Term) -> bool:
        leader = self.write_router.leader  # the leader at this address
        is_leader = None if leader is None else await leader.holds_term(term)
        if is_leader is None:
            raise TimeoutError("the leader can't be asked")
        return is_leader

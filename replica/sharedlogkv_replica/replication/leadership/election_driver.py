"""Runs the election: passes events to the state machine `Election`, and carries out the effects that it returns.

    the map applied a control record ─┐                  ┌─> ask the leader, and read the log to its end
    a claim or a batch has ended ─────┼─> Election.step ─┼─> send a claim, a heartbeat, a resignation
    timer, hint, transfer, SIGTERM ───┘                  └─> start or stop accepting writes

The driver gets its events from the follower and the committer. Caller's duty: run `run()` in one supervised task.
`transfer_driver.py` decides when a transfer or a stop reaches the election.

**Batches under load.** At a follower, the header of a batch with writes only moves the election's deadlines to a later
time. So the driver keeps the newest such header, and passes it on before the next event, with the time of its arrival.
The election decides as if it had seen each header at once, and a batch costs no step.

**Owner of the log.** A replica is not eligible to lead while the log has another owner
(`core/leadership/ownership.py`). This rule holds before a claim, and again when the map has applied the claim: the
driver first checks the owner, and then passes the claim to the election. So a replica that learns of another owner too
late resigns before it leads. The same holds for the verdict about its map (`core/repair/rules.py`).

**Lost revisions.** Before a claim, the driver asks the peers whether they have revisions that the log lacks
(`peer_poll.py`). If the leader has just crashed while this replica followed it, the claim does not wait for them.

**A far log.** The limits for the lag, for a stalled append and for reading to the log's end grow with the round trip
(`core/health/distance.py`). The limits for peers do not, because a peer answers without asking the log.
"""

import asyncio
import logging
import math
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, assert_never

from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.aio.tasks import start_task
from sharedlogkv_replica.core.control_records import (
    CLAIM_KEY,
    BatchHeader,
    Claim,
    ControlRecord,
    Ownership,
    ProducerIdentity,
    RepairStage,
    Resignation,
    ResignationCause,
    Term,
    UnreachableReport,
    decode_control_record,
    encode_control_record,
    records_of_claim,
)
from sharedlogkv_replica.core.leadership import election_events as events
from sharedlogkv_replica.core.leadership.election import Election
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.leadership.reachability import Reachability
from sharedlogkv_replica.core.placement.policy import PlacementPolicy
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.errors import Fenced, LogRefused, LogUnavailable, OutcomeUnknown, ReplicaError
from sharedlogkv_replica.log.fenced_writer import AcknowledgedClaim
from sharedlogkv_replica.replication.commit.leader_committer import MAX_STANDBYS, LeaderCommitter
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.leadership import hand_over
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, PeerReport
from sharedlogkv_replica.replication.leadership.peer_poll import PeerPoll
from sharedlogkv_replica.replication.leadership.prepared_handover import PreparedHandover
from sharedlogkv_replica.replication.leadership.transfer_driver import TransferDriver

logger = logging.getLogger(__name__)

ELIGIBILITY_INTERVAL_SECONDS: Final = 0.25
"""Interval at which this replica checks whether it is eligible to lead, and which peers are."""
IDLE_ELIGIBILITY_INTERVAL_SECONDS: Final = 3.0
"""The same in an idle replica, or a lease if that is shorter. Only an eligible replica with a leader becomes idle."""

PEER_REPORT_SECONDS: Final = 3.0
"""Time for which the last report of a peer is valid."""

STANDBYS_SECONDS: Final = 1.0
"""Interval at which the standbys are sent again if they have not changed."""

ELIGIBLE_LAG_SECONDS: Final = 1.0
"""A replica whose map is further behind is not eligible to lead."""
LEADER_TIMEOUT_SECONDS: Final = 0.5
"""Time for the leader to answer whether it still leads."""
LOG_TIMEOUT_SECONDS: Final = 1.0
"""Time to learn the log's end and to apply the records up to it, before a claim against a leader that may be alive."""
PATIENT_LOG_TIMEOUT_SECONDS: Final = events.CHECK_TIMEOUT_SECONDS - 0.2
"""The same if there is no leader to ask. It is longer, so that a store on a slow log gets a leader, too."""
HEARTBEAT_WAIT_SECONDS: Final = 0.5
"""Time for a late heartbeat of a leader that answers, but has no valid lease. Perhaps the log was unreachable."""

LEADER_SILENCE_LEASES: Final = 3
"""The store counts as having no leader after this many leases without a heartbeat. A normal failover is shorter."""


class ElectionDriver:
    """This replica's part in the election.

    Attributes:
        view: the current leader, as far as this replica knows.
        leader_changes: number of times that this replica saw a new term.
        is_eligible: whether this replica may become the leader.
        claim_failure: the cause of this replica's last failed claim; None once a term has begun after it.
        peer_heard_at: time of the last report of any peer.
        reachability: decides when the leader counts as unreachable, and when it hands over.
        handover: waits for this leader's successor.
        prepared_term: see `PeerReport`.
        report_to_leader: sends a `PeerReport` at once.
        placement: decides when the leader moves to the zone of the partition's broker.
    """

    def __init__(
        self,
        config: events.ElectionConfig,
        committer: LeaderCommitter,
        follower: Follower,
        window: IdempotencyWindow,
        *,
        zone: str,
        peer_poll: PeerPoll,
        ask: Callable[[str, Term], Awaitable[bool]],
        request_hand_over: Callable[[Term], Awaitable[bool]],
        has_connection_failure: Callable[[], bool],
        send_report: Callable[[UnreachableReport], None],
        on_view: Callable[[LeaderView], None],
    ) -> None:
        """Create the driver, which decides nothing before `run`.

        Args:
            config: the settings of the election. Without contact to the log, a candidate remains eligible for two
                long leases.
            committer: sends claims, batches and resignations.
            follower: its readiness and its lag show whether this replica is eligible.
            window: gets the requests from the batch headers in the log.
            zone: zone of this replica; empty if it has none.
            peer_poll: gets the addresses in the log, and finds lost revisions.
            ask: asks the replica at an address whether it holds its claim to a term. An error means that there was no
                answer.
            request_hand_over: calls `Leader.hand_over` of the current leader.
            has_connection_failure: returns whether the connection to the leader is impossible, or has failed for now.
            send_report: appends a report to the log.
            on_view: called after `view` has changed.
        """
        self._election = Election(config)
        self._committer = committer
        self._follower = follower
        self._state = follower.state
        self._distance = follower.distance
        self._window = window
        self._name = config.name
        self._lease_seconds = config.lease_seconds
        self._peer_poll = peer_poll
        self._has_followed_leader = False  # True if a leader was heard since this replica became eligible
        self._ask = ask
        self._request_hand_over = request_hand_over
        self._has_connection_failure = has_connection_failure
        self._send_report = send_report
        self.reachability = Reachability(config.name)
        self.placement = PlacementPolicy(config.name, zone)
        self._on_view = on_view
        self.view = self._election.view
        self.leader_changes = 0
        self.is_eligible = False
        self.claim_failure: str | None = None
        self.peer_heard_at = -math.inf
        self.handover = PreparedHandover()
        self.prepared_term: Term | None = None
        self.report_to_leader: Callable[[], None] = lambda: None
        self._transfer_driver = TransferDriver(
            committer,
            self.handover,
            name=config.name,
            choice=self.placement.choice,
            distance=self._distance,
            dispatch=self._dispatch,
            rank_standbys=self._rank_standbys,
            find_report=lambda peer: self._peers[peer][0],
            on_stopped=self._note_stopped,
        )
        self._is_refused = False  # the log has refused our last claim, and no leader has appended since
        self._peers: dict[str, tuple[PeerReport, float]] = {}  # by name, with the time of the report
        self._timer: asyncio.TimerHandle | None = None
        self._leader_check: asyncio.Task[None] | None = None
        self._kept_header: tuple[Offset, BatchHeader, float] | None = None  # with the time of its arrival
        self._sent_standbys: tuple[str, ...] = ()
        self._sent_standbys_at = 0.0
        self._checked_at = self._leader_heard_at = clock.monotonic()
        self._leader_lease_seconds = config.lease_seconds  # of the newest claim
        committer.attach_election(self)
        follower.on_reachable = self.check_eligibility
        self._state.subscribe(on_applied=self.on_applied, on_lost=self.on_map_lost)
        self._state.on_dropped = window.clear
        self._state.left_listeners.append(lambda _: self.check_eligibility())

    @property
    def seconds_since_check(self) -> float:
        """Seconds since the last check by `run`, for the liveness probe."""
        return clock.monotonic() - self._checked_at

    @property
    def is_log_far(self) -> bool:
        """True if the round trip to the log is too long to be ignored."""
        return self._distance.extra_seconds > 0

    def has_leader(self) -> bool:
        """Return whether a leader was heard within `LEADER_SILENCE_LEASES` leases, or the replay ended within them."""
        return clock.monotonic() - self._leader_heard_at < LEADER_SILENCE_LEASES * self._leader_lease_seconds

    # --- requests ---

    def holds_term(self, term: Term) -> bool:
        """See `Election.holds_term`."""
        return self._election.holds_term(term, clock.monotonic())

    def now(self) -> float:
        """Return the time of the election's clock, for `read_lease_holds`."""
        return clock.monotonic()

    def read_lease_holds(self, at: float | None = None) -> bool:
        """Return whether this replica accepts writes, and its read lease ends after `at` (default: now)."""
        return self._committer.term is not None and self._election.read_lease_holds(
            clock.monotonic() if at is None else at
        )

    def long_lease_holds(self) -> bool:
        """Return whether this replica accepts writes, and the log acknowledges them. This does not permit a read."""
        return self._committer.term is not None and self._election.long_lease_holds(clock.monotonic())

    def is_stalled(self) -> bool:
        """See `Election.is_stalled`."""
        return self._election.is_stalled(self._committer.append_age_seconds - self._distance.extra_seconds)

    async def hand_over(self, term: Term) -> bool:
        """See `Leader`."""
        committer = self._committer
        if committer.in_flight is None or not self.is_stalled():
            return False
        seconds = hand_over.LEADER_SECONDS + self._distance.extra_seconds
        is_cut_off = await hand_over.is_cut_off(committer.in_flight, self._follower.ask_end, seconds)
        if not is_cut_off or committer.term != term:
            return False
        logger.warning("a standby reaches the log and this leader does not, so it hands over", extra={"term": term})
        self._dispatch(events.CutOffFromLog())
        # This replica can't read the outcome from the log, so the clients would wait until their deadlines.
        committer.in_doubt.fail_all("the leader lost its connection to the log")
        return True

    def note_hint(self, hint: events.Hint) -> None:
        """Process a hint from the connection to the leader in `view`."""
        if self.view.term is not None:
            self._dispatch(events.HintReceived(self.view.term, hint))

    def note_lost_peer(self) -> None:
        """Process the end of a peer's connection to this replica."""
        self._dispatch(events.PeerLost())

    def note_peer(self, name: str, report: PeerReport) -> None:
        """Store the report of a peer."""
        if name not in self._peers or self._peers[name][0].is_eligible != report.is_eligible:
            idle.note_activity()  # the standbys change
        self.peer_heard_at = clock.monotonic()
        self._peers[name] = report, self.peer_heard_at
        self.handover.note_report(name, report)

    def note_notice(self, notice: HandoverNotice) -> None:
        """Process a notice of the leader: accept its resignation, or prepare to succeed it."""
        if isinstance(record := decode_control_record(CLAIM_KEY, notice.resignation), Resignation):
            if record.term == self.view.term:
                self.placement.apply(record, clock.monotonic(), is_replay=False)
            self._dispatch(events.ResignationReceived(record))
        elif notice.successor == self._name:
            self.prepared_term = None
            self.check_eligibility()
            if not self._dispatch(events.HandoverAnnounced(notice.term)):
                self.report_to_leader()  # the leader does not wait for a successor that is not eligible

    def find_peer_address(self, name: str) -> str:
        """Return the address in the last report of a peer; empty if the peer is unknown, or too unwell to donate."""
        return self._peers[name][0].donor_address if name in self._peers else ""

    def transfer(self, successor: str, cause: ResignationCause = ResignationCause.CHOSEN) -> "asyncio.Future[None]":
        """See `TransferDriver.transfer`."""
        return self._transfer_driver.transfer(successor, cause)

    def stop(self) -> None:
        """See `TransferDriver.stop`."""
        self._transfer_driver.stop()

    def _note_stopped(self) -> None:
        self.check_eligibility()
        self.report_to_leader()  # a rollout may stop the leader next

    def _note_prepared(self, term: Term) -> None:
        logger.info("prepared to become the leader", extra={"after_term": term, "replica": self._name})
        self.prepared_term = term
        self.report_to_leader()

    # --- events of the follower ---

    def on_applied(self, control_records: Sequence[tuple[Offset, ControlRecord]]) -> None:
        """Process control records that the map has applied.

        It is not called for batches that `AppliedState.apply_own_batch` has applied.
        """
        applied_ms = self._state.parts.lag.applied_ms
        for offset, record in control_records:
            if isinstance(record, BatchHeader):
                self._window.add(record, timestamp_ms=applied_ms, now=clock.monotonic(), offset=offset)
                self._leader_heard_at = clock.monotonic()
                self._is_refused, self._has_followed_leader = False, self.is_eligible
                if record.digest is not None and self.view.role is Role.FOLLOWER and record.term == self.view.term:
                    self._state.digest_check.note_agreement(offset)
            else:
                self.placement.apply(record, clock.monotonic(), is_replay=not self._state.has_map)
                if isinstance(record, Claim):
                    self._leader_lease_seconds = record.lease_ms / 1000
            self._committer.record_applied(offset, record)
            self._peer_poll.note_record(record)
        # A replay brings old requests, whose age only the log knows. A snapshot brings their ages.
        if not self._state.has_map and not self._state.is_unverified:
            self._window.forget_expired(applied_ms, now=math.inf)
        if self._state.verdict.facts or any(isinstance(record, Ownership) for _, record in control_records):
            self.check_eligibility()
        for offset, record in _collapse_batch_headers(control_records):
            if isinstance(record, BatchHeader) and self._only_moves_deadlines(record):
                self._kept_header = offset, record, clock.monotonic()
            else:
                self._dispatch(events.RecordApplied(offset, record))
            self._track_reachability(record)
        if not self.is_eligible and self._state.has_map and self.view.term is None:  # writes wait for a candidate
            self.check_eligibility()

    def _only_moves_deadlines(self, header: BatchHeader) -> bool:
        is_checking = self._leader_check is not None and not self._leader_check.done()
        is_following = self.view.role is Role.FOLLOWER and header.term == self.view.term and not is_checking
        return is_following and header.records > 0 and not header.standbys

    def _track_reachability(self, record: ControlRecord) -> None:
        if self.view.role is Role.LEADER:
            if isinstance(record, UnreachableReport):
                self.reachability.note_report(record, clock.monotonic())
        # A replica that is not eligible may be far behind, and read the heartbeats of a leader that is dead by now.
        elif isinstance(record, BatchHeader) and record.term == self.view.term and self.is_eligible:
            report = self.reachability.note_heartbeat(clock.monotonic(), has_failure=self._has_connection_failure())
            if report is not None:
                self._send_report(report)

    def on_map_lost(self) -> None:
        """Forget the leaders that the log has named, because the map no longer follows it."""
        self._committer.map_lost()
        self.is_eligible = self._has_followed_leader = False
        self._dispatch(events.MapLost())

    # --- events of the committer ---

    def may_append(self) -> bool:
        """See `CommitterCallbacks`."""
        return self._election.may_append(clock.monotonic())

    def on_upload(self, *, until: float) -> None:
        """See `CommitterCallbacks`."""
        self._election.note_upload(until)

    def on_batch_acknowledged(self, *, sent_at: float) -> None:
        """See `CommitterCallbacks`."""
        self._election.renew_lease(sent_at)
        if not self.is_eligible:  # after an outage, this late batch may be all that the map has lacked
            self.check_eligibility()

    def on_claimed(self, claimed: AcknowledgedClaim, *, sent_at: float) -> None:
        """See `CommitterCallbacks`."""
        self._is_refused = False
        self._dispatch(events.ClaimAcknowledged(claimed.offset, claimed.producer, sent_at))

    def on_claim_failed(self, error: ReplicaError) -> None:
        """See `CommitterCallbacks`."""
        logger.warning("a claim failed", extra={"kind": type(error).__name__, "detail": str(error)})
        self.claim_failure = str(error)
        self._is_refused = isinstance(error, LogRefused)
        self._dispatch(events.ClaimFailed(_failure_of(error), str(error)))

    def on_append_deadline(self) -> None:
        """See `CommitterCallbacks`."""
        self._dispatch(events.Tick())  # the election steps down

    def on_claim_lost(self, *, fenced: bool) -> None:
        """See `CommitterCallbacks`."""
        if fenced:  # on some brokers, by the epoch of the successor
            self.handover.end(is_prepared=True)
        self._dispatch(events.ClaimLost(fenced))

    def on_resigned(self, error: ReplicaError | None) -> None:
        """See `CommitterCallbacks`."""
        self._transfer_driver.on_resigned(error)

    # --- the election ---

    async def run(self) -> None:
        """Check at regular intervals which replicas are eligible to lead, until cancelled."""
        idle_seconds = min(IDLE_ELIGIBILITY_INTERVAL_SECONDS, self._lease_seconds)
        try:
            while True:
                self._checked_at = clock.monotonic()
                self._check()
                await idle.sleep(ELIGIBILITY_INTERVAL_SECONDS, idle_seconds=idle_seconds)
        finally:
            if self._timer is not None:
                self._timer.cancel()
            self._cancel_leader_check()
            self.handover.cancel()

    def _check(self) -> None:
        self.check_eligibility()
        if not self.is_eligible or self.view.term is None:
            idle.note_activity()
        if self.long_lease_holds() or not self._state.has_map:
            self._leader_heard_at = clock.monotonic()
        if self._committer.term is not None:
            self._rank_standbys()
            self._hand_over_if_unreachable()
        self._window.forget_expired(self._state.parts.lag.applied_ms, now=clock.monotonic())
        self._dispatch(events.Tick())

    def _hand_over_if_unreachable(self) -> None:
        successor = self.reachability.choose_successor(self._peers, clock.monotonic())
        if successor is not None:
            logger.warning("most peers can't reach this leader, so it hands over", extra={"successor": successor})
            self._transfer_driver.resign_now(successor, ResignationCause.UNREACHABLE)

    def check_eligibility(self) -> None:
        """Update `is_eligible`. A leader that is no longer eligible resigns."""
        # A leader stays while it can't reach the log, because the other replicas may not reach it either. If they do,
        # one of them claims the leadership. And the leader steps down if no batch is acknowledged for two leases.
        is_current = self._committer.term is not None or self._staleness_seconds() <= self._max_staleness_seconds()
        is_fit = self._state.verdict.lead.allows(does_already=self._committer.term is not None)
        may_lead = self._state.has_map and self._state.ownership.may_write and is_fit and not self._awaits_audit()
        has_stopped = self._transfer_driver.is_stopping and not self.handover.successor
        is_eligible = is_current and may_lead and not has_stopped and not self._follower.key_problem
        if is_eligible != self.is_eligible:
            self.is_eligible, self._has_followed_leader = is_eligible, False
            self._dispatch(events.EligibilityChanged(is_eligible))

    def _awaits_audit(self) -> bool:
        """Return whether a peer is still finding out how much the log has lost. A rescue would lack our writes."""
        if not self._state.lost.pending:
            return False
        reports = self._state.difference_reports
        return bool(reports.list_valid(clock.monotonic(), except_of=self._name, stage=RepairStage.AUDITS))

    def _staleness_seconds(self) -> float:
        """Return for how long the map may have missed records of the log."""
        follower = self._follower
        return max(follower.log_unavailable_seconds, follower.lag_seconds(clock.unix_ms()))

    def _max_staleness_seconds(self) -> float:
        """Return the staleness up to which this replica is eligible.

        After a claim the limit is higher, so that a short outage of the log does not make the claim useless.
        """
        nearby_seconds = 2 * self._lease_seconds if self.view.role is Role.CANDIDATE else ELIGIBLE_LAG_SECONDS
        return nearby_seconds + self._distance.extra_seconds

    def _rank_standbys(self) -> Sequence[str]:
        """Return the eligible peers, and announce the first ones as the standbys.

        The highest position of the map comes first, then the order of the names. For a resignation, a peer in the zone
        of the partition's broker comes before all others.
        """
        oldest = clock.monotonic() - PEER_REPORT_SECONDS
        self._peers = {name: (report, at) for name, (report, at) in self._peers.items() if at > oldest}
        positions = {
            name: -report.position
            for name, (report, _) in self._peers.items()
            if report.is_eligible and name != self._name
        }
        eligible = sorted(positions, key=lambda name: (positions[name], name))
        standbys = tuple(eligible[:MAX_STANDBYS])
        if standbys != self._sent_standbys or clock.monotonic() > self._sent_standbys_at + STANDBYS_SECONDS:
            self._committer.standbys = self._sent_standbys = standbys  # the next batch header brings them to the peers
            self._sent_standbys_at = clock.monotonic()
        preferred = self.placement.find_preferred(clock.monotonic())
        eligible.sort(key=lambda name: name != preferred)
        self._dispatch(events.StandbysRanked(eligible[:MAX_STANDBYS]))
        return eligible

    def _dispatch(self, event: events.ElectionEvent) -> Sequence[events.Effect]:
        """Process an event, and carry out its effects. Return them."""
        if self._kept_header is not None:
            (offset, header, arrived_at), self._kept_header = self._kept_header, None
            self._step(events.RecordApplied(offset, header), arrived_at)
        return self._step(event, clock.monotonic())

    def _step(self, event: events.ElectionEvent, now: float) -> Sequence[events.Effect]:
        effects = self._election.step(event, now)
        for effect in effects:
            self._carry_out(effect)
        view = self._find_view()
        if view != self.view:
            self._update_view(view)
        if self._timer is not None:
            self._timer.cancel()
        wake = self._election.next_tick_at(now)
        loop = asyncio.get_running_loop()
        self._timer = None if wake is None else loop.call_later(max(0.0, wake - now), self._on_timer)
        return effects

    def _find_view(self) -> LeaderView:
        """Return the current leader. Report no leader if the log has another owner, whose leader would refuse us.

        Nor report a leader that this replica has found gone, and could not replace because the log refuses claims.
        """
        ownership, view = self._state.ownership, self._election.view
        if not ownership.may_write:
            return LeaderView(Role.FOLLOWER, refusal=ownership.refusal)
        return LeaderView(view.role, refusal=view.refusal) if self._is_refused and view.role is Role.FOLLOWER else view

    def _on_timer(self) -> None:
        self._timer = None
        self._dispatch(events.Tick())

    def _carry_out(self, effect: events.Effect) -> None:
        match effect:
            case events.CheckLeader(term, address):
                self._cancel_leader_check()
                self._leader_check = asyncio.get_running_loop().create_task(self._check_leader(term, address))
            case events.RequestHandOver(term):
                self._cancel_leader_check()
                self._leader_check = asyncio.get_running_loop().create_task(self._check_stalled_leader(term))
            case events.PrepareClaim(term):
                self._committer.prepare_claim(lambda: self._note_prepared(term))
            case events.StartClaim(open_producer_ids, is_prepared):
                logger.info("claiming the leadership", extra={"replica": self._name})
                self._committer.claim(
                    lambda producer: self._build_claim(producer, open_producer_ids),
                    open_producer_ids=open_producer_ids,
                    is_prepared=is_prepared,
                )
            case events.BecomeLeader(term):
                logger.info("became the leader", extra={"term": term, "replica": self._name})
                self._committer.start_term(term)
            case events.StepDown(term, reason):
                logger.info(
                    "stepped down as the leader", extra={"term": term, "replica": self._name, "reason": reason.value}
                )
                self._committer.end_term(f"this replica is no longer the leader ({reason.value})")
                if self.handover.successor:  # `end` dispatches an event, so it must follow this step
                    asyncio.get_running_loop().call_soon(self.handover.end)
            case events.SendHeartbeat(term):
                self._committer.send_heartbeat(term)
            case events.SendResignation():
                self._transfer_driver.send_resignation(effect)
            case _:
                assert_never(effect)

    def _build_claim(self, producer: ProducerIdentity, open_producer_ids: frozenset[int]) -> list[Entry]:
        if self._election.should_withdraw_claim(producer):
            raise Fenced("another replica has claimed the log meanwhile; this claim was not sent")
        self._dispatch(events.ClaimSent(producer))
        return [
            encode_control_record(record)
            for record in records_of_claim(self._election.build_claim(producer), open_producer_ids=open_producer_ids)
        ]

    def _cancel_leader_check(self) -> None:
        if self._leader_check is not None:
            self._leader_check.cancel()

    async def _check_leader(self, term: Term, address: str) -> None:
        poll = start_task(self._peer_poll.find_lost_revisions())
        is_gone = await self._is_leader_gone(term, address)
        if is_gone and (address or not self._has_followed_leader):
            is_gone = await asyncio.shield(poll)
        self._dispatch(events.LeaderChecked(term, is_gone))

    async def _check_stalled_leader(self, term: Term) -> None:
        is_gone = await self._catch_up(hand_over.STANDBY_SECONDS) and await self._request_hand_over(term)
        is_gone = is_gone and await self._peer_poll.find_lost_revisions()
        self._dispatch(events.LeaderChecked(term, is_gone))

    async def _is_leader_gone(self, term: Term, address: str) -> bool:
        """Find out whether the leader is gone. If the map can't catch up, assume that there is a leader."""
        if not address:
            return await self._catch_up(PATIENT_LOG_TIMEOUT_SECONDS)
        leads = await self.ask_whether_leads(term, address)
        if leads is False:  # It is alive without a lease. Once the log answers, it gets time for a heartbeat.
            if not await self._catch_up(LOG_TIMEOUT_SECONDS):
                return False
            await asyncio.sleep(HEARTBEAT_WAIT_SECONDS)
            leads = await self.ask_whether_leads(term, address)  # our reader may still wait for a failed broker
        return not leads and await self._catch_up(LOG_TIMEOUT_SECONDS)

    async def ask_whether_leads(self, term: Term, address: str) -> bool | None:
        """Return whether the replica at `address` holds its claim to `term`; None if it does not answer."""
        try:
            async with asyncio.timeout(LEADER_TIMEOUT_SECONDS):
                return await self._ask(address, term)
        except (ReplicaError, OSError, TimeoutError):
            return None

    async def _catch_up(self, nearby_seconds: float) -> bool:
        """Wait until the map has reached the log's end. Return whether it has, in time."""
        waiters = self._state.offset_waiters
        timeout_seconds = min(nearby_seconds + self._distance.extra_seconds, PATIENT_LOG_TIMEOUT_SECONDS)
        try:
            async with asyncio.timeout(timeout_seconds):
                await waiters.wait(await self._follower.ask_end() - 1, timeout_seconds=timeout_seconds)
        except (ReplicaError, TimeoutError):
            logger.info("no claim, because the log could not be read to its end", extra={"seconds": timeout_seconds})
            return False
        return True

    def _update_view(self, view: LeaderView) -> None:
        if view.term != self.view.term:
            if view.term is not None:
                self.leader_changes += 1
                self.claim_failure = None
            self.reachability.begin_term(view.term, clock.monotonic())
        self.view = view
        idle.note_activity()
        self._on_view(view)


def _failure_of(error: ReplicaError) -> events.ClaimFailure:
    match error:
        case LogUnavailable():
            return events.ClaimFailure.NOT_WRITTEN
        case OutcomeUnknown():
            return events.ClaimFailure.UNKNOWN
        case Fenced():
            return events.ClaimFailure.FENCED
        case _:
            return events.ClaimFailure.REFUSED


def _collapse_batch_headers(
    control_records: Sequence[tuple[Offset, ControlRecord]],
) -> list[tuple[Offset, ControlRecord]]:
    """Drop each batch header that another one directly follows, unless it names standbys: one heartbeat is enough."""
    return [
        (offset, record)
        for index, (offset, record) in enumerate(control_records)
        if not isinstance(record, BatchHeader)
        or record.standbys
        or index + 1 == len(control_records)
        or not isinstance(control_records[index + 1][1], BatchHeader)
    ]

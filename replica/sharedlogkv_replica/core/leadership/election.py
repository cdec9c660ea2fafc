"""Leader election as a state machine without IO. It receives events and returns effects.

The log decides who leads: the newest claim wins, and the log refuses appends of earlier leaders
(`log.fenced_writer.FencedWriter`). This state machine decides when to claim, when a claim makes this replica the
leader, and when a leader may answer reads from its own map. `core/leadership/election_events.py` describes the events,
the effects, and the duties of the caller.

**States.** This replica has a `LeaderLease` while CLAIMED and LEADING.

| state | meaning |
|---|---|
| FOLLOWING | Another replica leads, or none does. If no leader is heard for the election timeout, this replica acts. |
| CHECKING | The election timeout has expired, and this replica finds out whether there still is a leader. |
| CLAIMING | Our claim is in flight. |
| CLAIMED | Our claim is in the log. But this replica has not applied it yet, or an earlier lease may still hold. |
| LEADING | This replica accepts writes. |
| RESIGNING | Our resignation is in flight. |

CHECKING has the same purpose as Raft's pre-vote (Ongaro, section 9.6).

**Transitions.** All other events leave the state unchanged. "Not eligible" means `EligibilityChanged(False)` or
`StopRequested`. The election timeout grows with our rank among the standbys (`LeaderHistory.election_timeout_seconds`).
Hints from the connection to the leader shorten it (`core/leadership/leader_hints.py`).
A leader whose term has ended in an outage of the log has no such timeout (`_note_interruption`).

| from | event or condition | to | effects |
|---|---|---|---|
| FOLLOWING | eligible, and the election timeout has expired | CHECKING | CheckLeader |
| FOLLOWING | the same, but the log has no term, or we are the named successor | CLAIMING | StartClaim |
| FOLLOWING | eligible, and the leader says that it is stalled | CHECKING | RequestHandOver |
| FOLLOWING | eligible, and HandoverAnnounced for the current term | FOLLOWING | PrepareClaim |
| CHECKING | LeaderChecked (not gone), `CHECK_TIMEOUT_SECONDS` over, a leader's record applied | FOLLOWING | |
| CHECKING | not eligible, MapLost | FOLLOWING | |
| CHECKING | a hint has caused the check, and the leader answers again | FOLLOWING | |
| CHECKING | LeaderChecked (gone) | CLAIMING | StartClaim |
| CLAIMING | ClaimAcknowledged | CLAIMED | |
| CLAIMING | ClaimAcknowledged, but a later claim was applied or the map was lost meanwhile | FOLLOWING | |
| CLAIMING | ClaimFailed | FOLLOWING | |
| CLAIMED | own claim applied, and every earlier lease has ended | LEADING | BecomeLeader, SendHeartbeat |
| CLAIMED | own claim applied, but another producer id is not fenced | CLAIMING | StepDown, StartClaim |
| CLAIMED, LEADING | a heartbeat is due (`LeaderLease.next_heartbeat_at`) | the same | SendHeartbeat |
| CLAIMED, LEADING | later claim applied, ClaimLost, MapLost, the append deadline has come | FOLLOWING | StepDown |
| CLAIMED, LEADING | not eligible | RESIGNING | StepDown, SendResignation |
| LEADING | CutOffFromLog | FOLLOWING | StepDown |
| LEADING | TransferRequested | RESIGNING | StepDown, SendResignation |
| RESIGNING | ResignationAcknowledged, ResignationFailed, ClaimLost, later claim applied, MapLost | FOLLOWING | |

**Invariants.** They hold if the log fences, and if the rates of the clocks differ by at most `drift`. "Lease"
means the read lease (`core/leadership/leader_lease.py`).

1. A replica leads only under its own newest claim. It has applied this claim, and no later one. All other producer ids
   that were ever used for a claim are fenced, according to the log (`core/control_records.py`). Because the log fences,
   no record of an earlier term follows a claim under which a replica leads.
2. A lease counts from a time before an acknowledged batch was sent. The leader uses it only while LEADING. A claim
   alone gives no lease. The leader gives up its lease before it sends a resignation.
3. A leader accepts no writes and answers no linearizable reads until every lease of an earlier term has ended. It
   counts each lease from the time at which it *received* the last record of that term. A later claim
   that never led does not shorten the wait. A later leader that has written records ends it, because that leader has
   already waited.
   There is no wait after a resignation, nor for a term of this process. So when a write is acknowledged, no other
   replica answers linearizable reads from a map without this write.
4. A suspended or starved replica does not suspect a leader because of heartbeats that it may have missed. Nor does a
   replica that can't reach the log, because perhaps the leader can't reach it either. A leader that
   was suspended for long steps down before it appends, because a log keeps a fence for days, not forever (KIP-360).
5. A replica never leads under a claim whose outcome was unknown. If such a claim appears in the log, its term has no
   leader.
6. At most one claim or resignation is in flight.
7. An eligible replica in FOLLOWING always has a deadline. So if eligible replicas can read the log to its end within
   a check, one of them leads in the end.
8. A healthy leader stays, unless a false hint meets a silent log. Without a hint that the leader is gone, a replica
   asks the last leader that it knows before it claims. It always reads the log to its end, which may name a newer
   leader. Only the first claim of a log and that of a named successor need no check.
9. A prepared epoch is used once, and only if no term and no producer id has appeared since. So a prepared claim equals
   a claim that was slow. An older epoch would be refused, or would fence the id that the log assigns now.

**Limit.** A machine that was frozen together with its clock (a paused virtual machine) can't notice this. It may answer
reads under a lease that has ended. The log still refuses its writes.

Sources: Ongaro, "Consensus: Bridging Theory and Practice" (2014), sections 6.4.1 (leases for reads, and clock drift)
and 3.10 (leadership transfer). Burrows, "The Chubby lock service" (2006), sections 2.8 and 2.9 (a lease counts from
before the request; a new master waits for the end of the old leases). KIP-98 and KIP-360 (epochs that fence).
"""

import enum
import math
from collections.abc import Iterator
from typing import Final, assert_never

from sharedlogkv_replica.core.control_records import Claim, ControlRecord, ProducerIdentity, Resignation, Term, term_of
from sharedlogkv_replica.core.leadership import election_events as events
from sharedlogkv_replica.core.leadership.election_timer import ElectionTimer
from sharedlogkv_replica.core.leadership.leader_hints import LeaderHints
from sharedlogkv_replica.core.leadership.leader_history import LeaderHistory
from sharedlogkv_replica.core.leadership.leader_lease import LeaderLease, PendingClaim, delay_after_failed_claim_seconds
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.records import Offset


class _State(enum.Enum):
    FOLLOWING = enum.auto()
    CHECKING = enum.auto()
    CLAIMING = enum.auto()
    CLAIMED = enum.auto()
    LEADING = enum.auto()
    RESIGNING = enum.auto()


class _CheckCause(enum.Enum):
    TIMEOUT = enum.auto()
    HINT = enum.auto()  # that the leader is gone
    STALL = enum.auto()


_CHECK_CAUSES: Final = (_CheckCause.TIMEOUT, _CheckCause.HINT, _CheckCause.STALL)  # the first one that is due counts


class Election:
    """Election state of one replica. `core/leadership/election_events.py` lists the duties of the caller."""

    def __init__(self, config: events.ElectionConfig) -> None:
        self._config = config
        self._history = LeaderHistory(config)
        self._state = _State.FOLLOWING
        self._is_eligible = False
        self._is_stopping = False
        self._timer = ElectionTimer()
        self._hints = LeaderHints()
        self._check_deadline = math.inf  # while CHECKING
        self._check_cause = _CheckCause.TIMEOUT  # while CHECKING
        self._pending_claim: PendingClaim | None = None  # while CLAIMING
        self._lease: LeaderLease | None = None  # while CLAIMED or LEADING
        self._resignation: events.SendResignation | None = None  # while RESIGNING
        self._refusal: str | None = None
        self._prepared_after: tuple[Term, frozenset[int]] | None = None  # with the open producer ids
        self._interrupted_term: Term | None = None  # our last term that has ended because the log did not answer

    # ---- Queries ----

    @property
    def view(self) -> LeaderView:
        """The current leader, as far as this replica knows."""
        current_term, config, refusal = self._history.current_term, self._config, self._refusal
        match self._state:
            case _State.LEADING:
                assert self._lease is not None
                return LeaderView(Role.LEADER, self._lease.term, config.name, config.address, refusal)
            case _State.CLAIMED:
                return LeaderView(Role.CANDIDATE, refusal=refusal)
            case _State.CLAIMING if not self._has_rival():
                return LeaderView(Role.CANDIDATE, refusal=refusal)
            case _ if current_term is None or current_term.resigned or current_term.is_ours:
                return LeaderView(Role.FOLLOWER, refusal=refusal)
            case _:
                return LeaderView(
                    Role.FOLLOWER, current_term.term, current_term.claim.replica, current_term.claim.address, refusal
                )

    def build_claim(self, producer: ProducerIdentity) -> Claim:
        """Return the claim of this replica for the given producer identity."""
        config = self._config
        return Claim(producer, config.name, config.address, config.lease_ms, read_lease_ms=config.read_lease_ms)

    def should_withdraw_claim(self, producer: ProducerIdentity) -> bool:
        """Return whether our claim under `producer` should not be sent, because another replica was faster.

        The claim would end the new term, and writes would wait for one more lease. A claim with another producer id
        than the rival's must be sent, because its preparation may have fenced the rival.
        """
        current_term = self._history.current_term
        if current_term is None or not self._has_rival():
            return False
        return current_term.claim.producer.producer_id == producer.producer_id

    def read_lease_holds(self, at: float) -> bool:
        """Return whether this replica leads, and its read lease ends after `at`, which is now or in the past.

        Then no later leader has written before `at`. So the map has every write that was acknowledged before `at`.
        """
        return self._state is _State.LEADING and self._lease is not None and at < self._lease.read_lease_end

    def long_lease_holds(self, now: float) -> bool:
        """Return whether this replica leads, and the log acknowledges its batches. This does not permit a read."""
        return self._state is _State.LEADING and self._lease is not None and now < self._lease.long_lease_end

    def may_append(self, now: float) -> bool:
        """Return whether this replica may send a batch as the leader.

        After a long suspension this is False, and the next step ends the term.
        """
        return self._state is _State.LEADING and self._lease is not None and now < self._lease.append_deadline

    def is_stalled(self, append_seconds: float) -> bool:
        """Return whether this replica leads, and may be cut off from the log if its append has taken this long."""
        return self._state is _State.LEADING and append_seconds >= self._config.read_lease_ms / 1000

    def holds_term(self, term: Term, now: float) -> bool:
        """Return whether this replica holds its claim to `term`. Peers ask this when they hear no heartbeat.

        It holds the claim as the leader, and also while it waits for earlier leases to end.
        """
        return self._lease is not None and self._lease.term == term and now < self._lease.peers_wait_until

    def next_tick_at(self, now: float) -> float | None:
        """Return when the next `Tick` is due, `now` at the earliest. None means that only an event can cause a step."""
        next_step_at = self._next_step_at()
        return None if next_step_at is None else max(next_step_at, now)

    def renew_lease(self, sent_at: float) -> None:
        """Renew the lease: a batch or heartbeat of ours, sent after `sent_at`, is in the log.

        This only moves the next step to a later time. So it is no step itself, and costs little for each batch.
        """
        if self._lease is not None:
            self._lease.renew(sent_at)

    def note_upload(self, until: float) -> None:
        """Keep the term while a large batch may be on its way. This permits no read, and is no step either."""
        if self._lease is not None:
            self._lease.upload_until = until

    # ---- Steps ----

    def step(self, event: events.ElectionEvent, now: float) -> tuple[events.Effect, ...]:
        """Process `event` at `now` (monotonic seconds). Return the effects, to be carried out in this order."""
        effects = (*self._detect_suspension(now), *self._handle(event, now), *self._act_if_due(now))
        self._timer.schedule(self._next_step_at())
        return effects

    def _detect_suspension(self, now: float) -> Iterator[events.Effect]:
        """Apply invariant 4 before anything else: after a suspension, step down or restart the election timer."""
        was_suspended = self._timer.was_suspended(now, tolerance_seconds=self._config.heartbeat_seconds)
        if self._lease is not None and now >= self._lease.append_deadline:
            claim_delay_seconds = self._config.own_lease_expiry_seconds if was_suspended else self._note_interruption()
            yield self._step_down(events.StepDownReason.NOT_ACKNOWLEDGED, now, claim_delay_seconds=claim_delay_seconds)
        if was_suspended:
            self._restart_timer(now)
            self._timer.delay_claim(now + self._config.grace_seconds)

    def _handle(self, event: events.ElectionEvent, now: float) -> Iterator[events.Effect]:
        match event:
            case events.Tick():
                pass
            case events.RecordApplied(offset=offset, record=record):
                yield from self._apply_record(offset, record, now)
            case events.EligibilityChanged(eligible=eligible):
                if eligible and not self._is_eligible:
                    self._timer.restart(now)
                self._is_eligible = eligible
                if not eligible:
                    yield from self._give_up_leadership(events.StepDownReason.INELIGIBLE)
            case events.HintReceived(term=term, hint=hint):
                self._note_hint(term, hint, now)
            case events.PeerLost():
                if self._lease is not None:
                    self._lease.peer_lost_at = now
            case events.LeaderChecked(term=term, is_gone=is_gone):
                yield from self._end_check(term, now, is_gone=is_gone)
            case events.ClaimSent(producer=producer):
                self._note_sent_claim(producer)
            case events.ClaimAcknowledged():
                yield from self._accept_claim(event, now)
            case events.ClaimFailed():
                self._note_failed_claim(event, now)
            case events.ClaimLost(fenced=fenced):
                if self._lease is not None:
                    claim_delay_seconds = self._config.own_lease_expiry_seconds if fenced else self._note_interruption()
                    yield self._step_down(
                        events.StepDownReason.CLAIM_LOST, now, claim_delay_seconds=claim_delay_seconds
                    )
                self._end_resignation(now)
            case events.CutOffFromLog():
                if self._state is _State.LEADING:
                    claim_delay_seconds = self._config.own_lease_expiry_seconds
                    yield self._step_down(events.StepDownReason.CUT_OFF, now, claim_delay_seconds=claim_delay_seconds)
            case events.TransferRequested(successor=successor):
                if self._state is _State.LEADING and successor != self._config.name:
                    yield from self._resign(events.StepDownReason.TRANSFERRED, successor=successor)
            case events.HandoverAnnounced(term=term):
                yield from self._prepare_claim(term)
            case events.ResignationReceived(resignation=resignation):
                self._accept_resignation(resignation, now)
            case events.StopRequested(successor=successor):
                self._is_stopping = True
                yield from self._give_up_leadership(events.StepDownReason.STOPPING, successor)
            case events.ResignationAcknowledged():
                if self._resignation is not None:
                    self._history.resign(self._resignation.term, successor=self._resignation.successor)
                    self._timer.replace_claim_delay(now + self._config.own_lease_expiry_seconds)
                self._end_resignation(now)
            case events.ResignationFailed():
                self._end_resignation(now)
            case events.StandbysRanked(standbys=standbys):
                if self._lease is not None:
                    self._history.standbys = tuple(standbys)
            case events.MapLost():
                yield from self._lose_map(now)
            case _:
                assert_never(event)

    def _act_if_due(self, now: float) -> Iterator[events.Effect]:
        """Take the next step if it is due. It depends on the state and the time only."""
        next_step_at = self._next_step_at()
        if next_step_at is None or now < next_step_at:
            return
        match self._state:
            case _State.FOLLOWING:
                yield self._suspect_leader(now)
            case _State.CLAIMED | _State.LEADING:
                yield from self._continue_term(now)
            case _State.CHECKING:
                self._keep_following(now)
            case _State.CLAIMING | _State.RESIGNING:
                pass
            case _:
                assert_never(self._state)

    def _next_step_at(self) -> float | None:
        match self._state:
            case _State.FOLLOWING:
                if not self._is_eligible or self._is_stopping:
                    return None
                return min([self._check_at(cause) for cause in _CHECK_CAUSES])
            case _State.CHECKING:
                return self._check_deadline
            case _State.CLAIMED | _State.LEADING:
                assert self._lease is not None
                is_leader = self._state is _State.LEADING
                return self._lease.next_step_at(
                    self._history, is_leader=is_leader, heartbeat_seconds=self._config.heartbeat_seconds
                )
            case _State.CLAIMING | _State.RESIGNING:
                return None

    # ---- Following ----

    def _check_at(self, cause: _CheckCause) -> float:
        """Return the time from which this replica checks the leader for this cause."""
        history, timer = self._history, self._timer
        if cause is _CheckCause.TIMEOUT:
            return timer.expires_at(0.0 if self._is_interrupted() else history.election_timeout_seconds())
        if cause is _CheckCause.HINT:
            return self._hints.expires_at(history.current_term, timer, delay_seconds=history.rank_delay_seconds())
        return self._hints.hand_over_at(timer, delay_seconds=history.rank_delay_seconds())

    def _note_interruption(self) -> float:
        """Note that our term ends because the log does not answer. Return the time in which only peers may claim.

        After this time, this replica checks as soon as it is eligible, so that writes resume when an outage ends.
        """
        assert self._lease is not None
        self._interrupted_term = self._lease.term
        return self._config.grace_seconds + self._config.jitter * self._config.rank_seconds

    def _is_interrupted(self) -> bool:
        current_term = self._history.current_term
        return current_term is not None and current_term.is_ours and current_term.term == self._interrupted_term

    def _restart_timer(self, now: float) -> None:
        """Restart the election timer: a leader was heard, or this replica could not have heard one."""
        self._timer.restart(now)
        if self._state is _State.CHECKING:
            self._state = _State.FOLLOWING

    def _apply_record(self, offset: Offset, record: ControlRecord, now: float) -> Iterator[events.Effect]:
        if not self._history.apply(offset, record, now):
            return
        current_term = self._history.current_term
        assert current_term is not None
        self._restart_timer(now)
        self._hints.note_record(current_term, now)
        if isinstance(record, Claim):
            self._hints.clear()
            if not current_term.is_ours:
                self._timer.replace_claim_delay()
        if self._lease is not None and self._lease.has_ended(self._history):
            yield self._step_down(events.StepDownReason.SUPERSEDED, now)
        if self._resignation is not None and current_term.term > self._resignation.term:
            self._end_resignation(now)

    def _accept_resignation(self, resignation: Resignation, now: float) -> None:
        current_term = self._history.current_term
        # After a lost tail, another claim may have the same offset.
        is_current = current_term is not None and not current_term.is_ours and current_term.claim == resignation.claim
        if is_current and self._history.resign(resignation.term, successor=resignation.successor):
            self._restart_timer(now)

    def _note_hint(self, term: Term, hint: events.Hint, now: float) -> None:
        current_term = self._history.current_term
        if current_term is None or current_term.term != term or current_term.is_ours or current_term.resigned:
            return
        if hint is not events.Hint.ALIVE:
            self._hints.add(hint, term, now)
        elif self._state is _State.CHECKING and self._check_cause is _CheckCause.HINT:
            self._keep_following(now)
        else:
            self._hints.clear()

    def _suspect_leader(self, now: float) -> events.Effect:
        current_term = self._history.current_term
        # The named successor has just read the resignation, and a check would prolong each hand-over.
        if current_term is None or (current_term.resigned and current_term.successor == self._config.name):
            return self._start_claim()
        self._state = _State.CHECKING
        self._check_deadline = now + events.CHECK_TIMEOUT_SECONDS
        cause = self._check_cause = next(each for each in _CHECK_CAUSES if now >= self._check_at(each))
        if cause is _CheckCause.STALL:
            self._hints.use_stall()
            return events.RequestHandOver(current_term.term)
        address = current_term.claim.address
        can_ask = not current_term.resigned and address != self._config.address and cause is _CheckCause.TIMEOUT
        return events.CheckLeader(current_term.term, address if can_ask else "")

    def _end_check(self, term: Term, now: float, *, is_gone: bool) -> Iterator[events.Effect]:
        current_term = self._history.current_term
        if self._state is _State.CHECKING and current_term is not None and current_term.term == term:
            if is_gone:
                yield self._start_claim()
            else:
                self._keep_following(now)

    def _keep_following(self, now: float) -> None:
        """End a check without a claim. An early check does not postpone the check after the whole election timeout."""
        self._state = _State.FOLLOWING
        if self._check_cause is not _CheckCause.STALL:  # a stalled leader may have died meanwhile
            self._hints.clear()
        if self._check_cause is _CheckCause.TIMEOUT:
            self._timer.restart(now)
        if self._is_interrupted():  # a check may fail at once
            self._timer.delay_claim(self._check_deadline - events.CHECK_TIMEOUT_SECONDS + self._config.grace_seconds)

    # ---- Claiming ----

    def _prepare_claim(self, term: Term) -> Iterator[events.Effect]:
        if self._state is _State.FOLLOWING and self._is_eligible and not self._is_stopping and self.view.term == term:
            self._prepared_after = term, self._history.open_producer_ids
            yield events.PrepareClaim(term)

    def _start_claim(self) -> events.Effect:
        self._state = _State.CLAIMING
        self._hints.clear()
        current_term = self._history.current_term
        self._pending_claim = PendingClaim(None if current_term is None else current_term.term)
        open_ids = self._history.open_producer_ids
        is_prepared = current_term is not None and self._prepared_after == (current_term.term, open_ids)
        self._prepared_after = None
        return events.StartClaim(open_ids, is_prepared)

    def _has_rival(self) -> bool:
        """Return whether another replica has begun a term while our claim is in flight.

        The answer to our claim may be lost. Meanwhile the writes of our clients go to the other replica.
        """
        pending_claim, current_term = self._pending_claim, self._history.current_term
        if pending_claim is None or current_term is None or current_term.term == pending_claim.previous_term:
            return False
        return not current_term.is_ours and not current_term.resigned

    def _end_pending_claim(self) -> PendingClaim | None:
        """End the claim in flight, and return it. Return None if there was none."""
        pending_claim, self._pending_claim = self._pending_claim, None
        if pending_claim is not None:
            self._state = _State.FOLLOWING
        return pending_claim

    def _note_sent_claim(self, producer: ProducerIdentity) -> None:
        if self._pending_claim is not None and not self._pending_claim.is_void:
            claim = self.build_claim(producer)
            self._pending_claim.claims.add(claim)
            self._history.note_sent_claim(claim)

    def _accept_claim(self, event: events.ClaimAcknowledged, now: float) -> Iterator[events.Effect]:
        pending_claim = self._end_pending_claim()
        if pending_claim is None:
            return
        self._timer.restart(now)
        claim = self.build_claim(event.producer)
        lease = LeaderLease(term_of(event.offset), claim, claimed_at=event.sent_at, last_append_at=event.sent_at)
        if pending_claim.is_void or lease.has_ended(self._history):
            return
        self._refusal = None
        self._state = _State.CLAIMED
        self._lease = lease
        yield from self._detect_suspension(now)
        if not self._is_eligible or self._is_stopping:
            yield from self._give_up_leadership(
                events.StepDownReason.STOPPING if self._is_stopping else events.StepDownReason.INELIGIBLE
            )

    def _note_failed_claim(self, failure: events.ClaimFailed, now: float) -> None:
        has_rival = self._has_rival()
        pending_claim = self._end_pending_claim()
        if pending_claim is None:
            return
        if pending_claim.is_void:
            self._timer.restart(now)
            return
        # A failed claim does not show that a leader is alive, so the election timer is not restarted.
        if not has_rival:  # a rival's claim ends the delay, whether it is applied before the failure or after it
            self._timer.replace_claim_delay(now + delay_after_failed_claim_seconds(failure.kind, self._config))
        if failure.kind is events.ClaimFailure.REFUSED:
            self._refusal = failure.message
        if failure.kind in (events.ClaimFailure.NOT_WRITTEN, events.ClaimFailure.FENCED):
            for claim in pending_claim.claims:
                self._history.forget_unwritten_claim(claim)

    # ---- Leading ----

    def _continue_term(self, now: float) -> Iterator[events.Effect]:
        lease = self._lease
        assert lease is not None
        is_leader = self._state is _State.LEADING
        if not is_leader and not lease.is_only_producer(self._history):
            yield self._step_down(events.StepDownReason.UNFENCED_PRODUCER, now)
            yield self._start_claim()
            return
        if not is_leader and now >= self._history.earlier_leases_end:
            self._state = _State.LEADING
            lease.last_append_at = -math.inf  # the lease begins with the first batch, so send one at once
            yield events.BecomeLeader(lease.term)
        if now >= lease.next_heartbeat_at(self._config.heartbeat_seconds):
            lease.last_append_at = now
            yield events.SendHeartbeat(lease.term)

    def _step_down(
        self, reason: events.StepDownReason, now: float, *, claim_delay_seconds: float = 0.0
    ) -> events.Effect:
        lease = self._lease
        assert lease is not None
        self._lease = None
        self._state = _State.FOLLOWING
        self._timer.restart(now)
        self._timer.delay_claim(now + claim_delay_seconds)
        return events.StepDown(lease.term, reason)

    def _give_up_leadership(self, reason: events.StepDownReason, successor: str = "") -> Iterator[events.Effect]:
        """Resign because this replica is no longer eligible.

        A claim in flight is resigned after its acknowledgement.
        """
        if self._lease is not None:
            yield from self._resign(reason, successor=successor)
        elif self._state is _State.CHECKING:
            self._state = _State.FOLLOWING

    def _resign(self, reason: events.StepDownReason, *, successor: str) -> Iterator[events.Effect]:
        lease = self._lease
        assert lease is not None
        standbys = (standby for standby in self._history.standbys if standby != self._config.name)
        self._lease = None
        self._state = _State.RESIGNING
        resignation = events.SendResignation(lease.term, lease.claim, successor or next(standbys, ""))
        self._resignation = resignation
        yield events.StepDown(lease.term, reason)
        yield resignation

    def _end_resignation(self, now: float) -> None:
        if self._state is _State.RESIGNING:
            self._state = _State.FOLLOWING
            self._resignation = None
            self._timer.restart(now)

    def _lose_map(self, now: float) -> Iterator[events.Effect]:
        self._history.reset()
        self._prepared_after = self._interrupted_term = None
        self._hints = LeaderHints()
        self._is_eligible = False
        self._refusal = None
        self._timer.replace_claim_delay()
        if self._lease is not None:
            yield self._step_down(events.StepDownReason.MAP_LOST, now)
        if self._pending_claim is not None:
            self._pending_claim.is_void = True
        else:
            self._restart_timer(now)
            self._end_resignation(now)

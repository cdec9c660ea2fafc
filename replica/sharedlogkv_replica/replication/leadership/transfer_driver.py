"""Ends this replica's term on request: for a person, for a move to another zone, or because the replica stops.

    transfer, stop ─> the successor prepares ─> the election resigns ─> the log answers ─> the transfer's future ends

| event | the leader |
|---|---|
| the successor runs an earlier release, or there is none | resigns at once |
| a successor of its own choice is not prepared in time, or no longer eligible | resigns in favor of another standby |
| the same, in a move to another zone | stays |
| a person's choice is no longer eligible | stays, unless it stops |
| a person's choice is not prepared in time | resigns in its favor |
| a person requests another transfer | starts again with the new successor |
| the prepared epoch fences the leader, unlike on Apache Kafka | sends its resignation in a second notice |

This module decides only when the leader resigns, and in whose favor. The election gives up the lease.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.control_records import Resignation, ResignationCause
from sharedlogkv_replica.core.health.distance import Distance
from sharedlogkv_replica.core.leadership import election_events as events
from sharedlogkv_replica.core.placement.choice import Choice
from sharedlogkv_replica.errors import Fenced, NoLeader, NoStandby, ReplicaError
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.leadership.leader import HandoverNotice, PeerReport
from sharedlogkv_replica.replication.leadership.prepared_handover import PreparedHandover


@dataclass(eq=False, repr=False)
class TransferDriver:
    """The transfers and resignations of one replica. `ElectionDriver` is its only caller.

    Attributes:
        committer: appends the resignations.
        handover: waits for the successor.
        name: name of this replica.
        choice: learns that a person has chosen this replica while it leads.
        distance: the round trip to the log.
        dispatch: passes an event to the election, and carries out the effects.
        rank_standbys: returns the eligible peers, the best successor first.
        find_report: returns the last report of one of these peers.
        on_stopped: called once the election knows that this replica stops.
        is_stopping: True after `stop`.
    """

    committer: LeaderCommitter
    handover: PreparedHandover
    name: str
    choice: Choice
    distance: Distance
    dispatch: Callable[[events.ElectionEvent], object]
    rank_standbys: Callable[[], Sequence[str]]
    find_report: Callable[[str], PeerReport]
    on_stopped: Callable[[], None]
    is_stopping: bool = False
    _transfers: list[asyncio.Future[None]] = field(default_factory=list)
    _request: tuple[str, ResignationCause] | None = None  # the arguments of the last `_begin_handover`
    _cause: ResignationCause = ResignationCause.INELIGIBLE  # of the next resignation; it differs only within `_resign`
    _resignation: Resignation | None = None  # in flight

    # --- requests ---

    def transfer(self, successor: str, cause: ResignationCause) -> "asyncio.Future[None]":
        """Transfer the leadership to `successor`; an empty name means the best standby.

        The future ends once this replica has resigned. The future's errors:
            NoLeader: this replica does not lead, or it lost the leadership before it resigned. Or a later
                transfer has replaced this one.
            NoStandby: `successor` is not eligible to lead, or no other replica is.
            LogUnavailable, OutcomeUnknown, LogRefused: the resignation could not be written.
        """
        resigned: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        eligible = self.rank_standbys()
        if self.committer.term is None or self.is_stopping:
            fail(resigned, NoLeader("this replica does not lead, so it can't transfer the leadership"))
        elif self.handover.successor and cause is not ResignationCause.CHOSEN:
            fail(resigned, NoLeader("this replica already hands over"))
        elif successor == self.name:
            self._cancel_transfer()
            self.choice.choose(successor)
            resigned.set_result(None)  # it already leads
        elif not eligible or (successor and successor not in eligible):
            fail(resigned, NoStandby(f"eligible to lead: {', '.join(eligible) or 'no other replica'}"))
        elif self.handover.successor and (successor, cause) == self._request:
            self._transfers.append(resigned)
        else:
            self._cancel_transfer()
            self._transfers.append(resigned)
            self._begin_handover(successor, cause)
        return resigned

    def stop(self) -> None:
        """Transfer the leadership if this replica has it, and never claim it again. A transfer in progress goes on."""
        if not self.is_stopping:
            self.is_stopping = True
            if not self.handover.successor:
                self._begin_handover("", ResignationCause.INELIGIBLE)

    def resign_now(self, successor: str, cause: ResignationCause) -> None:
        """Resign without a wait for `successor`. A transfer in progress fails."""
        self._cancel_transfer()
        self._resign(successor, cause)

    # --- the resignation's record ---

    def send_resignation(self, effect: events.SendResignation) -> None:
        """Append the resignation, with its cause. The election also resigns by itself if it is no longer eligible."""
        self._resignation = Resignation(effect.term, effect.claim, effect.successor, self._cause)
        self.committer.resign(self._resignation)

    def on_resigned(self, error: ReplicaError | None) -> None:
        """See `CommitterCallbacks`."""
        resignation, self._resignation = self._resignation, None
        if isinstance(error, Fenced):
            is_sent = resignation is not None and self.handover.pass_on(resignation)
            error = None if is_sent else NoLeader(f"another replica has claimed the log meanwhile: {error}")
        self.dispatch(events.ResignationAcknowledged() if error is None else events.ResignationFailed())
        self._end_transfers(error)

    # --- the steps of a transfer ---

    def _begin_handover(self, named: str, cause: ResignationCause) -> None:
        """Let the `named` peer, or else the best standby, prepare. Then resign."""
        self._request = named, cause
        successor = named or self._choose_successor()

        def resign(is_prepared: bool) -> None:
            if is_prepared or (cause is ResignationCause.CHOSEN and named in self.rank_standbys()):
                self._resign(successor, cause)
            elif not named:
                self._resign(self._choose_successor(avoid=successor), cause)
            else:
                self._end_transfers(NoStandby(f"{named} could not prepare to lead"))
                if self.is_stopping:
                    self._resign(self._choose_successor(avoid=successor), ResignationCause.INELIGIBLE)

        term = self.committer.term
        if term is not None and successor and (report := self.find_report(successor)).takes_notices:
            notice = HandoverNotice(term, successor, report.donor_address)
            self.handover.begin(notice, resign, extra_seconds=self.distance.extra_seconds)
        else:
            self._resign(successor, cause)

    def _choose_successor(self, *, avoid: str = "") -> str:
        """Return the best standby, `avoid` only if it is the last one; an empty name if there is none."""
        return min(self.rank_standbys(), key=lambda name: name == avoid, default="")

    def _resign(self, successor: str, cause: ResignationCause) -> None:
        self._cause = cause
        if self.is_stopping:
            self.dispatch(events.StopRequested(successor))
            self.on_stopped()
        elif successor:
            self.dispatch(events.TransferRequested(successor))
        self._cause = ResignationCause.INELIGIBLE
        # A transfer waits only for its own resignation. Another resignation may name another successor.
        if self._resignation is None or self._resignation.cause is ResignationCause.INELIGIBLE:
            lost = NoLeader("this replica no longer leads, or does not lead yet; try again")
            self._end_transfers(lost if successor else NoStandby("eligible to lead: no other replica"))

    def _cancel_transfer(self) -> None:
        self.handover.cancel()
        self._end_transfers(NoLeader("a later transfer of the leadership has replaced this one"))

    def _end_transfers(self, error: ReplicaError | None) -> None:
        for resigned in self._transfers:
            if error is not None:
                fail(resigned, error)
            elif not resigned.done():
                resigned.set_result(None)
        self._transfers.clear()

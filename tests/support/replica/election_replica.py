"""A replica of the simulated cluster: a real `Election`, and simple models of its reader and its writer."""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, assert_never

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    LeaderNumbering,
    OffsetNumbering,
    Ownership,
    ProducerFenced,
    ProducerIdentity,
    ProducerOpened,
    Resignation,
    Term,
    UnreachableReport,
    records_of_claim,
    rules_out_batches,
)
from sharedlogkv_replica.core.leadership.election import Election
from sharedlogkv_replica.core.leadership.election_events import (
    BecomeLeader,
    CheckLeader,
    ClaimAcknowledged,
    ClaimFailed,
    ClaimFailure,
    ClaimLost,
    ClaimSent,
    CutOffFromLog,
    Effect,
    ElectionConfig,
    ElectionEvent,
    EligibilityChanged,
    HandoverAnnounced,
    Hint,
    HintReceived,
    LeaderChecked,
    PeerLost,
    PrepareClaim,
    RecordApplied,
    RequestHandOver,
    ResignationAcknowledged,
    ResignationFailed,
    ResignationReceived,
    SendHeartbeat,
    SendResignation,
    StandbysRanked,
    StartClaim,
    StepDown,
    StopRequested,
    Tick,
    TransferRequested,
)
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.replication.leadership import hand_over
from tests.support.replica.election_network import RequestFate
from tests.support.replica.fenced_partition import Appended

if TYPE_CHECKING:
    from tests.support.replica.election_cluster import Cluster

ANSWER_SECONDS = 0.5
"""Time for a leader to answer whether it still leads."""
DEADLINE_SECONDS = 5.0
"""Deadline of each request to the log. Without an answer, the outcome is then unknown."""


class OldConfig(ElectionConfig):
    """Configuration of a replica of an earlier release, which knows neither read leases nor hints.

    For such a replica, the long lease of each claim stands for its read lease. It writes claims without a read lease.
    """

    @property
    def read_lease_ms(self) -> int:
        return self.lease_ms


class SimulatedReplica:
    """A process with an election, a reader and a fenced writer.

    Attributes:
        applied: the offset up to which its map has applied the log.
        alive: False after the replica was killed.
        stopping: True after the replica was told to stop.
        reading_seconds: delay of its reader, in addition to the network's delay.
        hearing_seconds: delay of the log's answers, in addition to the network's delay.
        reachable: True if its peers can reach it.
    """

    def __init__(self, cluster: "Cluster", config: ElectionConfig, *, rate: float, offset: float) -> None:
        self.name = config.name
        self.config = config
        self.election = Election(config)
        self._is_old = isinstance(config, OldConfig)
        self.alive = True
        self.stopping = False
        self.reachable = True
        self.reading_seconds = 0.0
        self.hearing_seconds = 0.0
        self.applied = -1
        self._cluster = cluster
        self.rate = rate
        self.offset = offset
        self._inbox: list[Callable[[], None]] | None = None  # while asleep
        self._log = cluster.partition.compacted() if cluster.compacts else []  # read first
        self._position = len(cluster.partition.records) if cluster.compacts else 0  # number of the next record to read
        self._is_eligible = True
        self._tick_due: float | None = None
        self._producer: ProducerIdentity | None = None  # None if it can no longer append
        self._term: Term | None = None  # term of our newest claim, in which batches may be sent
        self._leading: Term | None = None  # term in which writes are accepted
        self._prepared: ProducerIdentity | None = None  # never expires: safety must not depend on that
        self._batch = 0
        self._open_batches: dict[tuple[Term, int], int] = {}  # batches in doubt, with their producer ids
        self._work: deque[Callable[[], None]] = deque()
        self._busy = False

    # ---- Life ----

    @property
    def now(self) -> float:
        """Current time of this replica's clock, in seconds."""
        return self.clock_at(self._cluster.now)

    def clock_at(self, cluster_time: float) -> float:
        """Return the time of this replica's clock at a time of the cluster's clock."""
        return self.offset + self.rate * cluster_time

    @property
    def asleep(self) -> bool:
        return self._inbox is not None

    def holds_long_lease(self) -> bool:
        return self.alive and self.election.long_lease_holds(self.now)

    def start(self) -> None:
        """Read the whole log, and become eligible."""

        def read() -> None:
            self.reader(len(self._cluster.partition.records))()
            self.step(EligibilityChanged(self._is_eligible))

        self._later(self._cluster.network.delay(), read)

    def kill(self) -> None:
        self.alive = False
        self._inbox = None

    def sleep(self) -> None:
        if self._inbox is None:
            self._inbox = []

    def wake(self) -> None:
        """Wake up, and process all events that have arrived meanwhile, in random order. Records stay in log order."""
        inbox, self._inbox = self._inbox or [], None
        self._cluster.random.shuffle(inbox)
        for action in inbox:
            self._act(action)

    def stop(self) -> None:
        self.stopping = True
        self._act(lambda: self.step(StopRequested()))

    def set_eligible(self, fit: bool) -> None:
        self._is_eligible = fit
        self._act(lambda: self.step(EligibilityChanged(self._is_eligible)))

    def transfer(self, successor: str) -> None:
        self._act(lambda: self.step(TransferRequested(successor)))

    def prepare(self) -> None:
        """Announce a handover from the leader that this replica follows, whether it will come or not."""
        term = self.election.view.term
        if term is not None and not self._is_old:
            self._act(lambda: self.step(HandoverAnnounced(term)))

    def hint(self, hint: Hint) -> None:
        """Give a hint about the leader that this replica follows, whether it is true or not."""
        term = self.election.view.term
        if term is not None and not self._is_old:
            self._act(lambda: self.step(HintReceived(term, hint)))

    def lose_peer(self) -> None:
        if not self._is_old:
            self._act(lambda: self.step(PeerLost()))

    def _act(self, action: Callable[[], None]) -> None:
        if not self.alive:
            return
        if self._inbox is None:
            action()
        else:
            self._inbox.append(action)

    def _later(self, seconds: float, action: Callable[[], None]) -> None:
        """Call `action` after `seconds` of the cluster's clock. A sleeping replica calls it when it wakes up."""
        self._cluster.after(seconds, lambda: self._act(action))

    # ---- The election ----

    def step(self, *events: ElectionEvent) -> None:
        """Pass the events to the election, and carry out the effects."""
        for event in events:
            for effect in self.election.step(event, self.now):
                self._carry_out(effect)
        due = self.election.next_tick_at(self.now)
        if due is not None and due != self._tick_due:
            self._tick_due = due
            # Timers fire a little late. The addend prevents that rounding makes them fire early.
            self._later((due - self.now) / self.rate + 1e-6, lambda: self._tick(due))

    def _tick(self, due: float) -> None:
        if self._tick_due == due:
            self._tick_due = None
            self.step(Tick())

    def _carry_out(self, effect: Effect) -> None:
        cluster = self._cluster
        match effect:
            case CheckLeader(term=term, address=address):
                if address:
                    cluster.note(self.name, f"asks {address} whether it leads in term {term}")
                self._ask(term, address)
            case RequestHandOver(term=term):
                cluster.note(self.name, f"asks the leader of term {term} to hand over")
                self._request_hand_over(term)
            case PrepareClaim():
                cluster.note(self.name, "prepares a claim")
                self._do(lambda: self._raise_epoch(self._keep_epoch))
            case StartClaim(open_producer_ids=open_producer_ids, is_prepared=is_prepared):
                cluster.note(self.name, "claims")
                self._do(lambda: self._claim(open_producer_ids, is_prepared=is_prepared))
            case BecomeLeader(term=term):
                cluster.note(self.name, f"leads in term {term}")
                cluster.leads.append((self.name, term))
                self._leading = term
                standbys = [n for n, r in cluster.replicas.items() if r.alive and not r.asleep and n != self.name]
                self.step(StandbysRanked(standbys))
            case StepDown(term=term, reason=reason):
                cluster.note(self.name, f"steps down in term {term}: {reason.value}")
                self._term = self._leading = None
            case SendHeartbeat(term=term):
                if not self._busy:
                    self._do(lambda: self._send_batch(term, records=0))
            case SendResignation(term=term, claim=claim, successor=successor):
                cluster.note(self.name, f"resigns term {term} in favour of {successor or 'nobody'}")
                self._do(lambda: self._resign(Resignation(term, claim, successor)))
            case _:
                assert_never(effect)

    def _ask(self, term: Term, address: str) -> None:
        """Check the leader. Unlike a real replica, do not wait for the reader: safety must not depend on that."""
        cluster = self._cluster
        asked = cluster.replicas.get(address)
        if asked is None or not asked.alive:
            self._later(cluster.network.delay(), lambda: self.step(LeaderChecked(term, is_gone=True)))
            return
        # If no answer comes before this event, the leader counts as gone.
        self._later(ANSWER_SECONDS, lambda: self.step(LeaderChecked(term, is_gone=True)))
        if cluster.network.loses() or not (self.reachable and asked.reachable):
            return

        def answer() -> None:
            leads = asked.election.holds_term(term, asked.now)
            self._later(cluster.network.delay(), lambda: self.step(LeaderChecked(term, is_gone=not leads)))

        asked._later(cluster.network.delay(), answer)

    def _request_hand_over(self, term: Term) -> None:
        """Ask the leader to hand over. Neither asks the log for its end: safety must not depend on that."""
        network, asked = self._cluster.network, self._cluster.replicas.get(self.election.view.name)
        if asked is None or asked._is_old or network.loses() or not (self.reachable and asked.reachable):
            return

        def decide(batch: int | None) -> None:
            is_cut_off = batch == asked._batch and asked._busy and asked._leading == term
            if is_cut_off:
                asked.step(CutOffFromLog())
            if not network.loses():
                self._later(network.delay(), lambda: self.step(LeaderChecked(term, is_gone=is_cut_off)))

        def wait() -> None:
            batch = asked._batch if asked._busy else None
            asked._later(hand_over.LEADER_SECONDS, lambda: decide(batch))

        asked._later(network.delay(), wait)

    # ---- The reader ----

    def reader(self, end: int) -> Callable[[], None]:
        """Return a function that reads the log up to the record with the number `end`."""
        return lambda: self._act(lambda: self._read(end))

    def _read(self, end: int) -> None:
        kept, self._log = self._log, []
        for appended in kept:
            self._apply_appended(appended)
        while self._position < end:
            self._position += 1
            self._apply_appended(self._cluster.partition.records[self._position - 1])

    def _apply_appended(self, appended: Appended) -> None:
        offset, record = appended.offset, appended.record
        self._apply(offset, record)
        if isinstance(record, BatchHeader):
            self._open_batches.pop((record.term, record.batch), None)
        for (term, batch), producer_id in list(self._open_batches.items()):
            if rules_out_batches(record, offset, term=term, producer_id=producer_id):
                self._cluster.given_up.add((term, batch))
                del self._open_batches[term, batch]
        if self._is_old and isinstance(record, Claim):
            record = replace(record, read_lease_ms=record.lease_ms)
        self.step(RecordApplied(offset, record))

    def _apply(self, offset: Offset, record: ControlRecord) -> None:
        headed = record.records if isinstance(record, BatchHeader) else 0
        self.applied = max(self.applied, offset + headed)

    # ---- The writer: one request at a time ----

    def write(self) -> None:
        """Send a batch with one write, if this replica accepts writes and is idle."""
        term = self._leading
        if term is not None and not self.asleep and self.alive and not self._busy:
            self.step(Tick())
            if self.election.may_append(self.now):
                self._do(lambda: self._send_batch(term, records=1))

    def _do(self, work: Callable[[], None]) -> None:
        self._work.append(work)
        self._go_on()

    def _go_on(self) -> None:
        if not self._busy and self._work:
            self._busy = True
            self._work.popleft()()

    def _done(self, *events: ElectionEvent) -> None:
        self._busy = False
        self.step(*events)
        self._go_on()

    def _send(
        self,
        producer: ProducerIdentity,
        records: Sequence[ControlRecord],
        done: "Callable[[Offset | ClaimFailure], None]",
    ) -> None:
        """Append `records`. `done` gets the offset of the last one, or the reason of the failure."""
        cluster, network = self._cluster, self._cluster.network
        fate = network.fate()
        waiting = True

        def answer(outcome: Offset | ClaimFailure) -> None:
            nonlocal waiting
            if waiting:
                waiting = False
                done(outcome)

        def arrive() -> None:
            offset = cluster.partition.append(producer, records)
            if offset is not None:
                if not isinstance(records[-1], BatchHeader):
                    cluster.note("log", describe(offset, records[-1]))
                cluster.announce()
            if fate is RequestFate.ANSWERED:
                outcome = ClaimFailure.FENCED if offset is None else offset
                self._later(network.delay() + self.hearing_seconds, lambda: answer(outcome))

        match fate:
            case RequestFate.REFUSED:
                self._later(network.delay(), lambda: answer(ClaimFailure.NOT_WRITTEN))
            case RequestFate.ANSWERED | RequestFate.ANSWER_LOST:
                cluster.after(network.delay(), arrive)
            case RequestFate.LATE:
                cluster.after(DEADLINE_SECONDS + network.late_seconds * cluster.random.random(), arrive)
            case RequestFate.LOST:
                pass
            case _:
                assert_never(fate)
        self._later(DEADLINE_SECONDS, lambda: answer(ClaimFailure.UNKNOWN))

    def _raise_epoch(self, done: Callable[[ProducerIdentity], None]) -> None:
        network = self._cluster.network

        def initialise() -> None:
            producer = self._cluster.partition.next_producer()
            self._later(network.delay(), lambda: done(producer))

        self._cluster.after(network.delay(), initialise)

    def _keep_epoch(self, producer: ProducerIdentity) -> None:
        self._prepared = producer
        self._done()

    def _claim(self, open_producer_ids: frozenset[int], *, is_prepared: bool) -> None:
        sent_at, prepared = self.now, self._prepared
        self._producer = self._prepared = None

        def send(producer: ProducerIdentity) -> None:
            for other in open_producer_ids - {producer.producer_id}:
                self._cluster.note(self.name, f"shuts out producer id {other}")
                self._cluster.partition.fence(other)
            if not self._is_old and self.election.should_withdraw_claim(producer):
                self._cluster.note(self.name, "withdraws its claim")
                self._done(ClaimFailed(ClaimFailure.FENCED))
                return
            self.step(ClaimSent(producer))
            claim = self.election.build_claim(producer)
            if self._is_old:
                claim = replace(claim, read_lease_ms=None)
            batch = records_of_claim(claim, open_producer_ids=open_producer_ids)
            self._send(producer, batch, lambda outcome: finish(producer, outcome))

        def finish(producer: ProducerIdentity, outcome: Offset | ClaimFailure) -> None:
            if isinstance(outcome, ClaimFailure):
                self._cluster.note(self.name, f"learns of its claim: {outcome.value}")
                self._done(ClaimFailed(outcome))
            else:
                self._producer, self._term, self._batch = producer, Term(outcome), 0
                self._done(ClaimAcknowledged(outcome, producer, sent_at))

        if is_prepared and prepared is not None:
            send(prepared)
        else:
            self._raise_epoch(send)

    def _send_batch(self, term: Term, *, records: int) -> None:
        sent_at, producer = self.now, self._producer
        self._batch += 1
        batch_header = BatchHeader(
            term, self._batch, records, Revision(1), standbys=self._standbys() if not records else ()
        )

        def finish(outcome: Offset | ClaimFailure) -> None:
            match outcome:
                case ClaimFailure.NOT_WRITTEN:
                    self._done()
                case ClaimFailure():
                    self._producer = None
                    self._done(ClaimLost(fenced=outcome is ClaimFailure.FENCED))
                case offset:
                    self._apply(offset, batch_header)
                    if records:
                        self._cluster.acknowledge(offset + records)
                    self.election.renew_lease(sent_at)
                    self._done()

        if producer is None or self._term != term:
            self._done()
        else:
            self._open_batches[term, batch_header.batch] = producer.producer_id
            self._send(producer, [batch_header], finish)

    def _resign(self, resignation: Resignation) -> None:
        def finish(outcome: Offset | ClaimFailure) -> None:
            if outcome is ClaimFailure.FENCED and not self._is_old:
                for peer in self._cluster.replicas.values():
                    peer._receive(resignation)
            failed = isinstance(outcome, ClaimFailure)
            if failed and outcome is not ClaimFailure.NOT_WRITTEN:
                self._producer = None
            self._done(ResignationFailed() if failed else ResignationAcknowledged())

        if self._producer is None:
            self._done(ResignationFailed())
        else:
            self._send(self._producer, [resignation], finish)

    def _receive(self, resignation: Resignation) -> None:
        if not self._is_old:
            self._later(self._cluster.network.delay(), lambda: self.step(ResignationReceived(resignation)))

    def _standbys(self) -> tuple[str, ...]:
        return tuple(name for name in self._cluster.replicas if name != self.name)


def describe(offset: int, record: ControlRecord) -> str:
    """Return a line of text about a record."""
    match record:
        case BatchHeader(term=term):
            return f"{offset}: batch of term {term}"
        case Resignation(term=term, successor=successor):
            return f"{offset}: term {term} is resigned, {successor or 'nobody'} should lead"
        case Claim(producer=producer, replica=replica):
            return f"{offset}: claim of {replica} with epoch {producer.epoch}"
        case ProducerOpened(producer_id=producer_id) | ProducerFenced(producer_id=producer_id):
            return f"{offset}: {type(record).__name__.lower()} producer id {producer_id}"
        case LeaderNumbering() | OffsetNumbering():
            return f"{offset}: offsets number the changes"
        case Ownership(owner=owner):
            return f"{offset}: the log belongs to {owner}"
        case UnreachableReport(replica=replica):
            return f"{offset}: {replica} can't reach the leader"

"""Interface of the election: its configuration, the events that it receives, and the effects that it returns.

Times are in seconds of the monotonic clock of this process. `sent_at` is always a time *before* the claim or batch was
sent, because a lease counts from there.

Duties of the caller:

1. Pass each event to `Election.step` in the order in which the events happened, with the current time. The time never
   decreases. Pass a `RecordApplied` for every control record that the map applies, from the beginning of the log on,
   and a `Tick` at `Election.next_tick_at`. A leader may omit its own batch headers.
2. Carry out the effects in their order. Claims, resignations and batches are appended one at a time: each begins when
   the previous one has ended. Answer each `StartClaim` with exactly one `ClaimAcknowledged` or `ClaimFailed`, and each
   `SendResignation` with exactly one `ResignationAcknowledged` or `ResignationFailed`. Both need a deadline, so that an
   answer always comes.
3. Call `Election.may_append` before each batch is sent, and pass a `Tick` if it returns False. Call
   `Election.renew_lease` when the batch is acknowledged. Call `Election.read_lease_holds` in the same turn of the event
   loop in which a read index or a failed condition is determined.
4. Pass `EligibilityChanged(True)` only while the map is caught up, as far as this replica knows.
5. Answer only the newest `CheckLeader` or `RequestHandOver`.
6. Call `Election.should_withdraw_claim` before each `ClaimSent`. If it returns True, fail the claim as `FENCED`.
"""

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias

from sharedlogkv_replica.core.control_records import Claim, ControlRecord, ProducerIdentity, Resignation, Term
from sharedlogkv_replica.core.records import Offset

CHECK_TIMEOUT_SECONDS: Final = 3.0
"""Time for the result of `CheckLeader`. Without one, this replica regards the leader as alive. A check takes two or
three round trips to the log on open connections, so this is enough for a round trip of a second."""

MIN_READ_LEASE_MS: Final = 300
"""A claim takes nearly as long, so a shorter read lease would cost heartbeats without shortening a failover."""


@dataclass(frozen=True, slots=True)
class ElectionConfig:
    """Configuration of one replica for the election.

    Attributes:
        name: name of this replica.
        address: `host:port` at which peers reach this replica; empty if they can't.
        jitter: random number in [0, 1), drawn once. It keeps replicas that are no standbys from claiming together.
        lease_seconds: length of the leader's long lease. The read lease and the timeouts follow from it.
        rank_seconds: additional time that each standby waits, compared to the standby before it.
        drift: largest relative difference between the rates of two clocks.
    """

    name: str
    address: str
    jitter: float
    lease_seconds: float = 3.0
    rank_seconds: float = 0.2
    drift: float = 0.05

    @property
    def lease_ms(self) -> int:
        """Length of the lease as written in claims, rounded down.

        Everything that relies on the lease uses this value.
        """
        return int(self.lease_seconds * 1000)

    @property
    def read_lease_ms(self) -> int:
        """Length of the read lease as written in claims: a tenth of the long lease, and at least the minimum."""
        return min(self.lease_ms, max(MIN_READ_LEASE_MS, self.lease_ms // 10))

    @property
    def own_lease_expiry_seconds(self) -> float:
        """Time after which peers regard the long lease of this replica as ended."""
        return self.lease_expiry_seconds(self.lease_ms)

    def lease_expiry_seconds(self, lease_ms: int) -> float:
        """Return how long another replica waits until a lease has surely ended, whatever the drift of its clock."""
        return lease_ms / 1000 * (1 + self.drift)

    @property
    def heartbeat_seconds(self) -> float:
        """Longest time between two batches of a leader. Two heartbeats may be lost or late before the lease ends."""
        return self.lease_seconds / 3

    @property
    def grace_seconds(self) -> float:
        """Time by which a named successor may claim earlier than the other replicas."""
        return self.lease_seconds / 6


class ClaimFailure(enum.Enum):
    """Reason why a claim was not acknowledged."""

    NOT_WRITTEN = "nothing was written, nor will be"
    UNKNOWN = "it was sent and may yet appear in the log"
    FENCED = "another replica claimed at the same time, and has won"
    REFUSED = "we may not claim here, or this log does not fence"


class Hint(enum.Enum):
    """Observation on the connection to the leader (`core/leadership/leader_hints.py`)."""

    REFUSED = "an open connection has ended, and the next one was refused"
    SILENT = "the leader was connected, and no longer answers pings"
    STALLED = "the leader answers that its append has had no result for a read lease"
    ALIVE = "the leader answers again"


class StepDownReason(enum.Enum):
    """Reason why a term ended. The values appear in the logs."""

    SUPERSEDED = "superseded"
    CLAIM_LOST = "claim_lost"
    NOT_ACKNOWLEDGED = "not_acknowledged"
    CUT_OFF = "cut_off"
    UNFENCED_PRODUCER = "unfenced_producer"
    INELIGIBLE = "ineligible"
    TRANSFERRED = "transferred"
    STOPPING = "stopping"
    MAP_LOST = "map_lost"


# ---- Events ----


@dataclass(frozen=True, slots=True)
class RecordApplied:
    """The map has applied this control record. Records arrive in log order."""

    offset: Offset
    record: ControlRecord


@dataclass(frozen=True, slots=True)
class EligibilityChanged:
    """This replica became eligible to lead (ready, caught up, able to write, not stopping), or no longer is."""

    eligible: bool


@dataclass(frozen=True, slots=True)
class Tick:
    """Time has passed. A tick is due at `Election.next_tick_at`."""


@dataclass(frozen=True, slots=True)
class HintReceived:
    """The connection to the leader of `term` has given a hint. It may be false."""

    term: Term
    hint: Hint


@dataclass(frozen=True, slots=True)
class PeerLost:
    """A peer's connection to this replica has ended. The peer may take this for the end of this process."""


@dataclass(frozen=True, slots=True)
class LeaderChecked:
    """Result of `CheckLeader` or `RequestHandOver`.

    `is_gone` is False if the replica leads `term`, and also if the map did not reach the log's end in time. If the log
    does not answer, the leader can't write either, and a claim would end its term although it may be alive. If our
    reader is behind, the unread records may be those of a newer leader.
    """

    term: Term
    is_gone: bool


@dataclass(frozen=True, slots=True)
class ClaimSent:
    """A claim with this producer identity is about to be sent.

    `FencedWriter.claim` may build a claim more than once. This event precedes each of them.
    """

    producer: ProducerIdentity


@dataclass(frozen=True, slots=True)
class ClaimAcknowledged:
    """Our claim is in the log, and the log has proved that it fences. `sent_at` is a time before its append."""

    offset: Offset
    producer: ProducerIdentity
    sent_at: float


@dataclass(frozen=True, slots=True)
class ClaimFailed:
    """Our claim was not acknowledged. `message` tells people the cause and the remedy."""

    kind: ClaimFailure
    message: str = ""


@dataclass(frozen=True, slots=True)
class ClaimLost:
    """Our claim can no longer be used.

    `fenced` is True if another claim is in the log, and False if the outcome of a batch is unknown.
    """

    fenced: bool = True


@dataclass(frozen=True, slots=True)
class CutOffFromLog:
    """The log answers a standby, but not this leader. The standby claims when this leader has stepped down."""


@dataclass(frozen=True, slots=True)
class TransferRequested:
    """A person or `Reachability` asks for `successor` to become the leader. Empty means the best standby."""

    successor: str


@dataclass(frozen=True, slots=True)
class HandoverAnnounced:
    """The leader of `term` is about to name this replica as its successor. It may never do so."""

    term: Term


@dataclass(frozen=True, slots=True)
class ResignationReceived:
    """A leader has sent its resignation directly, because the log has refused it. It has given up its lease."""

    resignation: Resignation


@dataclass(frozen=True, slots=True)
class StopRequested:
    """This replica is about to stop (SIGTERM). It never claims again. An empty name means the best standby."""

    successor: str = ""


@dataclass(frozen=True, slots=True)
class ResignationAcknowledged:
    """Our resignation is in the log, or was sent to the followers because the log has refused it."""


@dataclass(frozen=True, slots=True)
class ResignationFailed:
    """Our resignation is not in the log, or its outcome is unknown."""


@dataclass(frozen=True, slots=True)
class StandbysRanked:
    """The leader has ranked the replicas that are eligible to lead next, the best one first."""

    standbys: Sequence[str]


@dataclass(frozen=True, slots=True)
class MapLost:
    """The log was replaced or lost records. The map starts empty, and this replica is not eligible for now."""


ElectionEvent: TypeAlias = (
    RecordApplied
    | EligibilityChanged
    | Tick
    | HintReceived
    | PeerLost
    | LeaderChecked
    | ClaimSent
    | ClaimAcknowledged
    | ClaimFailed
    | ClaimLost
    | CutOffFromLog
    | TransferRequested
    | HandoverAnnounced
    | ResignationReceived
    | StopRequested
    | ResignationAcknowledged
    | ResignationFailed
    | StandbysRanked
    | MapLost
)


# ---- Effects ----


@dataclass(frozen=True, slots=True)
class CheckLeader:
    """Find out whether the leader of `term` is gone, although no record of it arrives.

    Ask the replica at `address` whether it leads `term`. If it does not, apply the log up to its end. `address` is
    empty if there is nobody to ask: the leader has resigned, has no address, or has our address. It is also empty after
    a hint, which shows that the leader does not answer.
    """

    term: Term
    address: str


@dataclass(frozen=True, slots=True)
class RequestHandOver:
    """Apply the log up to its end, and then ask the stalled leader of `term` to step down. If it does, it is gone."""

    term: Term


@dataclass(frozen=True, slots=True)
class PrepareClaim:
    """Raise the epoch for the claim that will follow `term`, and append nothing. No event reports the outcome."""

    term: Term


@dataclass(frozen=True, slots=True)
class StartClaim:
    """Append the records of `records_of_claim`.

    An append in flight ends first. Report the outcome as exactly one event.

    Attributes:
        open_producer_ids: argument for `records_of_claim` and for `FencedWriter.claim`.
        is_prepared: True if the claim may use the epoch of the last `PrepareClaim`.
    """

    open_producer_ids: frozenset[int]
    is_prepared: bool = False


@dataclass(frozen=True, slots=True)
class BecomeLeader:
    """Accept writes from now on: our claim is applied, and every earlier lease has ended."""

    term: Term


@dataclass(frozen=True, slots=True)
class StepDown:
    """Accept no more writes and send no more heartbeats in `term`. This replica may not have become the leader yet."""

    term: Term
    reason: StepDownReason


@dataclass(frozen=True, slots=True)
class SendHeartbeat:
    """Append an empty batch, unless another batch is in flight or about to be sent.

    This may come before `BecomeLeader`.
    """

    term: Term


@dataclass(frozen=True, slots=True)
class SendResignation:
    """Append a `Resignation` with these fields, after a batch in flight. Report the outcome as exactly one event."""

    term: Term
    claim: Claim
    successor: str


Effect: TypeAlias = (
    CheckLeader
    | RequestHandOver
    | PrepareClaim
    | StartClaim
    | BecomeLeader
    | StepDown
    | SendHeartbeat
    | SendResignation
)

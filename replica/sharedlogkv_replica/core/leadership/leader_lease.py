"""A claim of this replica: in flight (`PendingClaim`), and in the log with its lease (`LeaderLease`).

Every acknowledged batch renews two leases. While the short *read lease* holds, a leader answers linearizable reads
without asking another replica or the log. A successor waits only for this lease. While the *long lease* holds, the
leader tells its peers and the operator that it leads. So it keeps its term through a short outage of the log.

The long lease is `leaseSeconds`. The read lease is a tenth of it, and at least 0.3 s. Both stand in the claim. An idle
leader sends a heartbeat each third of the long lease. `leaseHolds` in `/status` follows the long lease, because the
operator takes `false` for "no leader". ADR 19 gives the reasons for two leases.

| without a further acknowledgement, until | the leader |
|---|---|
| `read_lease_end` | answers reads |
| `long_lease_end` | answers a read after another batch |
| `append_deadline`, one more long lease later | appends, but answers no reads; then it steps down |

The upload of a large batch postpones only `peers_wait_until` and `append_deadline`. It renews neither lease.

The read lease of an idle leader ends between two heartbeats. The next read renews it
(`replication/leadership/local_leader.py`).

The lease counts from the time *before* the batch was sent. Other replicas count it from the time at which they receive
the batch (`core/leadership/leader_history.py`). So the lease ends here before it ends for them.

The lease begins with the first batch after the claim. If a newer claim follows before this batch, there was no lease,
and other replicas need not wait for its end.

Source: Burrows, "The Chubby lock service" (2006), section 2.8.
"""

import math
from dataclasses import dataclass, field
from typing import Final

from sharedlogkv_replica.core.control_records import Claim, Term
from sharedlogkv_replica.core.leadership.election_events import ClaimFailure, ElectionConfig
from sharedlogkv_replica.core.leadership.leader_history import LeaderHistory

REFUSED_CLAIM_DELAY_SECONDS: Final = 10.0
"""Delay after the log has refused a claim, because a permission is missing or the log does not fence. A person must
correct this, so frequent attempts would be useless."""

QUICK_HEARTBEATS_PER_READ_LEASE: Final = 6
QUICK_HEARTBEAT_READ_LEASES: Final = 2
"""Rate and duration of the heartbeats after the loss of a peer. The peer claims after a silence of half a read lease,
and forgets its hint with the first record after a whole one (`core/leadership/leader_hints.py`)."""


@dataclass(slots=True)
class PendingClaim:
    """A claim in flight.

    Attributes:
        previous_term: the current term at the time when the claim was started; None if there was none.
        claims: all claims that were built for it. Each of them may be in the log.
        is_void: True if the log of the claim was lost meanwhile.
    """

    previous_term: Term | None
    claims: set[Claim] = field(default_factory=set)
    is_void: bool = False


def delay_after_failed_claim_seconds(failure: ClaimFailure, config: ElectionConfig) -> float:
    """Return the minimum time between a failed claim and the next one."""
    spread = config.jitter * config.rank_seconds
    match failure:
        case ClaimFailure.NOT_WRITTEN:
            return config.heartbeat_seconds + spread
        case ClaimFailure.UNKNOWN:
            return config.grace_seconds + spread
        case ClaimFailure.FENCED:
            return config.own_lease_expiry_seconds
        case ClaimFailure.REFUSED:
            return REFUSED_CLAIM_DELAY_SECONDS


@dataclass(slots=True)
class LeaderLease:
    """A claim of this replica in the log, with its lease. Times are in seconds of the monotonic clock.

    Attributes:
        term: offset of the claim.
        claim: the claim.
        claimed_at: time before the claim was sent.
        last_append_at: time before the last known batch was sent, or time of the last request for a heartbeat.
        renewed_at: time before the last acknowledged batch was sent.
        peer_lost_at: time at which the connection of a peer last ended.
        upload_until: time until which the last large batch may be on its way.
    """

    term: Term
    claim: Claim
    claimed_at: float
    last_append_at: float
    renewed_at: float = -math.inf
    peer_lost_at: float = -math.inf
    upload_until: float = -math.inf

    @property
    def read_lease_end(self) -> float:
        """Time until which no other replica can lead. Each acknowledged batch moves it."""
        return self.renewed_at + self.claim.effective_read_lease_ms / 1000

    @property
    def long_lease_end(self) -> float:
        """Time until which the leader counts as working. Each acknowledged batch moves it."""
        return self.renewed_at + self.claim.lease_ms / 1000

    @property
    def peers_wait_until(self) -> float:
        """Time until which this replica tells its peers that it leads the term.

        Unlike the long lease, it also counts from the claim. So peers do not claim while this replica waits to lead.
        Nor do they claim during an upload, which no heartbeat can overtake.
        """
        return max(max(self.claimed_at, self.renewed_at) + self.claim.lease_ms / 1000, self.upload_until)

    @property
    def append_deadline(self) -> float:
        """Time until which this replica appends under the claim.

        Without an acknowledgement for two long leases, this process was suspended or could not reach the log. Another
        replica may have claimed the leadership long ago.
        """
        return self.peers_wait_until + self.claim.lease_ms / 1000

    def is_current(self, history: LeaderHistory) -> bool:
        """Return whether the map has applied this claim, and no later one."""
        return (
            history.current_term is not None and history.current_term.term == self.term and history.current_term.is_ours
        )

    def has_ended(self, history: LeaderHistory) -> bool:
        """Return whether the log has ended this term, by a later claim or by our own resignation.

        The log may also have acknowledged our claim without writing it, at the offset of another replica's claim. This
        happens if its coordinator has lost data and assigns an epoch twice, because a log recognizes duplicates by
        producer id, epoch and sequence.
        """
        current_term = history.current_term
        return current_term is not None and (
            current_term.term > self.term
            or (current_term.term == self.term and (current_term.resigned or not current_term.is_ours))
        )

    def is_only_producer(self, history: LeaderHistory) -> bool:
        """Return whether all producer ids except our own are fenced.

        Valid only after the map has applied our claim.
        """
        return history.open_producer_ids <= {self.claim.producer.producer_id}

    def next_heartbeat_at(self, heartbeat_seconds: float) -> float:
        """Return when the next heartbeat is due: after the usual interval, or sooner if a peer was just lost."""
        read_lease_seconds = self.claim.effective_read_lease_ms / 1000
        if self.last_append_at < self.peer_lost_at + QUICK_HEARTBEAT_READ_LEASES * read_lease_seconds:
            return self.last_append_at + read_lease_seconds / QUICK_HEARTBEATS_PER_READ_LEASE
        return self.last_append_at + heartbeat_seconds

    def next_step_at(self, history: LeaderHistory, *, is_leader: bool, heartbeat_seconds: float) -> float:
        """Return when the election must act next: append a heartbeat, start to lead, claim again, or step down."""
        if not self.is_current(history):
            return self.append_deadline
        heartbeat_at = min(self.append_deadline, self.next_heartbeat_at(heartbeat_seconds))
        if is_leader:
            return heartbeat_at
        # If another producer id is still open, this replica must claim again at once.
        return min(heartbeat_at, history.earlier_leases_end) if self.is_only_producer(history) else -math.inf

    def renew(self, sent_at: float) -> None:
        """Renew the lease: a batch that was sent after `sent_at` is acknowledged."""
        self.renewed_at = max(self.renewed_at, sent_at)
        self.last_append_at = max(self.last_append_at, sent_at)

"""Leaders as recorded in the log: the newest claim, the standbys, and the end of earlier leases.

`LeaderHistory` only keeps track, and `core/leadership/election.py` decides. It receives every control record in log
order.

The length of a lease is the read lease in its leader's claim, never the read lease of this replica. If the claim has
none, its long lease counts. If compaction has removed the claim, this replica's long lease counts.

A lease is counted from the time at which this replica receives a batch. The leader counts it from the time before it
sent the batch. So a lease never ends here before it ends for the leader, if the rates of their clocks differ by at most
`drift`.

Source: Ongaro, "Consensus: Bridging Theory and Practice" (2014), section 6.4.1; Burrows, "The Chubby lock service"
(2006), section 2.9: a new master waits until the leases of the old one have ended.
"""

import math
from dataclasses import dataclass, replace

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    ProducerFenced,
    ProducerIdentity,
    ProducerOpened,
    Resignation,
    Term,
    term_of,
)
from sharedlogkv_replica.core.leadership.election_events import ElectionConfig
from sharedlogkv_replica.core.records import Offset


@dataclass(frozen=True, slots=True)
class CurrentTerm:
    """The newest term in the log.

    Attributes:
        term: offset of the claim.
        claim: the claim.
        is_ours: True if this process made the claim.
        lease_end: time until which the leader may answer reads, at the latest. The lease begins with the first batch
            after the claim. The value has no meaning if the claim is ours.
        resigned: True if the leader has resigned.
        successor: the successor that the resignation names; may be empty.
    """

    term: Term
    claim: Claim
    is_ours: bool
    lease_end: float
    resigned: bool = False
    successor: str = ""


class LeaderHistory:
    """State of the leadership, as far as the log was applied. Times are in seconds of the monotonic clock.

    Attributes:
        current_term: the newest term; None before the first claim.
        open_producer_ids: producer ids that are not fenced, according to the log. The id of the current term is among
            them.
        standbys: names of the replicas that are eligible to lead next, the best one first, as last reported by a
            leader.
        earlier_leases_end: time until which the leader of an earlier term may still hold a lease. Terms of this process
            and resigned terms do not count. Once the current leader has written a record, only leases of lost logs
            count, because the leader has waited for the end of all others.
    """

    def __init__(self, config: ElectionConfig) -> None:
        self._config = config
        self.current_term: CurrentTerm | None = None
        self.open_producer_ids: frozenset[int] = frozenset()
        self.standbys: tuple[str, ...] = ()
        self.earlier_leases_end = -math.inf
        self._lost_leases_end = -math.inf  # the same for lost logs, whose terms the current leader does not know
        self._own_claims: frozenset[Claim] = frozenset()
        self._open_claims: dict[int, tuple[Term, Claim]] = {}  # producer id: its newest claim
        # Newest term of which this replica knows a batch but not the claim, and the end of its lease.
        self._unclaimed_lease: tuple[Term, float] | None = None

    def note_sent_claim(self, claim: Claim) -> None:
        """Remember `claim` as a claim of this process that may be in the log."""
        self._own_claims |= {claim}
        if self.current_term is not None and self.current_term.claim == claim:
            self.current_term = replace(self.current_term, is_ours=True)

    def forget_unwritten_claim(self, claim: Claim) -> None:
        """Forget a claim of this process that is not in the log and never will be.

        The log may give the same producer identity to another replica.
        """
        self._own_claims -= {claim}

    def rank_delay_seconds(self) -> float:
        """Return how much longer this replica waits than the first standby.

        Its rank is its place among the standbys, from 0 on. All other replicas come after the last standby, in the
        order of their jitter. A standby has no jitter, which could bring it too close to the next one.
        """
        config = self._config
        rank = self.standbys.index(config.name) if config.name in self.standbys else len(self.standbys) + config.jitter
        return rank * config.rank_seconds

    def election_timeout_seconds(self) -> float:
        """Return how long this replica waits for a sign of a leader before it suspects that there is none.

        With `delay = rank_delay_seconds()`:

        | current term | timeout |
        |---|---|
        | none | `delay` |
        | resigned, and names this replica as the successor | 0 |
        | resigned, and names another successor | `delay + grace_seconds` |
        | resigned without a successor | `delay` |
        | our own | `grace_seconds + jitter * rank_seconds` |
        | another replica's | long lease, including clock drift, `+ delay` |
        """
        current_term, config = self.current_term, self._config
        delay_seconds = self.rank_delay_seconds()
        if current_term is None:
            return delay_seconds
        if current_term.resigned and current_term.successor == config.name:
            return 0.0
        if current_term.resigned:
            return delay_seconds + (config.grace_seconds if current_term.successor else 0.0)
        # This replica no longer leads under its claim, or never did. So there is no leader, unless the log has a newer
        # claim that the map has not applied yet.
        if current_term.is_ours:
            return config.grace_seconds + config.jitter * config.rank_seconds
        return self._config.lease_expiry_seconds(current_term.claim.lease_ms) + delay_seconds

    def apply(self, offset: Offset, record: ControlRecord, now: float) -> bool:
        """Apply a control record that the map has applied. Return whether it is news about the current term.

        Return False for records of earlier terms, and for records about producer ids.
        """
        current_term = self.current_term
        match record:
            case Claim():
                return self._begin_term(term_of(offset), record)
            case BatchHeader(term=term) if term >= offset:
                return False  # copied from another log
            case BatchHeader(term=term, records=records, standbys=standbys):
                if current_term is None or term != current_term.term:
                    self._extend_lease_of_other_term(term, now)
                    return False
                if current_term.resigned:
                    return False
                if records:  # a leader writes records only after all earlier leases have ended
                    self.earlier_leases_end = self._lost_leases_end
                lease_seconds = self._config.lease_expiry_seconds(current_term.claim.effective_read_lease_ms)
                self.current_term = replace(current_term, lease_end=now + lease_seconds)
                self.standbys = standbys or self.standbys
                return True
            case ProducerOpened(producer_id=producer_id):
                self.open_producer_ids |= {producer_id}
                return False
            case ProducerFenced(producer_id=producer_id):
                self.open_producer_ids -= {producer_id}
                self._open_claims.pop(producer_id, None)
                return False
            case Resignation(term=term, claim=claim):
                term = min(term, term_of(offset))  # in a copied log, the term may exceed the offset
                if current_term is None or term > current_term.term:  # compaction has removed the claim
                    self._begin_term(term, claim)
                return self.resign(term, successor=record.successor)
            case _:
                return False

    def resign(self, term: Term, *, successor: str) -> bool:
        """Mark `term` as resigned. Return False if it is not the current term."""
        if self.current_term is None or term != self.current_term.term:
            return False
        self.current_term = replace(self.current_term, resigned=True, successor=successor)
        return True

    def reset(self) -> None:
        """Forget everything about a lost log, except the leases.

        The leader may not know yet that its log is lost, so it may still answer reads under its lease.
        """
        self._keep_current_lease()
        self._lost_leases_end = self.earlier_leases_end
        self.current_term = None
        self.open_producer_ids = frozenset()
        self.standbys = ()
        self._open_claims.clear()
        self._own_claims = frozenset()
        self._unclaimed_lease = None

    def _begin_term(self, term: Term, claim: Claim) -> bool:
        current_term = self.current_term
        if current_term is not None and term <= current_term.term:
            return False
        self._keep_current_lease()
        if self._unclaimed_lease is not None and self._unclaimed_lease[0] != term:
            self.earlier_leases_end = max(self.earlier_leases_end, self._unclaimed_lease[1])
        self._unclaimed_lease = None
        self.current_term = CurrentTerm(
            term,
            claim,
            is_ours=claim in self._own_claims,
            lease_end=-math.inf,  # the lease begins with the first batch after the claim
        )
        self.open_producer_ids |= {claim.producer.producer_id}
        self._open_claims[claim.producer.producer_id] = (term, claim)
        # No claim with a lower epoch can follow this one, so forget our claims with lower epochs.
        self._own_claims = frozenset(own for own in self._own_claims if not _is_fenced(own.producer, by=claim.producer))
        return True

    def _extend_lease_of_other_term(self, term: Term, now: float) -> None:
        """Extend the lease of a leader that still writes, although its term is not the current one.

        There are two cases. The current claim did not fence an earlier leader. Or compaction has removed the leader's
        claim, because there is a later one, which this replica will read next.
        """
        if self.current_term is None or term > self.current_term.term:
            self._unclaimed_lease = term, now + self._config.lease_expiry_seconds(self._config.lease_ms)
            return
        claim = next((claim for its_term, claim in self._open_claims.values() if its_term == term), None)
        if claim is None or claim not in self._own_claims:
            lease_ms = self._config.lease_ms if claim is None else claim.effective_read_lease_ms
            self.earlier_leases_end = max(self.earlier_leases_end, now + self._config.lease_expiry_seconds(lease_ms))

    def _keep_current_lease(self) -> None:
        current_term = self.current_term
        if current_term is not None and not current_term.is_ours and not current_term.resigned:
            self.earlier_leases_end = max(self.earlier_leases_end, current_term.lease_end)


def _is_fenced(producer: ProducerIdentity, *, by: ProducerIdentity) -> bool:
    return producer.producer_id == by.producer_id and producer.epoch < by.epoch

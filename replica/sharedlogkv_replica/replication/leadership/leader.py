"""The leader as the rest of the program sees it: this replica, or another one."""

from collections.abc import Callable, Sequence
from typing import Protocol, TypeAlias

import msgspec

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.leadership.election_events import Hint
from sharedlogkv_replica.core.records import Offset, Position
from sharedlogkv_replica.errors import PeerRefused
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite


class Leader(Protocol):
    """Operations that only the leader can carry out.

    `local_leader.py` implements them for this replica, and `peers/remote_leader.py` for other ones.
    """

    @property
    def is_ready(self) -> bool:
        """True while a write can be sent."""
        ...

    @property
    def open_writes(self) -> int:
        """Number of writes that were sent to another replica, and are not answered yet."""
        ...

    @property
    def connection_failure(self) -> PeerRefused | None:
        """The last failure of the connection; None while it is open, and during the first attempt."""
        ...

    @property
    def is_stalled(self) -> bool:
        """True if the leader's append has had no result for a read lease, as far as this replica knows."""
        ...

    def write(self, pending: PendingWrite) -> None:
        """Append the write to the log, and end it at its deadline at the latest. Call it only while `is_ready`.

        The errors of `pending`:
            NoLeader: the replica does not lead, or no longer leads; nothing was written.
            LogUnavailable: nothing was written.
            ReplicaError: an error of `BatchPlanner.add`; nothing was written.
            LogRefused: nothing was written.
            OutcomeUnknown: the write may be in the log, or may still get there before the next leader's claim.
        """
        ...

    async def read_index(self) -> Offset | None:
        """Return the offset up to which a linearizable read must have applied the log; None without a valid lease.

        If a batch is in flight at the time of the call, the answer comes after that batch. The reason: a follower may
        apply the batch, and answer reads from it, before the leader receives the acknowledgement. A later read must not
        miss it.
        """
        ...

    async def holds_term(self, term: Term) -> bool | None:
        """Return whether the replica holds its claim to `term`; None if the replica can't be asked.

        It holds the claim as the leader, and also while it waits for earlier leases to end.
        """
        ...

    async def hand_over(self, term: Term) -> bool:
        """Ask the leader of `term` to step down if it is cut off from the log (`hand_over.py`). Return whether it has.

        The caller must have reached the log a moment ago, and must claim it if the result is True.
        """
        ...

    def retire(self) -> Sequence[PendingWrite]:
        """Send no more writes to this leader, because another replica leads now.

        Return the sent writes that are repeatable, for the next leader. The other writes still wait for this
        leader's answers, unless it is silent.
        """
        ...


class PeerReport(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """State of a follower, sent to the leader once a second, and as a ping. It is a request of the peers' protocol.

    Attributes:
        position: position of the follower's map.
        is_eligible: whether the follower may become the leader.
        donor_address: `host:port` at which new replicas may ask it for a snapshot; empty if it can't donate.
        awaits_digest: True while it needs a digest in the log to verify a snapshot.
        confirmed_at: offset of the last digest that has matched its map; None if there was none.
        takes_notices: True if it knows `HandoverNotice`. Earlier releases do not.
        prepared_term: the term after which it has prepared a claim; None if there is none.
        zone: its zone; empty if it has none, and in earlier releases.
    """

    position: Position
    is_eligible: bool
    donor_address: str = ""
    awaits_digest: bool = False
    confirmed_at: Offset | None = None
    takes_notices: bool = False
    prepared_term: Term | None = None
    zone: str = ""


class HandoverNotice(msgspec.Struct, frozen=True, array_like=True, tag=21, gc=False):
    """A leader tells its followers that it hands over (`prepared_handover.py`).

    Attributes:
        term: the term that ends.
        successor: name of the next leader.
        address: `host:port` of the next leader; empty if it is not known.
        resignation: the value of the resignation's record, if the log has refused it. None before the leader resigns.
    """

    term: Term
    successor: str
    address: str = ""
    resignation: bytes | None = None


class MapSummary(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A replica's map, as its peers learn it. The defaults stand for an earlier release, which tells nothing.

    Attributes:
        term: the newest term in the map.
        skipped_to: the revision of its last skip; 0 if there is none.
        revision: the highest revision that the replica has shown, or knows to be lost.
        is_complete: see `Verdict`. False without a map.
    """

    term: int = 0
    skipped_to: int = 0
    revision: int = 0
    is_complete: bool = True

    def shares_offsets_with(self, other: "MapSummary") -> bool:
        """Return whether an offset means the same to both maps. After a lost tail, the log uses its offsets again."""
        return (self.term, self.skipped_to) == (other.term, other.skipped_to)


ConnectLeader: TypeAlias = Callable[[str, Callable[[], None], Callable[[Hint], None]], Leader]
"""Returns the leader at an address. It calls the first function when it may have become ready, and the second one with
each hint of its connection, until it is retired."""

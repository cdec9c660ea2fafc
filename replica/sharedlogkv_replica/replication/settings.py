"""The settings of a `Replica`."""

from dataclasses import dataclass

from sharedlogkv_replica.core.health.memory_budget import MemoryPlan
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.commit.snapshot_publisher import NO_SNAPSHOTS, SnapshotPace
from sharedlogkv_replica.replication.leadership.leader_mode import LeaderSettings
from sharedlogkv_replica.replication.start.peer_start import PeerStartSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaSettings:
    """Everything that is fixed when a replica starts.

    Attributes:
        name: name in `/status` and in the logs.
        write_mode: how writes are handled.
        write_timeout_seconds: longest time from the arrival of a write to its answer.
        value_limit_bytes: size of the largest accepted value.
        plan: the shares of the memory.
        owner: owner of the store; see `OwnershipTracker`.
        first_offset: offset at which the log is known to begin.
        lost_revision: clients may know the revisions up to this one from another log.
        leader: settings for the election; required in the write mode `Leader`, and only there.
        peer_start: settings for a start from a peer; None if the replica replays the log.
        snapshot_pace: the limits of the snapshots that a leader appends to the log.
        shed_at_lag_seconds: largest lag that the map should have. Reads are refused before the lag gets larger;
            0 disables this.
        idempotency_seconds: limit of the time for which requests are remembered; None: the log's compaction lag.
        awaits_restore: see `AppliedState.await_restore`. It needs the write mode `Leader`.
        is_moving_in: see `Replica.is_moving_in`.
        records_users: False if the records that this replica appends name no user.
    """

    name: str
    write_mode: WriteMode
    write_timeout_seconds: float
    value_limit_bytes: int
    plan: MemoryPlan
    owner: str
    first_offset: Position
    lost_revision: int
    leader: LeaderSettings | None
    peer_start: PeerStartSettings | None
    shed_at_lag_seconds: float
    idempotency_seconds: float | None
    awaits_restore: bool
    is_moving_in: bool = False
    records_users: bool = True
    snapshot_pace: SnapshotPace = NO_SNAPSHOTS

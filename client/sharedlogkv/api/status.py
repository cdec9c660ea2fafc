"""The `/status` document. The replica builds it, and the operator and the kubectl plugin decode it (ADR 58).

A reader may be older or newer than the replica. So a new field needs a default, which applies if the replica is older.
Unknown fields are ignored, and reasons are strings, not enums. A field that is `UNSET` is left out of the JSON.

Fields:
    name, version, writeMode: The replica's name, release and write mode.
    apis, features: The APIs and the optional settings that this release has.
    ready, reason, message: The readiness, with its reason for programs and for people.
    log.id, log.partition: The id of the topic, and the partition that the store uses.
    log.position, log.end: The next offset to apply, and the log's end when it was last seen.
    log.lagRecords, log.lagSeconds: The distance between the two, and the age of the oldest record not yet applied.
    log.unavailableSeconds: Duration of an outage of the log. A serving replica stays ready: reads continue, the lag
        grows, and writes get 503.
    start: `source` (`peer` or `log`), `donor` (a peer, or a snapshot in the log), `phase` (`searching`, `receiving`,
        `verifying`, `replaying`, `done`), `progress` from 0 to 1, `seconds`, and the `fallbackReason`
        if a donor has failed.
    replay: Progress of the replay: `records`, `target`, `seconds`, `recordsPerSecond` and `remainingSeconds`.
    leader.role: This replica's role: `leader`, `follower`, `candidate`, or `none` if the write mode has no leader.
    leader.name, leader.address, leader.term: The leader that this replica knows. The term is the offset of its claim,
        and null without a leader.
    leader.leaseHolds: True on a leader if the log has acknowledged one of its batches within `--lease-seconds`.
    leader.refusal: The reason why the log refused this replica's claim, such as a missing ACL.
    leader.claimFailure: The cause of this replica's last failed claim.
    leader.zone, leader.brokerZone: This replica's zone, and the rack of the broker that leads the partition. These
        and the next two fields are missing in a replica without a zone.
    leader.placement: On the leader, `InZone` if the zones match, or `Chosen` after a person's transfer. Otherwise the
        reason why it has not moved: `NoZone` (the broker has no rack), `NoReplicaInZone`, `PartitionSettling`,
        `ReplicasSettling`, or `BackingOff` after an earlier move.
    leader.handoverCause: The reason why the previous leader resigned: `zone`, `chosen`, `unreachable`, or `ineligible`,
        as when it stops. It is null after a failover.
    ownership: `owner`, `topicId` and `storeId` in the log, or null for each if the log names no owner. The field is
        null until the whole log is read.
    successor: The `topic`, its `topicId` and its `bootstrapServers`, if the store has moved there. Otherwise missing.
    lastLeader: The replica with the newest claim that the map has. Unlike `leader`, it outlasts the loss of the log.
    restore: `state` is `None`, `Awaited`, `Running` or `Finished`. The store refuses its clients in `Awaited` and
        `Running`. `backupRevision` is 0 until a restore begins. `decrypted` is true if it has put encrypted data into a
        plain topic. The field is null until the whole log is read.
    digest.state: `matches` or `differs` from the leader's digest of the map, or `unchecked`. It also `differs` if a
        recount in the background finds damage.
    map: `lastCopy` is true if the map may have data that a new replica could not read from the log. `complete` is
        false if it lacks data or is wrong. `detached` is true if it no longer follows the log. The field is null
        without a map.
    encryption: The `key` for new records, the `loadedKeys`, and the `neededKeys` of the topic, each with `name` and
        `id`. The field is missing in a plain store.
    writes: `Accepted`; or after `POST /writes/stop`, `Stopping` while a write is in flight, and then `Stopped`.
    foreignRecords: Number of records that no leader wrote (docs/topic-format.md#foreign-records).
    warnings: Problems that need action, each with `reason` and `message` (docs/operations.md#runbook).
    refusals: The causes for which this replica keeps refusing requests although it is ready, in the same form.
    memoryShort: True if the measured memory makes the replica refuse writes or connections.
    load.uptimeSeconds: Age of the process, with which the counters of `load` begin. The autoscaler reads them.
    load.cpuLimit, load.memoryBytes: CPU limit of the control group, at most 1; and resident memory.
    load.serveCpuSeconds, load.writeCpuSeconds: CPU time for reads and watches; and for writes and leading.
    load.applyCpuSeconds, load.backgroundCpuSeconds: CPU time to follow the log; and for starts, snapshots and checks.
    load.cpuWaitSeconds: Time in which the replica had work, but its node or its limit gave it no CPU.
    load.appliedRecords, load.appliedBytes: Applied records, including the replay, and their estimated size.
    load.fetchWaitSeconds: Time without a record to apply. If the replica lags, a low value means too little CPU, and a
        high value means a slow log.
    load.servedRequests, load.shedRequests: Answered requests of both APIs, and reads refused because of the lag.
    load.servedWrites: The writes among the answered requests.
    load.connections, load.refusedConnections, load.movedConnections: Open connections; those refused for lack of room;
        and those ended so that their clients move.
    load.occupancy: The used share of the room for connections or for watches, whichever is larger.
    load.userOccupancy: The largest share of its `limits.connections` that a user has open.
    load.heaviestShare: The estimated share of the recent work that the busiest connection has caused.
    load.pinnedShare: The estimated share of the recent work that can't move to another replica.
    load.unresumableStreams: Connections with a watch or another long call that the client is not known to resume.
    store.id, store.name: The store as its backups name it.
    store.revision, store.oldestRevision: The last change, and the oldest revision from which a watch can begin here.
    store.skippedTo: The revision to which the store has skipped after a loss.
    store.keys, store.dataBytes: Number of keys, and the size of the keys and values.
    store.sizeBytes, store.maxBytes: Size of the store as its limit counts it, and the limit.
    store.itemLimitBytes: The largest key with its value that a restore can load.
    store.historyBytes: Approximate memory of the history.
    store.watches, store.leases: Number of open watches and long polls, and of leases.
    quotas, quotaCount: `prefix`, `usedBytes` and `maxBytes` of the 100 fullest quotas; and the number of all. Both are
        missing in a store without quotas.
"""

from collections.abc import Mapping

import msgspec
from msgspec import UNSET, UnsetType


class _Part(msgspec.Struct, frozen=True, gc=False, rename="camel"):
    """An object of the document. Its values are immutable and form no cycle, so the garbage collector can ignore it."""


class LogStatus(_Part, frozen=True, kw_only=True):
    """`log`. `id` is None until the replica has opened the log."""

    id: str | None = None
    partition: int = 0
    position: int = 0
    end: int = 0
    lag_records: int = 0
    lag_seconds: float
    unavailable_seconds: float = 0.0


class StartStatus(_Part, frozen=True, kw_only=True):
    """`start`: the latest start. A replica that drops its map starts again."""

    source: str
    donor: str | None = None
    phase: str
    progress: float | None = None
    seconds: float
    fallback_reason: str | None = None

    @property
    def is_done(self) -> bool:
        """True if the replica has become ready."""
        return self.phase == "done"

    @property
    def is_from_peer(self) -> bool:
        """True if the map comes from a snapshot."""
        return self.source == "peer"


class ReplayStatus(_Part, frozen=True):
    """`replay`."""

    records: int
    target: int
    seconds: float
    records_per_second: float
    remaining_seconds: float | None


class LeaderStatus(_Part, frozen=True):
    """`leader`: one replica's view of the election."""

    role: str = ""
    term: int | None = None
    name: str | None = None
    address: str | None = None
    lease_holds: bool = False
    refusal: str | None = None
    claim_failure: str | None = None
    zone: str | UnsetType = UNSET
    broker_zone: str | UnsetType | None = UNSET
    placement: str | UnsetType | None = UNSET
    handover_cause: str | UnsetType | None = UNSET

    @property
    def is_leading(self) -> bool:
        """True if this replica leads, and its lease holds."""
        return self.role == "leader" and self.lease_holds


class OwnershipStatus(_Part, frozen=True):
    """`ownership`. In a copy of a topic, `topic_id` is the id of the original."""

    owner: str | None = None
    topic_id: str | None = None
    store_id: str | None = None


class Successor(_Part, frozen=True):
    """`successor`: the topic to which the store has moved."""

    topic: str
    topic_id: str
    bootstrap_servers: str

    def __str__(self) -> str:
        return f"topic {self.topic}, id {self.topic_id}, at {self.bootstrap_servers}"


class RestoreProgress(_Part, frozen=True):
    """`restore`."""

    state: str
    backup_revision: int | None = None
    decrypted: bool | UnsetType = UNSET

    @property
    def is_pending(self) -> bool:
        """True while the store refuses its clients. An unknown state must not count as complete."""
        return self.state not in ("None", "Finished")


class DigestStatus(_Part, frozen=True):
    """`digest`."""

    state: str | None = None


class MapStatus(_Part, frozen=True):
    """`map`."""

    last_copy: bool = False
    complete: bool = True
    detached: bool = False


class KeyRef(_Part, frozen=True):
    """An encryption key, without its bytes. Only the id identifies it; see `sharedlogkv.inputs.topic_keys`."""

    name: str
    id: str

    def __str__(self) -> str:
        return f"{self.name} (id {self.id})"


class KeysStatus(_Part, frozen=True):
    """`encryption`. `key` is None while the replica lacks the key for new records."""

    key: KeyRef | None = None
    loaded_keys: tuple[KeyRef, ...] = ()
    needed_keys: tuple[KeyRef, ...] = ()


class ReportedProblem(_Part, frozen=True):
    """An item of `warnings` or `refusals`."""

    reason: str
    message: str


class LoadStatus(_Part, frozen=True):
    """`load`. The counters begin at 0 with the process. `unresumable_streams` is None before 0.5.0."""

    uptime_seconds: float = 0.0
    cpu_limit: float = 1.0
    memory_bytes: int | None = None
    apply_cpu_seconds: float = 0.0
    applied_records: int = 0
    applied_bytes: int = 0
    fetch_wait_seconds: float = 0.0
    serve_cpu_seconds: float = 0.0
    write_cpu_seconds: float = 0.0
    background_cpu_seconds: float = 0.0
    cpu_wait_seconds: float = 0.0
    served_requests: int = 0
    served_writes: int = 0
    shed_requests: int = 0
    connections: int = 0
    refused_connections: int = 0
    moved_connections: int = 0
    occupancy: float = 0.0
    user_occupancy: float = 0.0
    heaviest_share: float = 0.0
    pinned_share: float = 0.0
    unresumable_streams: int | None = None


class StoreStatus(_Part, frozen=True):
    """`store`. `revision` is None for a release without revisions, and `skipped_to` for a release without skips."""

    id: str | None = None
    name: str | None = None
    revision: int | None = None
    skipped_to: int | None = None
    keys: int = 0
    data_bytes: int = 0
    size_bytes: int = 0
    max_bytes: int = 0
    item_limit_bytes: int | None = None
    oldest_revision: int = 0
    history_bytes: int = 0
    watches: int = 0
    leases: int = 0

    @property
    def size_ratio(self) -> float:
        """The size divided by its limit; 0 if no limit is reported."""
        return self.size_bytes / self.max_bytes if self.max_bytes else 0.0

    def has_skipped(self, revision: int) -> bool:
        """Return True if the store has skipped to a revision above `revision`."""
        return (self.skipped_to or 0) > revision


class QuotaStatus(_Part, frozen=True, kw_only=True):
    """An item of `quotas`. `range_end` is set only if the range is not a prefix."""

    prefix: str
    range_end: str | UnsetType = UNSET
    used_bytes: int
    max_bytes: int
    counting: bool | UnsetType = UNSET


class ReplicaStatus(_Part, frozen=True, kw_only=True):
    """The whole document. Releases before 0.4.0 report no `map`, although they have one."""

    name: str = ""
    version: str = ""
    apis: tuple[str, ...] = ()
    features: tuple[str, ...] = ()
    write_mode: str = ""
    ready: bool
    reason: str
    message: str
    log: LogStatus
    start: StartStatus | None = None
    replay: ReplayStatus | None = None
    leader: LeaderStatus = LeaderStatus()
    ownership: OwnershipStatus | None = None
    successor: Successor | UnsetType = UNSET
    last_leader: str | UnsetType = UNSET
    restore: RestoreProgress | None = None
    digest: DigestStatus = DigestStatus()
    map: MapStatus | None = None
    encryption: KeysStatus | UnsetType | None = UNSET
    writes: str | None = None
    foreign_records: int = 0
    warnings: tuple[ReportedProblem, ...] = ()
    refusals: tuple[ReportedProblem, ...] = ()
    memory_short: bool = False
    load: LoadStatus | None = None
    store: StoreStatus = StoreStatus()
    quotas: tuple[QuotaStatus, ...] | UnsetType = UNSET
    quota_count: int | UnsetType = UNSET

    @property
    def is_last_copy(self) -> bool:
        """True if the map may have data that the log can't give back."""
        return self.map is not None and self.map.last_copy

    @property
    def matches_digest(self) -> bool:
        """True if the map matches the digest in the log. Only such a replica is a donor."""
        return self.digest.state == "matches"

    @property
    def is_writer(self) -> bool:
        """True if the replica serves, has revisions, and either leads or writes without a leader."""
        writes = self.leader.is_leading or self.write_mode == "Leaderless"
        return writes and self.ready and self.store.revision is not None

    @property
    def are_writes_stopped(self) -> bool:
        """True if the replica refuses writes for a rescue."""
        return self.writes in ("Stopping", "Stopped")


class Leader(_Part, frozen=True):
    """The replica that leads: the name of its pod, and its term."""

    name: str
    term: int


def find_leader(statuses: Mapping[str, ReplicaStatus]) -> Leader | None:
    """Return the leader according to the statuses, which are given by pod name.

    If the leader has answered, only its own report counts, and its lease must hold. Otherwise its followers' reports
    count. The highest term wins, because a former leader may not have noticed its successor yet.
    """
    claims = [
        Leader(pod if view.is_leading else view.name, view.term)
        for pod, status in statuses.items()
        if (view := status.leader).name and view.term is not None and (view.is_leading or view.name not in statuses)
    ]
    return max(claims, key=lambda leader: leader.term, default=None)

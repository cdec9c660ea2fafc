"""The `/status` document. Its fields are a contract with the operator.

Fields:
    name, version, writeMode: The replica's name, release and write mode.
    apis, features: The APIs and the optional settings that this release has.
    ready, reason, message: The readiness, with its reason for programs and for people.
    log.id, log.partition: The id of the topic, and the partition that the store uses.
    log.position, log.end: The next offset to apply, and the log's end when it was last seen.
    log.lagRecords, log.lagSeconds: The distance between the two, and the age of the oldest record not yet applied.
    log.unavailableSeconds: Duration of an outage of the log. A serving replica stays ready: reads continue, the lag
        grows, and writes get 503.
    start: `source` (`peer` or `log`), `donor`, `phase` (`searching`, `receiving`, `verifying`, `replaying`, `done`),
        `progress` from 0 to 1, `seconds`, and the `fallbackReason` for a replay.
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
    restore: `state` is `None`, `Awaited`, `Running` or `Finished`. In the middle two, the store refuses its clients.
        `backupRevision` is 0 until a restore begins. The field is null until the whole log is read.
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

from typing import Final

from sharedlogkv.api.names import Feature
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import Ownership, Restore, RestorePhase
from sharedlogkv_replica.replication.leadership.leader_mode import describe_leader
from sharedlogkv_replica.replication.replica import VERSION, Replica
from sharedlogkv_replica.replication.tenants.quota_status import describe_quotas

FEATURES: Final = tuple(feature.value for feature in Feature)
"""The settings that earlier releases ignore. The operator reports a store that needs one, if its image lacks it."""


def build_status(replica: Replica) -> dict[str, object]:
    """Return the document for the present state of `replica`."""
    now, now_ms = clock.monotonic(), clock.unix_ms()
    state, follower, replay = replica.state, replica.follower, replica.follower.replay
    readiness, warnings = replica.readiness, replica.warnings()
    driver = None if replica.leader_mode is None else replica.leader_mode.election_driver
    placement = {} if replica.leader_mode is None else replica.leader_mode.placement_driver.describe()
    return {
        "name": replica.name,
        "version": VERSION,
        "apis": ["http", "etcd"],  # the operator recognizes an older image by this list
        "features": list(FEATURES),
        "writeMode": replica.write_mode.value,
        "ready": readiness.ready,
        "reason": readiness.reason.value,
        "message": readiness.message,
        "log": {
            "id": state.log_id,
            "partition": 0,
            "position": state.parts.lag.position,
            "end": state.parts.lag.end,
            "lagRecords": state.parts.lag.lag_records,
            "lagSeconds": follower.lag_seconds(now_ms),
            "unavailableSeconds": follower.log_unavailable_seconds,
        },
        "start": follower.start.describe(),
        "replay": None
        if replay is None
        else {
            "records": replay.records,
            "target": replay.target,
            "seconds": replay.elapsed(now),
            "recordsPerSecond": replay.records_per_second(now),
            "remainingSeconds": replay.remaining_seconds(now),
        },
        "leader": describe_leader(
            replica.leader_view,
            lease_holds=driver is not None and driver.long_lease_holds(),
            claim_failure=None if driver is None else driver.claim_failure,
        )
        | placement,
        "ownership": _describe_ownership(replica.ownership.current) if state.has_map else None,
        "restore": _describe_restore(state.parts.restore, is_restoring=state.is_restoring) if state.has_map else None,
        "digest": {"state": state.digest_check.state.value},
        "map": describe_map(replica) if state.has_map else None,
        **({} if replica.log.keyring is None else {"encryption": replica.log.keyring.describe()}),
        "writes": replica.write_path.status,
        "foreignRecords": state.foreign_records,
        "warnings": [{"reason": reason, "message": message} for reason, message in warnings.items()],
        "refusals": [{"reason": reason, "message": text} for reason, text in replica.refusals.describe().items()],
        "memoryShort": replica.refusals.is_memory_short,
        "load": state.load.status(applied_records=state.records),
        "store": {
            "id": replica.identity.store_id if state.has_map else None,
            "name": replica.identity.owner if state.has_map else None,
            "revision": replica.revision,
            "skippedTo": state.lost.skipped_to,
            "keys": len(replica.store),
            "dataBytes": replica.store.data_bytes,
            "sizeBytes": replica.store.size_bytes,
            "maxBytes": replica.store.max_bytes,
            "itemLimitBytes": replica.item_limit_bytes,
            "oldestRevision": replica.history.oldest_revision,
            "historyBytes": replica.history.size_bytes,
            "watches": len(replica.watches),
            "leases": len(replica.store.leases.granted),
        },
        **describe_quotas(replica.store.quotas),
    }


def describe_map(replica: Replica) -> dict[str, bool]:
    """Return the `map` object of the `/status` document."""
    verdict, keyring = replica.state.verdict, replica.log.keyring
    return {
        "lastCopy": verdict.is_last_copy or (keyring is not None and keyring.has_last_copy),
        "complete": verdict.is_complete,
        "detached": not replica.state.follows_log,
    }


def _describe_ownership(record: Ownership | None) -> dict[str, object]:
    """Return the `ownership` object of the `/status` document. All values are None if the log names no owner."""
    return {
        "owner": None if record is None else record.owner,
        "topicId": None if record is None else record.log_id,
        "storeId": None if record is None else record.store_id,
    }


def _describe_restore(record: Restore | None, *, is_restoring: bool) -> dict[str, object]:
    """Return the `restore` object of the `/status` document."""
    if record is None or record.phase is RestorePhase.AWAITED:
        return {"state": "Awaited" if is_restoring else "None", "backupRevision": 0}
    return {"state": "Running" if is_restoring else "Finished", "backupRevision": record.backup_revision}

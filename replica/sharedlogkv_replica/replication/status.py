"""Builds the `/status` document. `sharedlogkv.api.status` defines and explains its fields."""

from typing import Final

from msgspec import UNSET

from sharedlogkv.api.names import Feature
from sharedlogkv.api.status import (
    DigestStatus,
    LeaderStatus,
    LogStatus,
    MapStatus,
    OwnershipStatus,
    ReplayStatus,
    ReplicaStatus,
    ReportedProblem,
    RestoreProgress,
    StoreStatus,
)
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import Ownership, Restore, RestorePhase
from sharedlogkv_replica.replication.replica import VERSION, Replica
from sharedlogkv_replica.replication.tenants.quota_status import describe_quotas

FEATURES: Final = tuple(feature.value for feature in Feature)
"""The settings that earlier releases ignore. The operator reports a store that needs one, if its image lacks it."""


def build_status(replica: Replica) -> ReplicaStatus:
    """Return the document for the present state of `replica`."""
    state, follower, readiness = replica.state, replica.follower, replica.readiness
    quotas = replica.store.quotas
    return ReplicaStatus(
        name=replica.name,
        version=VERSION,
        apis=("http", "etcd"),  # the operator recognizes an older image by this list
        features=FEATURES,
        write_mode=replica.write_mode.value,
        ready=readiness.ready,
        reason=readiness.reason.value,
        message=readiness.message,
        log=LogStatus(
            id=state.log_id,
            position=state.parts.lag.position,
            end=state.parts.lag.end,
            lag_records=state.parts.lag.lag_records,
            lag_seconds=follower.lag_seconds(clock.unix_ms()),
            unavailable_seconds=follower.log_unavailable_seconds,
        ),
        start=follower.start.describe(),
        replay=_describe_replay(replica),
        leader=_describe_leader(replica),
        ownership=_describe_ownership(replica.ownership.current) if state.has_map else None,
        successor=replica.ownership.successor or UNSET,
        last_leader=state.parts.last_leader or UNSET,
        restore=_describe_restore(state.parts.restore, is_restoring=state.is_restoring) if state.has_map else None,
        digest=DigestStatus(state.digest_check.state.value),
        map=describe_map(replica) if state.has_map else None,
        encryption=UNSET if replica.log.keyring is None else replica.log.keyring.describe(),
        writes=replica.write_path.status,
        foreign_records=state.foreign_records,
        warnings=tuple(ReportedProblem(*each) for each in replica.warnings().items()),
        refusals=tuple(ReportedProblem(*each) for each in replica.refusals.describe().items()),
        memory_short=replica.refusals.is_memory_short,
        load=state.load.status(applied_records=state.records),
        store=StoreStatus(
            id=replica.identity.store_id if state.has_map else None,
            name=replica.identity.owner if state.has_map else None,
            revision=replica.revision,
            skipped_to=state.lost.skipped_to,
            keys=len(replica.store),
            data_bytes=replica.store.data_bytes,
            size_bytes=replica.store.size_bytes,
            max_bytes=replica.store.max_bytes,
            item_limit_bytes=replica.item_limit_bytes,
            oldest_revision=replica.history.oldest_revision,
            history_bytes=replica.history.size_bytes,
            watches=len(replica.watches),
            leases=len(replica.store.leases.granted),
        ),
        quotas=describe_quotas(quotas) if quotas.all else UNSET,
        quota_count=len(quotas.all) or UNSET,
    )


def describe_map(replica: Replica) -> MapStatus:
    """Return the `map` object of the `/status` document."""
    verdict, keyring = replica.state.verdict, replica.log.keyring
    is_last_copy = verdict.is_last_copy or (keyring is not None and keyring.has_last_copy)
    is_last_copy = is_last_copy or replica.log.displacements.has_last_copy
    return MapStatus(last_copy=is_last_copy, complete=verdict.is_complete, detached=not replica.state.follows_log)


def _describe_replay(replica: Replica) -> ReplayStatus | None:
    replay, now = replica.follower.replay, clock.monotonic()
    if replay is None:
        return None
    return ReplayStatus(
        replay.records,
        replay.target,
        replay.elapsed(now),
        replay.records_per_second(now),
        replay.remaining_seconds(now),
    )


def _describe_leader(replica: Replica) -> LeaderStatus:
    view, mode = replica.leader_view, replica.leader_mode
    leader = LeaderStatus(
        role=view.role.value,
        term=view.term,
        name=view.name,
        address=view.address,
        lease_holds=mode is not None and mode.election_driver.long_lease_holds(),
        refusal=view.refusal,
        claim_failure=None if mode is None else mode.election_driver.claim_failure,
    )
    return leader if mode is None else mode.placement_driver.add_placement(leader)


def _describe_ownership(record: Ownership | None) -> OwnershipStatus:
    return OwnershipStatus() if record is None else OwnershipStatus(record.owner, record.log_id, record.store_id)


def _describe_restore(record: Restore | None, *, is_restoring: bool) -> RestoreProgress:
    if record is None or record.phase is RestorePhase.AWAITED:
        return RestoreProgress("Awaited" if is_restoring else "None", backup_revision=0)
    state = "Running" if is_restoring else "Finished"
    return RestoreProgress(state, record.backup_revision, decrypted=record.is_decrypted or UNSET)

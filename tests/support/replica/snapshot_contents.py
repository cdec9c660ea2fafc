"""Decides for each attribute of the applied state whether a snapshot brings it, and compares those that it brings.

`describe` returns the attributes that are *brought*: sent, or derived by the receiver. All others are *local*, and have
a reason here. A test fails if a class has an attribute that is neither.
"""

from typing import NamedTuple

from sharedlogkv_replica.core.access.accounts import Accounts
from sharedlogkv_replica.core.announced_urls import AnnouncedUrls
from sharedlogkv_replica.core.health.lag import LagMeter
from sharedlogkv_replica.core.leadership.leader_history import LeaderHistory
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker
from sharedlogkv_replica.core.lease.checkpoint_epoch import CheckpointEpoch
from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.lease.leases import Leases
from sharedlogkv_replica.core.lost_revisions import LostRevisions
from sharedlogkv_replica.core.reads.completeness import Completeness
from sharedlogkv_replica.core.revisions import RevisionTracker
from sharedlogkv_replica.core.snapshot.superseded_records import SupersededRecords
from sharedlogkv_replica.core.storage.entry_hash import RunningSum
from sharedlogkv_replica.core.storage.key_index import KeyIndex
from sharedlogkv_replica.core.storage.own_records import OwnRecords
from sharedlogkv_replica.core.storage.sharded_dict import ShardedDict
from sharedlogkv_replica.core.storage.sorted_map import SortedMap
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.tenants.quotas import Quota, Quotas
from sharedlogkv_replica.replication.state.applied_state import AppliedState
from sharedlogkv_replica.replication.state.map_parts import MapParts

SETTING = "comes from the settings of the replica or of the log"
PROCESS = "describes this process: its callbacks, counters, work in progress, and what it has seen itself"
TAIL = "the records after the snapshot set it, before the replica is Ready"
REFUSED = "a replica does not donate while it has any (`find_refusal`)"
OWN_SECTION = "has sections and tests of its own"
AS_COMPACTED = "is as after a compaction of the earlier terms"
PLACED = "follows from the leases, and from where this process has placed those that name no quota"
CLEARED_BY_ROLLOUT = "a rollout is the way to clear this warning"


class Decision(NamedTuple):
    """The attributes of a class, as names with spaces between them. `local` has them by their reasons."""

    brought: str
    local: dict[str, str]


DECISIONS = {
    AppliedState: Decision(
        "store parts accounts lost is_restoring are_writes_stopped term leader_version ownership completeness",
        {
            SETTING: "log_id _awaits_restore first_offset",
            PROCESS: "_on_applied _on_lost on_failure account_listeners _could_write_before_drop has_map readiness "
            "offset_waiters revision_waiters compaction_waiters _all_waiters records foreign_records load "
            "on_dropped open_snapshots is_unverified is_stop_requested budget meter "
            "is_leaving _has_left left_listeners",
            TAIL: "digest_check",
            "follows from the own records, with the times and audits of this process": "checks difference_reports",
            REFUSED: "detached_by is_log_open displacements",
            OWN_SECTION: "recorder",
        },
    ),
    MapParts: Decision(
        "revisions compact_revision previous_compact_revision urls restore is_stop_recorded checkpoint_epoch lag "
        "superseded_records last_leader",
        {TAIL: "last_record last_record_ms freshness snapshot_note last_lease_revision"},
    ),
    Store: Decision(
        "_map data_bytes key_sum leases own_records quotas",
        {
            SETTING: "max_bytes quota_users",
            PROCESS: "_loader garbage skipped_records records_without_rev digests_at_headers sums_load load_base "
            "refused_bytes _puts _deletions _put_bytes",
            REFUSED: "foreign",
            CLEARED_BY_ROLLOUT: "left_out",
        },
    ),
    Leases: Decision(
        "granted keys deletion_bytes orphans checkpoint_count sum grant_sum is_paused _index _index_by_user",
        {PROCESS: "_quota_users timers garbage changes"},
    ),
    Lease: Decision(
        "ttl_seconds user ends_when_empty remaining_seconds checkpoint_epoch clock_seconds quota source", {}
    ),
    OwnRecords: Decision("newest sum", {}),
    RunningSum: Decision("total", {PROCESS: "cursor recounted"}),
    Quotas: Decision(
        "all by_id", {SETTING: "_bounds _segments _reserve", PROCESS: "uncounted", PLACED: "_lease_counts"}
    ),
    Quota: Decision(
        "start end id is_default is_unused max_bytes key_bytes",
        {SETTING: "reserve", PROCESS: "refusals", PLACED: "lease_count inner_lease_bytes"},
    ),
    RevisionTracker: Decision(
        "revision leader_offset has_batch",
        {
            "matters only before the first batch": "_own_end _preamble_records",
            "matters only within a batch": "repeated",
        },
    ),
    Accounts: Decision(
        "users roles is_enabled revision size_bytes record_bytes state_offset copy_parts _is_doubt_logged _skips "
        "members",
        {PROCESS: "changes is_loaded is_complete trusted_from kept_copies _summaries"},
    ),
    AnnouncedUrls: Decision("_announcements", {PROCESS: "_silent_rounds"}),
    OwnershipTracker: Decision(
        "current refusal successor", {SETTING: "_owner _is_checked _log_id", PROCESS: "_requested_store_id _decided"}
    ),
    LostRevisions: Decision(
        "skip _reported _gaps", {PROCESS: "_lost_in_replay _highest_lost _is_replaying _mark find_beginning audited"}
    ),
    CheckpointEpoch: Decision("_epoch _header_offset", {}),
    SupersededRecords: Decision("_by_purpose _by_term _term", {}),
    LagMeter: Decision("position", {TAIL: "end caught_up_ms applied_ms awaited"}),
    Completeness: Decision(
        "position gapless_from intact_from _complete_at",
        {
            SETTING: "_ignored_gap_seconds _deletions_seconds _has_log_clock",
            TAIL: "_newest_header _batch_start _batch_end _may_lack_records _awaited_end _had_gap last_headers",
            REFUSED: "may_lack_deletions repeated_from",
        },
    ),
    LeaderHistory: Decision(
        "current_term open_producer_ids standbys earlier_leases_end _unclaimed_lease",
        {SETTING: "_config", PROCESS: "_lost_leases_end _own_claims", AS_COMPACTED: "_open_claims"},
    ),
}


def describe(value: object) -> object:
    """Return what a snapshot brings of `value`, as plain values that can be compared."""
    if type(value) in DECISIONS:
        return {name: describe(getattr(value, name)) for name in DECISIONS[type(value)].brought.split()}
    match value:
        case SortedMap():  # `get` uses the tags, and `scan` does not
            entries = value.scan_with_origins(b"", None)
            listed = [(key, found, value.get_with_origin(key) == found) for key, found in entries]
            return listed, len(value), len(value.codec.users)
        case KeyIndex():
            return list(value.scan(b"", None))
        case ShardedDict() | dict():
            return {key: describe(item) for key, item in value.items()}
        case set():
            return value.copy()
        case list():
            return [describe(item) for item in value]
        case _:
            return value

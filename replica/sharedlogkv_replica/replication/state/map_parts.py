"""The small parts of the applied state that begin and end with one map."""

from typing import final

from sharedlogkv_replica.core.announced_urls import AnnouncedUrls
from sharedlogkv_replica.core.control_records import Restore
from sharedlogkv_replica.core.digests import NO_SNAPSHOT
from sharedlogkv_replica.core.health.lag import Freshness, LagMeter
from sharedlogkv_replica.core.lease.checkpoint_epoch import CheckpointEpoch
from sharedlogkv_replica.core.move_source import MoveSource
from sharedlogkv_replica.core.records import LogRecord, Revision
from sharedlogkv_replica.core.revisions import RevisionTracker
from sharedlogkv_replica.core.snapshot.superseded_records import SupersededRecords


@final
class MapParts:
    """`AppliedState.drop_map` replaces this object. So keep no reference to it or its parts across an `await`.

    Attributes:
        revisions: revision of the map.
        compact_revision: revision of the last `Compact` of etcd's API; 0 if there was none.
        previous_compact_revision: the same for the `Compact` before it, if the log still had that one.
        urls: the URLs at which replicas serve etcd's API.
        last_record: the last record that the map has applied; None if there is none.
        last_record_ms: its time by the log's clock; 0 if it is unknown.
        restore: the newest record about a restore; None if there is none.
        is_stop_recorded: True if the log has a `WriteStop` that holds.
        last_leader: the replica with the newest claim; empty if there is none.
        checkpoint_epoch: tells a new leader which checkpoints of leases it may use.
        superseded_records: the older control records that a snapshot needs.
        last_lease_revision: the leases may have changed up to this revision; -1 if they never have.
        snapshot_note: the state of the snapshots in the log.
        lag: how far the map is behind the log.
        freshness: the last time at which the map was complete.
    """

    def __init__(self) -> None:
        self.revisions = RevisionTracker()
        self.compact_revision = self.previous_compact_revision = Revision(0)
        self.urls = AnnouncedUrls()
        self.last_record: LogRecord | None = None
        self.last_record_ms = 0
        self.restore: Restore | None = None
        self.is_stop_recorded = False
        self.last_leader = ""
        self.checkpoint_epoch = CheckpointEpoch()
        self.superseded_records = SupersededRecords()
        self.last_lease_revision = Revision(-1)
        self.snapshot_note = NO_SNAPSHOT
        self.lag = LagMeter()
        self.freshness = Freshness()

    def find_source(self, log_id: str) -> MoveSource | None:
        """Return the store that has moved into the log with this id; None if there is none."""
        source = None if self.restore is None else self.restore.source
        return source if source is not None and source.target_log_id == log_id else None

    def find_token_id(self, log_id: str) -> str:
        """Return the id in the consistency tokens of the store in this log. A move keeps it."""
        source = self.find_source(log_id)
        return log_id if source is None else source.token_id

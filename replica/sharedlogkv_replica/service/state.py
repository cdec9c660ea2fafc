"""The state of the store that every caller may know, and that decides which requests are possible."""

from typing import final

from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.records import LeaseId, Revision
from sharedlogkv_replica.core.writes.restore_planner import RESTORING
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import NeedsLeaderMode, NoLeader, NotReady, ReadOnlyStore
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.call import Call


@final
class StoreState:
    """The store as this replica knows it. It shows no key and no value.

    Attributes:
        write_mode: how writes are handled.
    """

    def __init__(self, replica: Replica) -> None:
        self.write_mode = replica.write_mode
        self._replica = replica
        self._applied = replica.state  # a property of `Replica` would cost a GET a tenth of its time

    @property
    def is_ready(self) -> bool:
        """True while the map is complete, and no restore is awaited or runs."""
        return self._applied.readiness.ready and not self._applied.is_restoring

    @property
    def is_serving(self) -> bool:
        """True while the replica is ready, has all keys of the log, and was not told to stop."""
        return self._replica.readiness.reason is Reason.SERVING and not self._applied.is_restoring

    @property
    def revision(self) -> Revision:
        """Revision of the map."""
        return self._applied.parts.revisions.revision

    @property
    def compact_revision(self) -> Revision:
        """Revision of the last `Compact`; 0 if there was none."""
        return self._applied.parts.compact_revision

    @property
    def position(self) -> int:
        """Position of the map in the log."""
        return self._applied.position

    @property
    def term(self) -> int:
        """Term of the newest leader that the map knows; 0 if there was none."""
        return self._applied.term

    @property
    def log_id(self) -> str:
        """Id of the log. It is known while the replica is ready."""
        log_id = self._applied.log_id
        assert log_id is not None, "asked for before the log was open"
        return log_id

    @property
    def token_id(self) -> str:
        """The id in consistency tokens. It is known while the replica is ready."""
        return self._applied.parts.find_token_id(self.log_id)

    @property
    def value_limit_bytes(self) -> int:
        """Current size limit of a value."""
        return self._replica.value_limit_bytes

    def find_compaction_before(self, revision: int) -> Revision:
        """Return the revision of the last `Compact` below a readable `revision`; 0 if this replica has seen none."""
        applied = self._applied
        return (
            applied.parts.compact_revision
            if applied.parts.compact_revision < revision
            else applied.parts.previous_compact_revision
        )

    def is_lost(self, revision: int) -> bool:
        """Return whether a log, or a move between logs, has lost the state at this revision."""
        source = self._applied.parts.find_source(self.log_id)
        if source is not None and any(before < revision < after for before, after in source.gaps):
            return True
        return self._applied.lost.is_lost(revision, map_revision=self._applied.parts.revisions.revision)

    def lag_ms(self) -> int:
        """See `Replica.lag_ms`."""
        return self._replica.lag_ms()

    def has_leader(self) -> bool:
        """See `Replica.has_leader`."""
        return self._replica.has_leader()

    def is_cut_off(self) -> bool:
        """See `CutOffDetector.check`."""
        leader_mode = self._replica.leader_mode
        return leader_mode is not None and leader_mode.cut_off_detector.check()

    def find_health_problem(self) -> str:
        """Return why clients should use another replica; empty if there is no reason."""
        if not self.is_serving:
            return "Restoring" if self._applied.is_restoring else self._replica.readiness.reason.value
        if not (self.term and self.has_leader()):
            return "no leader"
        announcer = self._replica.url_announcer
        return "not in the list of members yet" if announcer is not None and announcer.is_joining else ""

    def note_told(self, call: Call, revision: Revision) -> None:
        """Remember that the client of `call` learns of `revision`, which a follower's map may not have yet."""
        session = call.session
        if session is not None and revision > self.revision and revision > self.told_revision(call):
            session.told_revision, session.told_log_id = revision, self._applied.log_id

    def told_revision(self, call: Call) -> Revision:
        """Return the highest revision that the connection of `call` may know: from the map, or from its own writes.

        It is never 0, which means "now" to etcd's clients. The first claim gives the store at least revision 1.
        """
        session, revision = call.session, self.revision or Revision(1)
        if session is not None and session.told_revision > revision and session.told_log_id == self._applied.log_id:
            return session.told_revision
        return revision

    def ends_when_empty(self, lease_id: LeaseId) -> bool:
        """Return whether the map has this lease, and a write with a time to live has created it."""
        lease = self._applied.store.leases.granted.get(lease_id)
        return lease is not None and lease.ends_when_empty

    def require_ready(self) -> None:
        """Raise `NotReady` unless this replica answers data requests."""
        if not self.is_ready:
            self._replica.require_ready()
            raise NotReady(RESTORING)

    def require_writable(self) -> None:
        """Refuse a write unless this replica is ready, and writes.

        Raises:
            NotReady: this replica cannot serve the request now.
            ReadOnlyStore: it never writes.
        """
        self.require_ready()
        if self.write_mode is WriteMode.READ_ONLY:
            raise ReadOnlyStore("this replica serves a log that others write; write there")

    def require_leader(self, feature: str) -> None:
        """Refuse a request for `feature` unless the store has the write mode `Leader`, and this replica is ready.

        Raises:
            NeedsLeaderMode: the store has another write mode.
            NotReady: this replica cannot serve the request now.
        """
        if self.write_mode is not WriteMode.LEADER:
            raise NeedsLeaderMode(self.explain_write_mode(feature))
        self.require_ready()

    def require_recent_leader(self) -> None:
        """Raise `NoLeader` unless `has_leader`."""
        if not self.has_leader():
            raise NoLeader("no leader has written to the log for three leases")

    def explain_write_mode(self, feature: str) -> str:
        """Return the message that a store without a leader lacks `feature`."""
        mode = self.write_mode.value
        return f"only a store with writeMode Leader (--write-mode Leader) has {feature}, and this one is {mode}"

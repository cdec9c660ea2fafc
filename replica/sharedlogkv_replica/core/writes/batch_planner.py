"""Plan a leader's batch: run transactions one after the other on a draft of the map, and log only their effects.

A batch is planned when no other batch is in flight and the map contains all earlier ones. So a transaction sees the map
and the earlier transactions of the same batch, and transactions are strictly serializable. The records of a batch are
appended together or not at all.

The log contains the effects of transactions, never their conditions. Compaction keeps the newest record of a key. If
this record had a failed condition, the valid value before it would be lost.

A transaction runs as in etcd:

1. The conditions are checked against the state before the transaction. They select one branch.
2. The operations of this branch run in order. A read sees the writes before it.
3. If a key has changed, the transaction takes the next revision.

`core/writes/branch_planner.py` runs the transactions of etcd's API on the same draft, with the same limits.
`core/writes/restore_planner.py` runs the steps of a restore. Until it is finished, all other transactions are refused.
`core/writes/account_planner.py` runs the changes of users and roles.

An error in any step undoes the whole transaction. The planner knows every result before the batch is appended.
`replication/commit/write_queue.py` decides when a result may be sent.

**Size limit.** A transaction fails with `StoreFull` if it makes the store larger, and leaves it above
`Store.max_bytes`. If it creates neither a key nor a lease, it may exceed this limit by a tenth. So may a restore.
Deletions always pass, so every store can be emptied. `core/writes/quota_ledger.py` has the rules of quotas. A restore
ignores them, because a backup comes back whole or not at all.

**Users.** Each record of a key names the user of its transaction. A name never decides whether a transaction fits, so
every user can write the largest value and revoke the largest lease. A short name fits the room that is reserved for the
longest revision. If a long one does not fit, the transaction gets a batch of its own, and its last records have no
name. Its first record always has it, because the room for the batch header includes `ORIGIN_LIMIT_BYTES`.

The write mode `Leaderless` has only transactions with one put or one delete, and offsets number the changes. The
planner counts from 1 in each batch, and `WriteQueue.end_batch` adds the offset. The map may lack the latest writes of
this replica and of others. So every deletion becomes a record, and the store may exceed its size limit and its
quotas by these writes.
"""

import math
from typing import Final, assert_never, final

from sharedlogkv_replica.core.access.accounts import Accounts
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest, Restore, Term
from sharedlogkv_replica.core.lease.lease_records import (
    FROM_ACCOUNT,
    LEASE_KEY_PREFIX,
    Lease,
    decode_lease,
    encode_lease_clock,
    parse_lease_key,
)
from sharedlogkv_replica.core.reads.compares import SCAN_LIMIT_KEYS
from sharedlogkv_replica.core.reads.ranges import check_revision
from sharedlogkv_replica.core.records import NO_LEASE, ORIGIN_LIMIT_BYTES, Entry, LeaseId, Position, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, build_rev, lease_of, revision_of
from sharedlogkv_replica.core.storage.store import Store, Versioned
from sharedlogkv_replica.core.writes.account_changes import AccountChange
from sharedlogkv_replica.core.writes.account_planner import plan_account_change
from sharedlogkv_replica.core.writes.branch_planner import BranchPlanner
from sharedlogkv_replica.core.writes.branch_rules import DELETION_WORK_BYTES
from sharedlogkv_replica.core.writes.branches import Branch, Item, StepResult
from sharedlogkv_replica.core.writes.draft import Draft
from sharedlogkv_replica.core.writes.idempotency import COPIED_REQUEST_BYTES
from sharedlogkv_replica.core.writes.plan_locks import PlanLocks
from sharedlogkv_replica.core.writes.record_writer import RecordWriter
from sharedlogkv_replica.core.writes.restore_planner import RESTORING, RestorePlanner
from sharedlogkv_replica.core.writes.restores import LoadBackup, RestoreStep
from sharedlogkv_replica.core.writes.transactions import (
    BranchResult,
    CheckpointLease,
    Compact,
    Condition,
    Delete,
    DescribeLease,
    ExpireLease,
    Get,
    GrantLease,
    KeepLeaseAlive,
    LeaseOperation,
    LeaseState,
    LockResult,
    Operation,
    OperationResult,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    RequestId,
    RequestMismatch,
    RevokeLease,
    Transaction,
    TransactionResult,
    WriteResult,
)
from sharedlogkv_replica.errors import (
    InvalidTransaction,
    LogUnavailable,
    ReplicaError,
    RevisionCompacted,
    StoreFull,
    TransactionTooLarge,
)

REQUEST_OVERHEAD_BYTES: Final = 72
"""Maximum size of one request in a batch header, without its id: revision, fingerprint, `succeeded` and quotes."""

READ_LIMIT_KEYS: Final = 1000
READ_LIMIT_BYTES: Final = 2 << 20
"""Limits of the keys and values that all `Get` operations of one transaction return."""

BATCH_SCAN_KEYS: Final = 10_000
"""A batch takes no further transaction once its planning has visited this many keys, in the map or in the batch."""


def holds(condition: Condition, found: Versioned | None) -> bool:
    """Return whether `condition` holds for a key with this header and value. None means that the key does not exist."""
    match, none_match = condition.match, condition.none_match
    if found is None:
        return match is None and condition.value is None and condition.lease is None
    rev, value = found
    if match and (rev == FOREIGN_REV or revision_of(rev) not in match):
        return False
    if none_match is not None and (not none_match or revision_of(rev) in none_match):
        return False
    return condition.value in (None, value) and condition.lease in (None, lease_of(rev))


def request_bound_bytes(request: RequestId) -> int:
    """Return an upper bound of the bytes that a request adds to a batch header."""
    escapes = request.id.count('"') + request.id.count("\\")  # JSON adds a character for each
    return REQUEST_OVERHEAD_BYTES + len(request.id) + escapes


@final
class BatchPlanner:
    """Plans one batch.

    Args:
        store: the map.
        revision: revision of the map; None if offsets number the changes.
        room_bytes: room for the records and requests of the batch.
        now: the present time by the monotonic clock, for the deadlines of leases.
        past_views: the past states of the map, for a `Range` with a revision; None if there is no history.
        compact_revision: revision of the last `Compact` in the log; 0 if there is none.
        restore: the newest record about a restore; None if there is none.
        accounts: the users and roles of the map; None if there are none.
        plan_locks: the locks of the term; None without a leader.
        records_users: False if the records name no user.
        record_growth_bytes: see `Draft`.

    Attributes:
        entries: the records to append.
        revision: revision of the store after the batch. Without a leader, the number of writes in the batch.
        has_leader: False if offsets number the changes.
    """

    def __init__(
        self,
        store: Store,
        *,
        revision: Revision | None,
        room_bytes: int,
        now: float,
        past_views: PastViews | None = None,
        compact_revision: int = 0,
        restore: Restore | None = None,
        accounts: Accounts | None = None,
        plan_locks: PlanLocks | None = None,
        records_users: bool = True,
        record_growth_bytes: int = 0,
    ) -> None:
        self._draft = Draft(store, Revision(compact_revision), record_growth_bytes)
        if self._draft.quota_ledger is not None and (restore is None or restore.is_finished):
            store.quota_users.place_leases()
        self._accounts = accounts or Accounts()
        self._writer = RecordWriter(
            self._draft,
            self._accounts,
            room_bytes=room_bytes,
            has_leader=revision is not None,
            records_users=records_users,
        )
        self._past_views = past_views
        self._restore = restore
        self._plan_locks = plan_locks
        self.entries: Final = self._draft.entries
        self.revision = self._map_revision = revision or Revision(0)
        self.has_leader = revision is not None
        self._store = store
        self._room_bytes = room_bytes
        self._now = now
        self._rewrites_below = 0
        self._repeats = False
        self._timers = store.leases.timers
        self._has_checkpoints = store.leases.checkpoint_count > 0
        self._requests: dict[str, RecordedRequest] = {}  # by id
        self._requests_bytes = 0
        self._read_keys = self._read_bytes = 0  # of the current transaction
        self._scanned_keys_limit = 0  # above this `Draft.scanned_keys`, the current transaction visits too many

    @property
    def is_empty(self) -> bool:
        """True if the batch has neither a record nor a request id, so that it need not be appended."""
        return not self.entries and not self._requests

    @property
    def size_bytes(self) -> int:
        """`Store.size_bytes` after the batch, without the effect of `add_rewrite`."""
        return self._draft.size_bytes

    def add(self, transaction: Transaction) -> WriteResult | None:
        """Plan the next transaction, and return its result. Return None if it must wait for the next batch.

        After an error, and with None, nothing is planned. Even an empty batch returns None while the view of a past
        revision is built. Each call makes one step of this.

        Raises:
            InvalidTransaction: it grants a lease that exists.
            FutureRevision, RevisionCompacted: it reads or compacts a revision that the store does not have.
            KeyNotFound: it keeps the value or the lease of a key that does not exist.
            LeaseNotFound: it uses a lease that does not exist, or that its user may not use.
            LogUnavailable: a restore is not finished.
            RightsChanged: its caller has lost a right since it was checked.
            AccountConflict, InvalidAccount: it is a change of users or roles that is not possible.
            QuotaExceeded: a quota has no room for it.
            RestoreRefused: it is a step of a restore that does not fit the state of the store.
            RecordTooLarge: one of its records fits no batch.
            StoreFull: the store has no room for it.
            TransactionTooLarge: its records fit no batch, it reads or visits too much, or a lease gets too many keys.
        """
        draft, request = self._draft, transaction.request
        if request is not None and request.id in self._requests:
            return self._repeat(request)
        if transaction.auth_revision > 0 or (transaction.auth_revision and self._accounts.is_enabled):
            self._accounts.require_current(transaction.user, transaction.auth_revision)
        if draft.scanned_keys + draft.scanned_changes >= BATCH_SCAN_KEYS:
            return None
        if draft.deletion_work_bytes >= DELETION_WORK_BYTES:
            return None
        lock, locks = transaction.lock, self._plan_locks
        if lock is not None and locks is not None:
            is_held = locks.apply(transaction.user, lock, self._now)
            if not is_held or not (transaction.then or transaction.conditions):
                last_revision = locks.find_last_revision(lock.ranges) if is_held and lock.ranges else 0
                return LockResult(self.revision, is_held, last_plan_revision=last_revision)
        request_bytes = 0 if request is None else request_bound_bytes(request)
        records_before, size_before = len(draft.entries), draft.size_bytes
        self._writer.begin(self.revision, request_bytes, transaction.user)
        self._read_keys = self._read_bytes = 0
        self._scanned_keys_limit = draft.scanned_keys + SCAN_LIMIT_KEYS
        succeeded = self._all_hold(transaction.conditions)
        operations: tuple[Operation, ...] = transaction.then if succeeded else transaction.otherwise
        first = operations[0] if len(operations) == 1 else None
        is_rare = type(first) is not Put and type(first) is not Branch  # for a struct, a failing `isinstance` is slow
        if is_rare and isinstance(first, RestoreStep):
            return self._add_restore_step(first)
        if self._restore is not None and not self._restore.is_finished:
            raise LogUnavailable(RESTORING)
        if is_rare and isinstance(first, AccountChange):
            return self._add_account_change(first)
        results: tuple[OperationResult, ...] = ()
        steps: tuple[StepResult, ...] | None = None
        try:
            if type(first) is Branch:
                planner = BranchPlanner(draft, self._writer, self._past_views, self._map_revision)
                outcome = planner.run(first, transaction)
                if outcome is None:
                    return None
                succeeded, steps = outcome
            elif type(first) is RaiseRevision:
                results = (None,)
                if first.revision > self.revision:
                    draft.write_compaction(Revision(first.revision))
            else:
                results = tuple([self._run(operation, transaction) for operation in operations])
            if draft.leases_that_lost_keys:
                self._end_leases_without_keys()
            if draft.quota_ledger is not None:
                draft.quota_ledger.check(transaction.user)
            self._check_limits(size_before, may_exceed=not draft.creates_key_or_lease)
        except ReplicaError:
            draft.undo()
            raise
        room_bytes = self._room_bytes - self._requests_bytes - request_bytes
        if draft.entries_bytes > room_bytes or draft.logged_bytes > room_bytes + ORIGIN_LIMIT_BYTES:
            if records_before or self._requests:
                draft.undo()  # it fits an empty batch, but not the rest of this one
                return None
            draft.leave_out_users(room_bytes + ORIGIN_LIMIT_BYTES)
        if draft.has_changed_keys:
            self.revision = Revision(self.revision + 1)
            if lock is not None and locks is not None:
                locks.note_write(transaction.user, lock, self.revision)
        elif type(first) is RaiseRevision:
            self.revision = Revision(max(self.revision, first.revision))
        if request is not None:
            self._requests[request.id] = RecordedRequest(self.revision, request.id, request.fingerprint, succeeded)
            self._requests_bytes += request_bytes
        has_records = len(draft.entries) > records_before
        if steps is None:
            return TransactionResult(self.revision, succeeded, results, has_records)
        return BranchResult(self.revision, succeeded, (), has_records, False, steps)

    def _add_restore_step(self, step: RestoreStep) -> WriteResult | None:
        """Plan a step of a restore as `add` does. It is the first transaction of its batch, so it sees only the map."""
        if not self.is_empty:
            return None
        planner = RestorePlanner(self._store, self._accounts, self._draft, self._writer, self._restore)
        limit_bytes = self._room_bytes + ORIGIN_LIMIT_BYTES
        try:
            is_done = planner.run(step)
            self._writer.require_fits_empty_batch(COPIED_REQUEST_BYTES * len(planner.requests))
            self._check_limits(self._store.size_bytes, may_exceed=True)  # the original may have been that large
            if isinstance(step, LoadBackup) and self._draft.logged_bytes > limit_bytes:
                raise TransactionTooLarge("the keys do not fit one batch with their users and times; load fewer keys")
        except ReplicaError:
            self._draft.undo()
            raise
        self._draft.leave_out_users(limit_bytes)
        self.revision, self._restore = planner.revision, planner.restore
        self._requests = {request.id: request for request in planner.requests}
        return TransactionResult(self.revision, is_done, (), bool(self.entries))

    def _add_account_change(self, change: AccountChange) -> WriteResult | None:
        """Plan a change of users or roles as `add` does. It is the first transaction of its batch."""
        if not self.is_empty:
            return None
        planned = plan_account_change(
            self._accounts, change, room_bytes=self._room_bytes, record_growth_bytes=self._draft.record_growth_bytes
        )
        for entry in planned.entries:
            self._draft.append(entry)
        return TransactionResult(self.revision, planned.is_done, (), bool(self.entries))

    def add_rewrite(self, key: bytes, value: bytes | None, *, position: Position) -> None:
        """Give a foreign record the next revision. The map is at `position`. Do not mix this with `add`."""
        self.revision = Revision(self.revision + 1)
        self._draft.append(Entry(key, value, build_rev(self.revision, None)))
        self._rewrites_below = position

    def add_own_records(self, entries: list[Entry], *, repeats: bool = False) -> None:
        """Add the store's own records and repeats, whatever the store's limits are. Do not mix this with `add`."""
        self._repeats = repeats
        for entry in entries:
            if entry.key.startswith(LEASE_KEY_PREFIX):  # a lease counts for the size
                self._draft.write_lease(parse_lease_key(entry.key), decode_lease(entry.value or b""))
            else:
                self._draft.append(entry)

    def batch_header(self, term: Term, *, batch: int, standbys: tuple[str, ...] = ()) -> BatchHeader:
        """Return the header of this batch."""
        self._assert_dense_revisions()
        requests = tuple(self._requests.values())
        epoch = self._timers.checkpoint_epoch if self._timers is not None and self._has_checkpoints else 0
        count, below, repeats = len(self.entries), self._rewrites_below, self._repeats
        return BatchHeader(term, batch, count, self.revision, requests, standbys, below, epoch, repeats=repeats)

    def _assert_dense_revisions(self) -> None:
        """Assert that the records continue the map's revision, and end at the batch's.

        A skip of revisions begins with a control record, which has no revision. Restores and repeats keep theirs.
        """
        assert self.revision >= self._map_revision, "a leader never lowers the revision"
        if not self.entries:
            assert self.revision == self._map_revision, "a new revision has a record"
        elif not self._repeats and (self._restore is None or self._restore.is_finished):
            first, last = self.entries[0].rev, self.entries[-1].rev
            assert first is None or revision_of(first) == self._map_revision + 1, "a batch takes the next revision"
            assert last is None or revision_of(last) == self.revision, "a batch ends at the revision of its header"

    def _repeat(self, request: RequestId) -> WriteResult:
        """Return the result of a request whose id is already in this batch."""
        first = self._requests[request.id]
        if first.fingerprint != request.fingerprint:
            return RequestMismatch()
        return TransactionResult(first.revision, first.succeeded, repeated=True)

    def _all_hold(self, conditions: tuple[Condition, ...]) -> bool:
        return all(holds(condition, self._draft.get_visible(condition.key)) for condition in conditions)

    def _run(self, operation: Operation, transaction: Transaction) -> OperationResult:
        if isinstance(operation, Put):
            self._put(operation, transaction)
        elif isinstance(operation, Delete):
            return self._delete(operation)
        elif isinstance(operation, Get):
            return self._get(operation)
        elif isinstance(operation, Compact):
            self._compact(operation.revision)
        elif isinstance(operation, (Branch, RaiseRevision, RestoreStep, AccountChange)):
            raise InvalidTransaction(f"a {type(operation).__name__} must be the only operation of its transaction")
        else:
            return self._run_on_lease(operation, transaction)
        return None

    def _run_on_lease(self, operation: LeaseOperation, transaction: Transaction) -> LeaseState | None:
        if isinstance(operation, GrantLease):
            self._grant(operation.lease, operation.ttl_seconds, transaction, None)
        elif isinstance(operation, KeepLeaseAlive):
            return self._keep_alive(operation.lease, transaction)
        elif isinstance(operation, DescribeLease):
            lease = self._writer.require_lease(operation.lease, None if operation.of_any_user else transaction)
            return self._describe_lease(operation.lease, lease, tuple(self._draft.keys_of_lease(operation.lease)))
        elif isinstance(operation, ReadLeaseTtl):
            return self._describe_lease(operation.lease, self._writer.require_lease(operation.lease, None), ())
        elif isinstance(operation, RevokeLease):
            self._writer.require_lease(operation.lease, transaction, moves_end=True)
            self._end_lease(operation.lease)
        elif isinstance(operation, ExpireLease):
            self._expire(operation.lease)
        elif isinstance(operation, CheckpointLease):
            self._checkpoint(operation.lease)
        else:
            assert_never(operation)
        return None

    # --- keys ---

    def _put(self, put: Put, transaction: Transaction) -> None:
        lease_id = put.lease
        if lease_id and put.ttl_seconds:
            self._grant(lease_id, put.ttl_seconds, transaction, put.key)
        elif lease_id:
            self._writer.require_lease(lease_id, transaction)
        self._writer.put(put.key, put.value, lease_id)

    def _delete(self, delete: Delete) -> int:
        if delete.is_prefix:
            keys = self._find_keys(delete.key, limit=self._room_bytes // self._draft.bound_bytes(delete.key, None))
            self._writer.require_fits_empty_batch(sum(self._draft.bound_bytes(key, None) for key in keys))
        else:
            keys = [] if self.has_leader and self._draft.get_visible(delete.key) is None else [delete.key]
        for key in keys:
            self._writer.delete(key)
        return len(keys)

    def _get(self, get: Get) -> list[Item]:
        items: list[Item] = []
        for key in self._find_keys(get.key, limit=READ_LIMIT_KEYS) if get.is_prefix else [get.key]:
            found = self._draft.get_visible(key)
            if found is not None:
                value = b"" if get.keys_only else found[1]
                items.append((key, found[0], value))
                self._read_keys += 1
                self._read_bytes += len(key) + len(value)
        if self._read_keys > READ_LIMIT_KEYS or self._read_bytes > READ_LIMIT_BYTES:
            raise TransactionTooLarge(
                f"the transaction reads more than {READ_LIMIT_KEYS} keys or {READ_LIMIT_BYTES} bytes; use a list"
            )
        return items

    def _find_keys(self, prefix: bytes, *, limit: int) -> list[bytes]:
        keys = self._draft.find_keys(prefix, limit=limit)
        if self._draft.scanned_keys > self._scanned_keys_limit:
            raise TransactionTooLarge(
                f"the prefixes of the transaction cover more than {SCAN_LIMIT_KEYS} keys together"
            )
        return keys

    def _compact(self, revision: int) -> None:
        compact_revision = self._draft.compact_revision
        check_revision(revision, revision=self.revision, compact_revision=compact_revision)
        if revision > compact_revision:
            self._draft.write_compaction(Revision(revision))
        elif revision:  # as in etcd, a store without a compaction accepts 0
            raise RevisionCompacted(f"the store is already compacted at revision {compact_revision}")

    # --- leases ---

    def _grant(self, lease_id: LeaseId, ttl_seconds: int, transaction: Transaction, key: bytes | None) -> None:
        """Grant a lease. If it is made for a key, it ends with its last key."""
        if self._draft.get_lease(lease_id) is not None:
            raise InvalidTransaction(f"the lease {lease_id} exists already; use a new Idempotency-Key")
        ledger = self._draft.quota_ledger
        quota = "" if ledger is None else ledger.choose_payer(transaction.user, key)
        source = FROM_ACCOUNT if transaction.auth_revision > 0 else ""
        lease = Lease(ttl_seconds, transaction.user, ends_when_empty=key is not None, quota=quota, source=source)
        if self._timers is not None and self._timers.outlasts_interval(lease_id, lease, self._now):
            lease, self._has_checkpoints = self._timers.add_checkpoint(lease, ttl_seconds, self._now), True
        self._draft.write_lease(lease_id, lease)

    def _keep_alive(self, lease_id: LeaseId, transaction: Transaction) -> LeaseState:
        """Extend the lease. This is not undone if the batch fails, because a lease may last longer than promised."""
        lease = self._writer.require_lease(lease_id, transaction, moves_end=True)
        if self._timers is not None and not self._draft.has_ended(lease_id):
            self._timers.extend(lease_id, self._now + lease.ttl_seconds)
        # A checkpoint of another epoch goes too, because the next leader may continue an earlier one.
        if lease.checkpoint_epoch and (self._timers is None or not self._timers.renew(lease_id, lease)):
            self._draft.write_lease(lease_id, lease.without_checkpoint())
        return LeaseState(lease.ttl_seconds, float(lease.ttl_seconds))

    def _describe_lease(self, lease_id: LeaseId, lease: Lease, keys: tuple[bytes, ...]) -> LeaseState:
        deadline = self._find_deadline(lease_id)
        if deadline is not None:
            remaining_seconds = max(0.0, deadline - self._now)
        else:
            remaining_seconds = float(
                lease.ttl_seconds if self._timers is None else self._timers.recorded_seconds(lease)
            )
        return LeaseState(lease.ttl_seconds, remaining_seconds, keys)

    def _expire(self, lease_id: LeaseId) -> None:
        """End a lease, unless it has ended or got a keepalive since its timer ran out. Delete the keys of an orphan."""
        deadline = self._find_deadline(lease_id)
        is_orphan = lease_id in self._store.leases.orphans and self._draft.get_lease(lease_id) is None
        if is_orphan or (deadline is not None and deadline <= self._now):
            self._end_lease(lease_id)

    def _checkpoint(self, lease_id: LeaseId) -> None:
        timers, lease, deadline = self._timers, self._draft.get_lease(lease_id), self._find_deadline(lease_id)
        if timers is None:
            return
        if lease_id == NO_LEASE:
            self._draft.append(encode_lease_clock(timers.record_clock(self._now), timers.checkpoint_epoch))
        elif lease is not None and timers.is_clock_due and lease_id in timers.renewed:
            self._draft.write_lease(lease_id, lease.without_checkpoint())
        elif lease is not None and deadline is not None:
            remaining_seconds = max(0, math.ceil(deadline - self._now))
            if remaining_seconds < timers.recorded_seconds(lease):
                self._draft.write_lease(lease_id, timers.add_checkpoint(lease, remaining_seconds, self._now))
                self._has_checkpoints = True

    def _find_deadline(self, lease_id: LeaseId) -> float | None:
        """Return the deadline of a lease; None if its timer has not started, or if this batch has ended the lease.

        The batch may also have granted the id again. Then the timer still belongs to the old lease.
        """
        return None if self._timers is None or self._draft.has_ended(lease_id) else self._timers.deadline(lease_id)

    def _end_lease(self, lease_id: LeaseId) -> None:
        for key in self._draft.keys_of_lease(lease_id):
            self._writer.delete(key)
        self._draft.write_lease(lease_id, None)

    def _end_leases_without_keys(self) -> None:
        if not self.has_leader:  # the lease expires when there is a leader again
            return
        for lease_id in self._draft.leases_that_lost_keys:
            lease = self._draft.get_lease(lease_id)
            if lease is not None and lease.ends_when_empty and not self._draft.deletion_bytes(lease_id):
                self._draft.write_lease(lease_id, None)

    # --- limits ---

    def _check_limits(self, size_before: int, *, may_exceed: bool) -> None:
        self._writer.require_fits_empty_batch()
        size_bytes, max_bytes = self._draft.size_bytes, self._store.max_bytes
        if size_bytes <= size_before or size_bytes <= max_bytes:
            if not may_exceed:
                self._store.refused_bytes = 0
            return
        if may_exceed:
            max_bytes += max_bytes // 10
        if size_bytes > max_bytes:
            self._store.refused_bytes = size_bytes - size_before
            raise StoreFull(
                f"the store has {size_before} bytes, and the write would add {size_bytes - size_before}; its limit is "
                f"{max_bytes}; delete keys, or raise maxBytes"
            )

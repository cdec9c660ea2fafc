"""Run a `Branch` on the draft of a batch, in etcd's three phases.

1. All compares select the steps (`core/reads/compares.py`).
2. The selected steps are checked, in order: their revisions, their leases, and the keys whose value or lease they keep.
3. The steps run in order. A `Range` without a revision sees the writes before it.

The first two phases see the state before the transaction. After an error, `core/writes/batch_planner.py` undoes the
changes.
"""

from typing import Final, final

from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.lease.lease_records import lease_key
from sharedlogkv_replica.core.reads.compares import SCAN_LIMIT_KEYS, SelectedSteps
from sharedlogkv_replica.core.reads.ranges import KeyView, RangeScan, check_revision
from sharedlogkv_replica.core.records import LeaseId, Revision
from sharedlogkv_replica.core.revisions import lease_of
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.writes.branch_rules import (
    BRANCH_READ_LIMIT_BYTES,
    BRANCH_READ_LIMIT_KEYS,
    DELETION_WORK_BYTES,
    deletion_work_bytes,
    is_known,
)
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    DeleteRange,
    DeleteResult,
    Item,
    Range,
    RangeResult,
    StepResult,
    Update,
    UpdateResult,
)
from sharedlogkv_replica.core.writes.draft import Draft
from sharedlogkv_replica.core.writes.record_writer import RecordWriter
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import HistoryGone, KeyNotFound, RevisionCompacted, TransactionTooLarge

ATOMIC_LIMIT_KEYS: Final = 20_000
"""A deletion that may stop is atomic if it fits a batch, and has at most this many keys. It may return all
of them: a result has room for `BRANCH_READ_LIMIT_KEYS` items and as many steps in every release."""

UNDO_LIMIT_EVENTS: Final = 100_000
"""Limit of the events that the leader undoes to read the past revisions of one transaction. All later writes wait
for this work."""

CHANGE_SCAN_LIMIT_KEYS: Final = 1_000_000
"""Limit of `Draft.scanned_changes` for one transaction. Each range looks at all changed keys of the batch."""


@final
class BranchPlanner:
    """Plans one `Branch`, after `RecordWriter.begin`.

    Args:
        draft: the draft of the batch.
        writer: writes to this draft.
        past_views: the past states of the map; None if it has no history.
        map_revision: revision of the map, without the batch.
    """

    def __init__(
        self, draft: Draft, writer: RecordWriter, past_views: PastViews | None, map_revision: Revision
    ) -> None:
        self._draft = draft
        self._writer = writer
        self._past_views = past_views
        self._map_revision = map_revision
        self._read_keys = self._read_bytes = 0
        self._scanned_keys_limit = draft.scanned_keys + SCAN_LIMIT_KEYS
        self._scanned_changes_limit = draft.scanned_changes + CHANGE_SCAN_LIMIT_KEYS

    def run(self, branch: Branch, transaction: Transaction) -> tuple[bool, tuple[StepResult, ...]] | None:
        """Return whether the compares held, and the results of the steps.

        Return None, with the draft unchanged, if a past revision that the steps read is not available yet.

        Raises:
            FutureRevision, RevisionCompacted, KeyNotFound, LeaseNotFound: a step does not fit the state of the store.
            RecordTooLarge, TransactionTooLarge: a limit is exceeded.
        """
        selection = SelectedSteps(branch, self._draft)
        self._count_visits(selection.visited_keys)
        past_revisions: list[int] = []
        for step in selection.steps:
            if isinstance(step, Update):
                self._check_update(step, transaction)
            elif isinstance(step, Range) and step.revision:
                compact_revision = self._draft.compact_revision
                check_revision(step.revision, revision=self._writer.revision, compact_revision=compact_revision)
                if step.revision > 0:
                    past_revisions.append(step.revision)
        views = self._find_views(past_revisions) if past_revisions else {}
        if views is None:
            return None
        results: list[StepResult] = []
        for step in selection.steps:
            if isinstance(step, Update):
                results.append(self._update(step))
            elif isinstance(step, DeleteRange):
                results.append(self._delete(step))
            else:
                results.append(self._read(step, views.get(step.revision, self._draft)))
        return selection.succeeded, selection.nest(results)

    def _check_update(self, update: Update, transaction: Transaction) -> None:
        if (update.keeps_value or update.keeps_lease) and self._draft.get_visible(update.key) is None:
            raise KeyNotFound(f"the key {update.key[:80]!r} does not exist, so it has no value or lease to keep")
        if update.lease and not update.keeps_lease:
            self._writer.require_lease(update.lease, transaction)

    def _find_views(self, revisions: list[int]) -> dict[int, KeyView] | None:
        """Return the state at each revision; None if one is in this batch, or if its view needs further steps."""
        wanted, past_views = [Revision(revision) for revision in sorted(set(revisions))], self._past_views
        if past_views is None:
            raise RevisionCompacted(f"the leader has no history, and can't read revision {wanted[0]}")
        if wanted[-1] > self._map_revision:
            return None
        limit = min(UNDO_LIMIT_EVENTS, past_views.max_keys)  # the cache must keep all views until the last is built
        if sum(past_views.count_events_after(revision) for revision in wanted) > limit:
            raise TransactionTooLarge(
                f"more than {limit} changes came after the revisions that the transaction reads; read them in a "
                "request without writes"
            )
        views: dict[int, KeyView] = {}
        for revision in wanted:
            try:
                view = past_views.at(revision)
            except HistoryGone as error:
                raise RevisionCompacted(str(error)) from error
            if view is None:
                return None
            views[revision] = view
        return views

    @property
    def _revision(self) -> Revision:
        """Revision of the store after the steps so far."""
        return Revision(self._writer.revision + self._draft.has_changed_keys)

    def _update(self, update: Update) -> UpdateResult:
        key, value, lease_id = update.key, update.value, update.lease
        found = self._draft.get_visible(key)
        previous: Item | None = None
        if found is not None:
            value = found[1] if update.keeps_value else value
            lease_id = lease_of(found[0]) if update.keeps_lease else lease_id
            if update.returns_previous:
                previous = (key, found[0], found[1])
                self._count_read(key, found[1])
        self._writer.put(key, value, lease_id)
        return UpdateResult(self._revision, previous)

    def _delete(self, delete: DeleteRange) -> DeleteResult:
        items, next_key = self._find_deletions(delete)
        for key, _, _ in items:
            self._writer.delete(key)
        return DeleteResult(self._revision, len(items), items if delete.returns_previous else [], next_key)

    def _find_deletions(self, delete: DeleteRange) -> tuple[list[Item], bytes | None]:
        """Return the items to delete, and the key at which the deletion stops if it does.

        Clients rely on one revision for a range that fits a batch. So only a larger range is split by its work.
        """
        draft, key = self._draft, delete.key
        entries = [(key, draft.get_visible(key))] if delete.end == ONE_KEY else draft.scan_visible(key, delete.end)
        items: list[Item] = []
        size_bytes, work_bytes, emptied_leases = 0, 0, set[LeaseId]()
        part: tuple[list[Item], bytes] | None = None  # the result if the range turns out to be too large
        for key, found in entries:
            self._count_visits(1)
            if found is None:
                continue
            size_bytes += self._draft.bound_bytes(key, None)
            if delete.may_stop:
                size_bytes += self._find_lease_end_bytes(found, emptied_leases)
                work_bytes += deletion_work_bytes(len(found[1]))
            if delete.may_stop and items:
                if part is None and work_bytes > DELETION_WORK_BYTES:
                    part = items.copy(), key
                    if delete.is_continued or draft.count(delete.key, delete.end) > ATOMIC_LIMIT_KEYS:
                        return part
                if size_bytes > self._writer.free_bytes:
                    return part or (items, key)
            elif not delete.may_stop:
                self._writer.require_fits_empty_batch(size_bytes)
            rev, value = found
            if delete.returns_previous:
                value = b"" if is_known(rev, delete.known_revision) else value
                self._count_read(key, value, ATOMIC_LIMIT_KEYS if delete.may_stop else BRANCH_READ_LIMIT_KEYS)
            items.append((key, rev, value))
        self._count_visits(0)  # even an empty range has looked at all changed keys
        return items, None

    def _find_lease_end_bytes(self, found: Versioned, known: set[LeaseId]) -> int:
        """Return the room for the record that ends the key's lease, if it may end with the key and is not `known`."""
        lease_id = lease_of(found[0])
        if not lease_id or lease_id in known:
            return 0
        known.add(lease_id)
        lease = self._draft.get_lease(lease_id)
        return self._draft.bound_bytes(lease_key(lease_id), None) if lease is not None and lease.ends_when_empty else 0

    def _read(self, query: Range, view: KeyView) -> RangeResult:
        scan = RangeScan(query, self._revision)
        result: RangeResult | None = None
        while result is None:
            visited_before = scan.visited_keys
            result = scan.advance(view)
            self._count_visits(scan.visited_keys - visited_before)
        for key, _, value in result.items:
            self._count_read(key, value)
        return result

    def _count_visits(self, count: int) -> None:
        draft = self._draft
        draft.scanned_keys += count
        if draft.scanned_keys > self._scanned_keys_limit:
            raise TransactionTooLarge(f"the ranges of the transaction cover more than {SCAN_LIMIT_KEYS} keys together")
        if draft.scanned_changes > self._scanned_changes_limit:
            raise TransactionTooLarge("the transaction has too many ranges for the number of keys that it changes")

    def _count_read(self, key: bytes, value: bytes, limit_keys: int = BRANCH_READ_LIMIT_KEYS) -> None:
        self._read_keys += 1
        self._read_bytes += len(key) + len(value)
        if self._read_keys > limit_keys or self._read_bytes > BRANCH_READ_LIMIT_BYTES:
            raise TransactionTooLarge(
                f"the transaction returns more than {limit_keys} keys or {BRANCH_READ_LIMIT_BYTES} bytes; "
                "read them in a request without writes"
            )

"""Read a `Range`, or a `Branch` without writes, at the replica that has received it.

A reader begins at the present revision of the map, and makes one bounded step in each call of `advance`. The map may
change between two steps, because later steps read a `PastView`. So a large read is long work (`aio/long_work.py`), and
its size needs no limit.
"""

from typing import Final, final

from sharedlogkv_replica.core.changes.past_view import PastView, PastViews
from sharedlogkv_replica.core.reads.compares import SelectedSteps
from sharedlogkv_replica.core.reads.ranges import STEP_KEYS, RangeScan, check_revision
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.tenants.shares import NO_TENANT
from sharedlogkv_replica.core.writes.branches import Branch, Range, RangeResult, StepResult
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.errors import HistoryGone, Overloaded, RevisionCompacted, TransactionTooLarge

ITEM_MEMORY_BYTES: Final = 160
"""Approximate memory of a collected item, which shares its key and value with the map."""

SPARE_ITEMS: Final = 100_000
"""The ranges of a `Branch` together may collect this many items more than the store has keys."""


@final
class RangeReader:
    """Reads one range.

    Args:
        query: the range.
        views: the states of the map.
        revision: the present revision of the map.
        compact_revision: revision of the last `Compact`.
        tenant: the tenant that waits for the views.

    Raises:
        FutureRevision, RevisionCompacted: see `check_revision`.
    """

    def __init__(
        self, query: Range, views: PastViews, *, revision: Revision, compact_revision: Revision, tenant: str = NO_TENANT
    ) -> None:
        self._is_past = query.revision > 0
        if self._is_past:
            check_revision(query.revision, revision=revision, compact_revision=compact_revision)
        self.scan: Final = RangeScan(query, revision)
        self._views = views
        self._tenant = tenant
        self._restarts = views.history.restarts
        self._revision = Revision(query.revision) if self._is_past else revision

    @property
    def held_bytes(self) -> int:
        """Approximate memory of the items that were collected so far."""
        return ITEM_MEMORY_BYTES * self.scan.held_items

    @property
    def needs_past_view(self) -> bool:
        """True if the next step reads the past, which may take long even for one key."""
        return self._revision != self._views.history.revision

    def advance(self) -> RangeResult | None:
        """Make one step. Return the result; None if further steps are needed.

        Raises:
            RevisionCompacted: the history does not reach back to the revision that the query names.
            Overloaded: the query names no revision, and the history no longer reaches back to the first step.
        """
        view = self._find_view()
        return None if view is None else self.scan.advance(view)

    def _find_view(self) -> Store | PastView | None:
        views = self._views
        try:
            if views.history.restarts != self._restarts:  # the revision may stand for another state now
                raise HistoryGone(self._revision, views.history.oldest_revision)
            return views.at(self._revision, self._tenant)
        except HistoryGone as error:
            if self._is_past:
                raise RevisionCompacted(str(error)) from error
            raise Overloaded("the store has changed too much while the range was read; read it in pages") from error


@final
class BranchReader:
    """Reads a `Branch` that `only_reads`. The compares are evaluated at once. See `RangeReader` for the arguments.

    Raises:
        FutureRevision, RevisionCompacted: see `check_revision`.
        TransactionTooLarge: the compares visit too many keys.
    """

    def __init__(
        self,
        branch: Branch,
        views: PastViews,
        *,
        revision: Revision,
        compact_revision: Revision,
        tenant: str = NO_TENANT,
    ) -> None:
        self._selection = SelectedSteps(branch, views.store)
        self._revision = revision
        self._limit_items = len(views.store) + SPARE_ITEMS
        self._finished_items = 0
        self._readers: list[RangeReader] = []
        self._results: list[StepResult] = []
        for step in self._selection.steps:
            assert isinstance(step, Range), "the branch only reads"
            if step.revision < 0:  # etcd accepts this only outside of a transaction
                check_revision(step.revision, revision=revision, compact_revision=compact_revision)
            self._readers.append(
                RangeReader(step, views, revision=revision, compact_revision=compact_revision, tenant=tenant)
            )

    @property
    def held_bytes(self) -> int:
        """Approximate memory of the items that were collected so far."""
        at = len(self._results)
        current_bytes = self._readers[at].held_bytes if at < len(self._readers) else 0
        return ITEM_MEMORY_BYTES * self._finished_items + current_bytes

    def advance(self) -> BranchResult | None:
        """Make one step. Return the result; None if further steps are needed.

        Raises:
            RevisionCompacted, Overloaded: see `RangeReader.advance`.
            TransactionTooLarge: the ranges return the same keys too often.
        """
        results, visited_keys = self._results, 0
        while len(results) < len(self._readers):
            if visited_keys >= STEP_KEYS:
                return None
            reader = self._readers[len(results)]
            is_long = reader.needs_past_view
            result = reader.advance()
            if result is None:
                return None
            results.append(result)
            visited_keys += STEP_KEYS if is_long else reader.scan.visited_keys
            self._finished_items += reader.scan.held_items
            if self._finished_items > self._limit_items:
                raise TransactionTooLarge(f"the transaction reads more than {self._limit_items} keys")
        return BranchResult(self._revision, self._selection.succeeded, steps=self._selection.nest(results))

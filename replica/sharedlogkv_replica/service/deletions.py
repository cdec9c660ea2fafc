"""Deletes a range of any size. If its deletions exceed one batch of the log, it is deleted in parts, in key order.

Each part is short work (`DELETION_WORK_BYTES`), and other writes run in between.

The previous values may be far larger than a message from the leader. So this replica first reads them from its own map,
which copies no large value. The leader then returns only the values that have changed since.
"""

from bisect import bisect_left
from operator import itemgetter
from typing import final

from sharedlogkv_replica.core.reads.readers import ITEM_MEMORY_BYTES
from sharedlogkv_replica.core.writes.branch_rules import is_known, steps_bound_bytes
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    DeleteRange,
    DeleteResult,
    Item,
    Range,
    RangeResult,
)
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.errors import OutcomeUnknown
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard


@final
class Deletion:
    """One deletion.

    The protocol runs the branch of `build_read` if there is one, and passes its result to `note_read`. Then it writes
    `next_part`, and passes its result to `add`, until that returns the total.

    Attributes:
        held_bytes: approximate memory of the deleted items, if the caller has asked for them.
    """

    def __init__(self, guard: Guard, call: Call, step: DeleteRange) -> None:
        self.held_bytes = 0
        self._guard = guard
        self._call = call
        self._step = step
        self._next_key = step.key
        self._deleted = 0
        self._previous: list[Item] = []
        self._known: list[Item] = []  # in key order
        self._known_revision = 0

    def build_read(self) -> Branch | None:
        """Return the branch that reads the previous values; None if the leader's result has room for them."""
        step = self._step
        return Branch((), (Range(step.key, step.end),)) if step.returns_previous and step.end != ONE_KEY else None

    def note_read(self, result: BranchResult) -> None:
        """Keep the result of `build_read`."""
        found = result.steps[0]
        assert isinstance(found, RangeResult), "the step was a range"
        self._known, self._known_revision = found.items, result.revision
        self.held_bytes += ITEM_MEMORY_BYTES * len(found.items)

    def next_part(self) -> Branch:
        """Return the branch that deletes the next keys. Raises `AccessDenied` if the credentials are invalid now."""
        self._guard.admit_again(self._call)
        step = self._step
        part = DeleteRange(
            self._next_key,
            step.end,
            step.returns_previous,
            may_stop=True,
            known_revision=self._known_revision,
            is_continued=self._deleted > 0,
        )
        return Branch((), (part,))

    def add(self, result: BranchResult) -> DeleteResult | None:
        """Return the result of the whole deletion, with the revision of its last part; None if keys remain."""
        part = result.steps[0]
        assert isinstance(part, DeleteResult), "the step was a deletion"
        self._deleted += part.deleted
        if part.previous:
            self._previous += [self._complete(item) for item in part.previous]
            self.held_bytes += steps_bound_bytes(result.steps)
        if part.next_key is None:
            return DeleteResult(result.revision, self._deleted, self._previous)
        self._next_key = part.next_key
        return None

    def _complete(self, item: Item) -> Item:
        """Return a deleted item with its value, which the leader may have left out."""
        key, rev, _ = item
        if not is_known(rev, self._known_revision):
            return item
        known = self._known
        at = bisect_left(known, key, key=itemgetter(0))
        if at == len(known) or known[at][0] != key or known[at][1] != rev:
            raise OutcomeUnknown("a restore or a foreign record came in between, so the previous values are unknown")
        return known[at]

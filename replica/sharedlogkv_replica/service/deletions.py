"""Deletes a range of any size. If it exceeds the limits of a transaction, it is deleted in parts, in key order."""

from typing import final

from sharedlogkv_replica.core.writes.branch_rules import steps_bound_bytes
from sharedlogkv_replica.core.writes.branches import Branch, DeleteRange, DeleteResult, Item
from sharedlogkv_replica.core.writes.transactions import BranchResult
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard


@final
class Deletion:
    """One deletion. The protocol writes `next_part`, and passes its result to `add`, until that returns the total.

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

    def next_part(self) -> Branch:
        """Return the branch that deletes the next keys. Raises `AccessDenied` if the credentials are invalid now."""
        self._guard.admit_again(self._call)
        return Branch((), (DeleteRange(self._next_key, self._step.end, self._step.returns_previous, may_stop=True),))

    def add(self, result: BranchResult) -> DeleteResult | None:
        """Return the result of the whole deletion, with the revision of its last part; None if keys remain."""
        part = result.steps[0]
        assert isinstance(part, DeleteResult), "the step was a deletion"
        self._deleted += part.deleted
        if part.previous:
            self._previous += part.previous
            self.held_bytes += steps_bound_bytes(result.steps)
        if part.next_key is None:
            return DeleteResult(result.revision, self._deleted, self._previous)
        self._next_key = part.next_key
        return None

"""Evaluate the compares of a `Branch`, which select its steps. They all see the state before the transaction."""

from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.reads.ranges import KeyView
from sharedlogkv_replica.core.records import lease_number
from sharedlogkv_replica.core.revisions import FOREIGN_REV, lease_of, parse_rev
from sharedlogkv_replica.core.storage.store import Versioned
from sharedlogkv_replica.core.writes.branches import (
    ONE_KEY,
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    NestedResult,
    Range,
    Relation,
    StepResult,
    Update,
)
from sharedlogkv_replica.errors import TransactionTooLarge

SCAN_LIMIT_KEYS: Final = 50_000
"""Limit of the keys that one transaction visits in one turn of the event loop. Each visit counts, because overlapping
ranges could visit the same keys a hundred times."""


@final
class SelectedSteps:
    """The steps of `branch` that run if the store has the state `view`.

    Attributes:
        succeeded: True if the compares of the outermost branch hold.
        steps: the steps in their order, with the selected steps of each nested branch in its place.
        visited_keys: number of keys that the compares of ranges have visited.

    Raises:
        TransactionTooLarge: the compares visit more than `SCAN_LIMIT_KEYS` keys.
    """

    def __init__(self, branch: Branch, view: KeyView) -> None:
        self.steps: Final[list[Range | Update | DeleteRange]] = []
        self.visited_keys = 0
        self._branch = branch
        self._outcomes: list[bool] = []  # of each branch that runs, in the order in which they begin
        self._select(branch, view)
        self.succeeded: Final = self._outcomes[0]

    def nest(self, results: list[StepResult]) -> tuple[StepResult, ...]:
        """Return the results of the outermost branch, given one result for each of `steps`."""
        if len(self._outcomes) == 1:
            return tuple(results)
        return _nest(self._branch, iter(self._outcomes), iter(results)).steps

    def _select(self, branch: Branch, view: KeyView) -> None:
        succeeded = all(self._holds(compare, view) for compare in branch.compares)
        self._outcomes.append(succeeded)
        for step in branch.then if succeeded else branch.otherwise:
            if isinstance(step, Branch):
                self._select(step, view)
            else:
                self.steps.append(step)

    def _holds(self, compare: Compare, view: KeyView) -> bool:
        if compare.end == ONE_KEY:
            return _holds_for_key(compare, view.get_visible(compare.key))
        is_empty = True
        for _, found in view.scan_visible(compare.key, compare.end):
            self.visited_keys += 1
            if self.visited_keys > SCAN_LIMIT_KEYS:
                raise TransactionTooLarge(f"the compares cover more than {SCAN_LIMIT_KEYS} keys together")
            if found is not None:
                is_empty = False
                if not _holds_for_key(compare, found):
                    return False
        return not is_empty or _holds_for_key(compare, None)


def _nest(branch: Branch, outcomes: Iterator[bool], results: Iterator[StepResult]) -> NestedResult:
    succeeded = next(outcomes)
    steps = branch.then if succeeded else branch.otherwise
    nested = [_nest(step, outcomes, results) if isinstance(step, Branch) else next(results) for step in steps]
    return NestedResult(succeeded, tuple(nested))


def _holds_for_key(compare: Compare, found: Versioned | None) -> bool:
    """Return whether `compare` holds for a key with this header and value. It never holds for a foreign record."""
    target: CompareTarget = compare.target
    if found is None:
        return target != CompareTarget.VALUE and _has_relation(compare.relation, -compare.number)
    rev, value = found
    if rev == FOREIGN_REV:
        return False
    if target == CompareTarget.VALUE:
        return _has_relation(compare.relation, 0 if value == compare.value else 1 if value > compare.value else -1)
    if target == CompareTarget.LEASE:
        return _has_relation(compare.relation, lease_number(lease_of(rev)) - compare.number)
    modified, created, version = parse_rev(rev)
    number = modified if target == CompareTarget.MOD else created if target == CompareTarget.CREATE else version
    return _has_relation(compare.relation, number - compare.number)


def _has_relation(relation: Relation, difference: int) -> bool:
    if relation == Relation.EQUAL:
        return difference == 0
    if relation == Relation.NOT_EQUAL:
        return difference != 0
    return difference > 0 if relation == Relation.GREATER else difference < 0

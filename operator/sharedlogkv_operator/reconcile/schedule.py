"""Decides when the next pass over a resource runs."""

from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.reasons import Mark, Reason, select
from sharedlogkv_operator.core.model.backup_status import Backup
from sharedlogkv_operator.core.model.conditions import Condition
from sharedlogkv_operator.core.model.outcome import Outcome
from sharedlogkv_operator.reconcile.settled import SettledStore

SOON_SECONDS: Final = 5.0
"""Delay while a pass waits for a change that no watch reports, such as a replica catching up."""

BUSY_SECONDS: Final = 1.0
"""Delay after a pass that had to yield to other passes."""

ANNOTATION_RETRY_SECONDS: Final = 1.0
"""Delay between two attempts at a request that was made with an annotation."""

RETRY_REASONS: Final = frozenset(select(Mark.RETRY))
"""Problems that are retried with a back-off."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a pass, for the work queue.

    Attributes:
        conditions: the conditions in the status; None if the resource is gone.
        backs_off: True to retry after a growing delay.
        after_seconds: otherwise, the delay until the next pass or check; None for the resync interval.
        was_tried: False if the pass yielded to other passes. It then does not reset the back-off.
        has_kept_topic: True if the resource is gone, and its topic stays despite `reclaimPolicy: Delete`.
        last_backup: the last good backup, for the metrics.
        settled: set if the store is settled, so that a check can replace the next pass.
    """

    conditions: tuple[Condition, ...] | None
    backs_off: bool = False
    after_seconds: float | None = None
    was_tried: bool = True
    has_kept_topic: bool = False
    last_backup: Backup | None = None
    settled: SettledStore | None = None


def schedule(outcome: Outcome, conditions: tuple[Condition, ...]) -> Result:
    """Return the result of a pass that had this outcome and wrote these conditions."""
    reasons = {condition.reason for condition in conditions}
    if reasons & {reason.value for reason in RETRY_REASONS}:
        return Result(conditions, backs_off=True)
    # No watch event announces the progress of a replica, the end of an election, or the removal of an old child.
    is_reconciling = any(found.type == "Reconciling" and found.status.value == "True" for found in conditions)
    is_changing = is_reconciling or bool(reasons & {Reason.NO_LEADER.value, Reason.ENCRYPTION_KEY_MISSING.value})
    return Result(conditions, after_seconds=outcome.requeue_seconds or (SOON_SECONDS if is_changing else None))

"""Notices that a log has lost its end while no replica ran that could have seen it.

The operator remembers how far the log has come: position P, term T and revision R. Later passes compare this with a
*writer*: a leader whose lease holds, or a replica without a leader that serves. Other replicas may be anywhere in the
log, so they prove no loss. A term is the offset of its claim, and a leader has applied its claim and no later one. So T
is the last claim below P, and each of these observations is impossible in an intact log:

| the writer has | because |
|---|---|
| a position of at least P, and a revision below R | revisions never fall |
| a term between T and P | no claim was there |
| the term T, and a position below P | this leader was at P before |
| a term below T, and a position of at least P | it would have applied the claim T |

The second row still holds when the log has grown again. Without a leader, or while no replica runs, the only sign is a
log that ends below P. A broker that has lost its partition unknowingly reports such an end too, so `may_end_early` says
when the end counts.
"""

from collections.abc import Collection

import msgspec

from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject


class Progress(ApiStruct, frozen=True):
    """`status.progress`: a point that the log has reached. `term` is None if no leader was asked."""

    topic_id: str
    position: int = 0
    revision: int = 0
    term: int | None = None


def read_progress(status: ReplicaStatus) -> Progress:
    """Return the point that a replica's map has reached. It has a term only if the replica leads."""
    # Without a leader, a skip may be above the revision: the replicas do not fill a very large gap.
    revision = max(status.store.revision or 0, status.store.skipped_to or 0)
    term = status.leader.term if status.leader.is_leading else None
    return Progress(status.log.id or "", status.log.position, revision, term)


def parse_progress(status: JsonObject) -> Progress | None:
    """Return `status.progress`, or None if the status has none."""
    return msgspec.convert(status.get("progress"), Progress | None)


def recall_progress(recorded: Progress | None, seen: Progress | None, *, topic_id: str) -> Progress:
    """Return the point that the bound topic must have reached.

    Args:
        recorded: the point in the status. If it is of a former topic, the new topic must continue its revisions.
        seen: the point after the last pass of this process. It may have a higher position than `recorded`.
        topic_id: id of the bound topic.
    """
    if recorded is None or recorded.topic_id != topic_id:
        return Progress(topic_id, revision=0 if recorded is None else recorded.revision)
    is_newer = seen is not None and _differs_only_in_position(recorded, seen) and seen.position > recorded.position
    return seen if seen is not None and is_newer else recorded


def choose_recorded_progress(recorded: Progress | None, seen: Progress) -> Progress | None:
    """Return the point for the status. Heartbeats alone do not change it, so an idle store causes no writes."""
    if recorded is None:
        return seen if seen.position else None
    return recorded if _differs_only_in_position(recorded, seen) and seen.position >= recorded.position else seen


def find_writer(reports: Collection[ReplicaStatus]) -> ReplicaStatus | None:
    """Return the report that shows the present log. Return None if no replica writes, or if two replicas lead."""
    writers = [report for report in reports if report.is_writer]
    if sum(report.leader.is_leading for report in writers) > 1:
        return None
    return max(writers, key=lambda report: report.log.position, default=None)


def compare_progress(known: Progress, writer: ReplicaStatus) -> tuple[Progress, bool]:
    """Return the point to remember from now on, and True if the log has lost `known` without a skip after it."""
    seen = read_progress(writer)
    if writer.store.has_skipped(known.revision):
        return seen, False
    if _contradicts(known, seen):
        return seen, True
    return seen if seen.position >= known.position else known, False


def may_end_early(known: Progress, reports: Collection[ReplicaStatus], *, is_replica_silent: bool) -> bool:
    """Return True if an end below `known` would mean a loss that no replica handles.

    A replica that has reached the position notices a loss itself. A ready replica that does not answer may be there.
    """
    is_refuted = any(
        max(report.log.position, report.log.end) >= known.position or report.store.has_skipped(known.revision)
        for report in reports
    )
    return known.position > 0 and not is_refuted and not is_replica_silent


def _contradicts(known: Progress, seen: Progress) -> bool:
    has_arrived = seen.position >= known.position
    if has_arrived and seen.revision < known.revision:
        return True
    if known.term is None or seen.term is None:
        return False
    if seen.term == known.term:
        return not has_arrived
    return has_arrived if seen.term < known.term else seen.term < known.position


def _differs_only_in_position(one: Progress, other: Progress) -> bool:
    return (one.topic_id, one.term, one.revision) == (other.topic_id, other.term, other.revision)

"""Tells which revisions the replicas must skip, so that no revision gets a second meaning (ADR 22).

| loss | the replicas learn of it |
|---|---|
| the whole topic | at their start, from `lostRevision` of the new binding |
| the log's end (`core.model.log_progress`) | from a report, which is repeated while the binding has `pendingSkip` |
| the same, in a suspended store | also at their start, because a new pod template restarts nothing then |
| the log's beginning | from a report, once the last replica with the old keys is gone |

`lostRevision` is never removed from a binding, because that would restart the replicas.
"""

from collections.abc import Iterable
from datetime import datetime
from typing import Final

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.log_progress import parse_progress
from sharedlogkv_operator.core.model.pods import may_serve, read_first_offset
from sharedlogkv_operator.core.model.resource import Resource, TopicBinding, WriteMode

LEADERLESS_MARGIN: Final = 100_000
"""Stands for the writes after the operator's last look. A leader skips a billion revisions by itself. Without a leader,
each skipped revision costs an empty record."""


def estimate_last_revision(seen_revision: int, write_mode: WriteMode) -> int:
    """Return the revision to report for a lost log that the operator has last seen at `seen_revision`."""
    return max(1, seen_revision) + (LEADERLESS_MARGIN if write_mode is WriteMode.LEADERLESS else 0)


def find_lost_revision(resource: Resource) -> int | None:
    """Return `lostRevision` for a topic that replaces the bound topic; None if the replicas need none.

    A leader skips revisions when it takes a copy over. If the topic is no copy after all, `core.model.log_progress`
    notices its low revision.
    """
    former, write_mode = resource.binding, resource.spec.write_mode
    if former is None or write_mode is WriteMode.READ_ONLY:
        return None
    if write_mode is WriteMode.LEADER and resource.annotations.get(constants.ACCEPT_LOSS_ANNOTATION) != former.id:
        return None
    progress = parse_progress(resource.status)
    last_revision = estimate_last_revision(progress.revision if progress else 0, write_mode)
    return max(last_revision, former.lost_revision or 0, former.pending_skip or 0)


def add_pending_skip(binding: TopicBinding, revision: int) -> TopicBinding:
    """Return the binding after revisions up to `revision` were found lost."""
    return structs.replace(binding, pending_skip=max(1, revision, binding.pending_skip or 0))


def may_have_old_keys(pods: Iterable[JsonObject], binding: TopicBinding, *, now: datetime) -> bool:
    """Return True if a replica from before the accepted loss of the beginning may still have clients.

    A client that lists the keys there after the skip would keep the lost keys.
    """
    return any(may_serve(pod, now=now) and read_first_offset(pod) < (binding.first_offset or 0) for pod in pods)


def describe_pending_skip(binding: TopicBinding, obstacle: str) -> Finding:
    """Return the problem of a binding with `pendingSkip`. `obstacle` says why the skip waits, and may be empty."""
    text = (
        f"topic {binding.name} has lost records, and the replicas have not skipped the revisions up to "
        f"{binding.pending_skip} yet"
    )
    return Finding(Reason.WRITES_LOST, f"{text}: {obstacle}" if obstacle else text)

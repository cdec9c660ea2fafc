"""Describes the content of a replica's map, so that a move can compare its source with its copy (`core/content.py`)."""

from sharedlogkv_replica.core.content import hash_content
from sharedlogkv_replica.replication.state.applied_state import AppliedState


def describe_content(state: AppliedState) -> str:
    """Return the hash of the map's content. An unfinished copy has the hash of its source once it is complete."""
    return hash_content(state.store, state.accounts, find_content_revision(state))


def find_content_revision(state: AppliedState) -> int:
    """Return the revision of the content. It is 0 if offsets number the changes, because reads add some."""
    restore, revisions = state.parts.restore, state.parts.revisions
    if restore is not None and restore.source is not None and not restore.is_finished:
        return restore.source.content_revision
    return revisions.revision + bool(state.store.foreign.pending) if revisions.is_numbered_by_leader else 0

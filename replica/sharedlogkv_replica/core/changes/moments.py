"""Finds the revision of a moment in the history, whose events are in the order of the log's clock."""

from bisect import bisect_right
from typing import NamedTuple

from sharedlogkv_replica.core.changes.history import History, revision_of_event
from sharedlogkv_replica.core.packed_origins import time_of
from sharedlogkv_replica.core.records import Revision


class Moment(NamedTuple):
    """A time by the log's clock, in ms since the epoch."""

    time_ms: int


def find_revision_at(history: History, moment: Moment) -> Revision | None:
    """Return the revision after which the changes are later than `moment`; None if the history can't tell.

    It can tell if it has a change with a known time up to the moment, or all changes since the moment.
    """
    events = history.events
    numbers = range(events.number_after(history.oldest_revision), events.end)
    earlier = bisect_right(numbers, moment.time_ms, key=lambda number: time_of(events.get(number)[4]))
    if events.damaged_through > history.oldest_revision:
        return None
    if not earlier:
        return history.oldest_revision if not history.oldest_revision or _has_begun(history, moment) else None
    last = events.get(numbers[earlier - 1])
    return revision_of_event(last) if time_of(last[4]) else None


def find_state_at(history: History, moment: Moment) -> Revision | None:
    """Return the revision whose state a scan of the log would find for `moment`; None if only a scan can tell."""
    events, revision = history.events, find_revision_at(history, moment)
    if revision is None or history.clock.is_passed_twice(moment.time_ms):
        return None
    if revision == history.oldest_revision and not _has_begun(history, moment):
        return None
    last = events.number_after(revision) - 1  # a later foreign record counts as a part of this revision
    return None if last >= events.first and time_of(events.get(last)[4]) > moment.time_ms else revision


def _has_begun(history: History, moment: Moment) -> bool:
    return 0 < history.clock.history_begins_ms <= moment.time_ms and not history.clock.is_passed_twice(moment.time_ms)

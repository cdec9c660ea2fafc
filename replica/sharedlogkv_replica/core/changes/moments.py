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

    It can tell if it has a change with a known time up to the moment, or if it has all changes of the store.
    """
    events = history.events
    numbers = range(events.number_after(history.oldest_revision), events.end)
    earlier = bisect_right(numbers, moment.time_ms, key=lambda number: time_of(events.get(number)[4]))
    if events.damaged_through > history.oldest_revision:
        return None
    if not earlier:
        return None if history.oldest_revision else history.oldest_revision
    last = events.get(numbers[earlier - 1])
    return revision_of_event(last) if time_of(last[4]) else None

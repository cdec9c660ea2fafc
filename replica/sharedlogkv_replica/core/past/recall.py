"""Reads a past state, or past changes, from the history in memory. The results have the form of a scan's results.

Both generators do a step's work for each item, and the map may change between two items. They raise `HistoryGone` once
the history lacks their revision.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from sharedlogkv_replica.core.access.authorization import KeyRange, key_end
from sharedlogkv_replica.core.changes.history import History, is_undo_only, revision_of_event
from sharedlogkv_replica.core.changes.past_view import PastViews
from sharedlogkv_replica.core.packed_origins import PackedOrigin, time_of, user_of
from sharedlogkv_replica.core.past.past_scan import Change
from sharedlogkv_replica.core.records import Origin, Revision

STEP_RECORDS: Final = 250
STEP_BYTES: Final = 256 << 10
"""After this many records, or values of this size, a read of the past lets other work run."""


def recall_state(views: PastViews, revision: Revision, key_range: KeyRange, tenant: str) -> Iterator[list[Change]]:
    """Yield the keys of a range at `revision`."""
    start, end = key_range
    while True:
        changes, size_bytes = list[Change](), 0
        if (view := views.at(revision, tenant)) is not None:
            for count, (key, found) in enumerate(view.scan_visible_with_origins(start, end), start=1):
                if found is not None:
                    changes.append(Change(key, found[0], found[1], unpack_origin(found[2])))
                    size_bytes += len(found[1])
                if count == STEP_RECORDS or size_bytes >= STEP_BYTES:
                    start = key_end(key)
                    break
            else:
                yield changes
                return
        yield changes


def recall_changes(
    history: History, after: Revision, until: Revision, ranges: Sequence[KeyRange]
) -> Iterator[list[Change]]:
    """Yield the changes in `ranges` between two revisions. A step may end inside a transaction."""
    events = history.events
    number, end = events.number_after(after), events.number_after(until)
    while number < end:
        history.require_events(after, with_previous=False)
        changes, size_bytes = list[Change](), 0
        for event in events.read(number, min(number + STEP_RECORDS, end)):
            key, rev, value, _, origin = event
            number, after = number + 1, Revision(revision_of_event(event) - 1)
            if not is_undo_only(event) and any(low <= key and (high is None or key < high) for low, high in ranges):
                changes.append(Change(key, rev, value, unpack_origin(origin)))
                if (size_bytes := size_bytes + len(value or b"")) >= STEP_BYTES:
                    break
        history.require_undamaged(after)
        yield changes


def unpack_origin(origin: PackedOrigin) -> Origin:
    """Return the origin of a `Change`."""
    return Origin(user_of(origin), time_of(origin), 0)

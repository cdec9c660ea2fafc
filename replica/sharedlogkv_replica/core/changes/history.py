"""The history: the latest changes of the map, in memory. It serves watches, long polls and reads of past revisions.

The history has every event after `oldest_revision`. A read from an earlier revision raises `HistoryGone`. It
never returns a part of the events. tests/models/Watch.tla checks this rule.

`oldest_revision` rises in these cases:

| case | the history begins |
|---|---|
| It exceeds its size limit, and the room that deletions have freed (`freed_room.py`). | after the oldest transactions |
| A gap in the offsets may hide records (`completeness.py`). | after the gap; with a leader, after the next batch |
| The store is taken over or restored, or offsets begin to number its changes. | at this revision |
| The store skips revisions, because the log has lost records. | at the new revision |
| The events of a snapshot turn out to be wrong (`history_check.py`). | at the present revision |

A replica that starts from a peer gets the donor's history (`core/snapshot/history.py`). A replay fills the history from
the log, in which compaction leaves no gap among young records. So a watch can move to such a replica if its last
revision is younger than the topic's `min.compaction.lag.ms`. An older watch can move if its keys have not changed
(`quiet_ranges.py`).

**Previous values.** An event also has the value that it replaced. After a gap, the map may have lacked this value until
the follower had caught up. The headers `slkv-rev` show whether it was the right one. If they don't,
`oldest_exact_revision` rises. Past reads and previous values reach only as far back as this revision.

**Merged revisions.** On a topic with a short compaction lag, every gap may hide records, and watches would end all the
time. There a running replica keeps its history. It merges all revisions that it applies at once across a gap, and
watches show them as one transaction. So they show the differences between consistent states, but not every change.

**Foreign records** have no revision, so watches only show the leader's rewrite (`core/storage/foreign_records.py`). But
reads show a foreign record at once, and the later pages of a list must not lose it. So past reads count it as a part of
the last transaction before it. The history has *undo-only events* for this purpose, which watches skip.

Compaction may remove a foreign record, or the value before it. A replica that reads the log later does not know the
removed value. Its past reads may lack the key until the rewrite, and the rewrite's event has no previous value.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from operator import itemgetter
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.changes.deletions import Deletions
from sharedlogkv_replica.core.changes.event_list import CHUNK_EVENTS, UNDO_ONLY, Chunk, EventList
from sharedlogkv_replica.core.changes.log_clock import LogClock
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, is_successor, revision_of
from sharedlogkv_replica.core.storage.store import Event, WithOrigin
from sharedlogkv_replica.errors import HistoryGone

DEFAULT_LIMIT_BYTES: Final = 256 << 20
KEEPS_NONE: Final = 1 << 61
"""Above every revision."""

_TRIM_SHARE: Final = 64  # a full history drops this part of its limit at once, so that it does not drop for each batch


class MergedRevisions(NamedTuple):
    """The revisions above `after` and up to `last`, which the map applied at once.

    `may_lack_records` is False if all gaps among them were too young for compaction.
    """

    after: Revision
    last: Revision
    may_lack_records: bool


def revision_of_event(event: Event) -> Revision:
    """Return the revision of an event."""
    return revision_of(event[1])


def is_undo_only(event: Event) -> bool:
    """Return whether an event only serves past reads."""
    return event[1].endswith(UNDO_ONLY)


@final
class History:
    """The events of the map, in log order.

    Attributes:
        limit_bytes: limit of `size_bytes`, apart from the exceptions of `trim`.
        has_every_change: False if the topic has a short compaction lag, so that revisions may be merged.
        events: the events. Readers ignore those at or below `oldest_revision`.
        size_bytes: upper bound of the memory that the events take beside the map.
        revision: revision of the map.
        oldest_revision: the history has all events after this revision.
        previous_unreliable_through: the events up to this revision may have a wrong previous value.
        restarts: number of calls of `restart`. After a restart, a revision may have other events than before.
        hidden_by_foreign: for each key with a foreign record, the value that the key had before.
        deletions: the deleted keys. They outlast the events.
        merged: the merged revisions, in ascending order.
        clock: the times of the map's records. It outlasts the events.
    """

    def __init__(self, limit_bytes: int = DEFAULT_LIMIT_BYTES, *, chunk_events: int = CHUNK_EVENTS) -> None:
        self.limit_bytes = limit_bytes
        self.has_every_change = True
        self.events: Final = EventList(chunk_events)
        self.size_bytes = 0
        self.revision = self.oldest_revision = self.previous_unreliable_through = Revision(0)
        self.hidden_by_foreign: Final[dict[bytes, WithOrigin | None]] = {}
        self.deletions = Deletions()
        self.clock = LogClock()
        self.restarts = 0
        self.merged: Final[list[MergedRevisions]] = []

    # --- reading ---

    @property
    def oldest_exact_revision(self) -> Revision:
        """The oldest revision at which the state of the store is known."""
        return self._next_exact_revision(self.oldest_revision)

    def require_events(self, revision: Revision, *, with_previous: bool) -> None:
        """Raise `HistoryGone` unless all events after `revision` are known, with their previous values if needed."""
        if revision < self.oldest_revision:
            raise HistoryGone(revision, self.oldest_exact_revision if with_previous else self.oldest_revision)
        if with_previous:
            self.require_previous(revision)

    def require_previous(self, revision: Revision) -> None:
        """Raise `HistoryGone` unless the previous values of the next events are the values at `revision`."""
        if self._next_exact_revision(revision) > revision:
            raise HistoryGone(revision, self._next_exact_revision(max(revision, self.oldest_revision)))

    def require_undamaged(self, revision: Revision) -> None:
        """Raise `HistoryGone` if a read after `revision` may have met a malformed chunk. Call it after the read."""
        if revision < self.events.damaged_through:
            raise HistoryGone(revision, self.revision)

    def is_creation(self, revision: Revision) -> bool:
        """Return whether a change that has a revision of its own is known to have replaced no value."""
        before = Revision(revision - 1)
        if before < self.oldest_revision or revision > self.revision or self._next_exact_revision(before) > before:
            return False
        number = self.events.number_after(before)
        if before < self.events.damaged_through:
            return False
        if number == self.events.end:  # the deletion of a missing key has no event
            return True
        event = self.events.get(number)
        return revision_of_event(event) > revision or event[3] is None

    def _next_exact_revision(self, revision: Revision) -> Revision:
        """Return the first revision from `revision` on at which the map lacked no record."""
        revision = max(revision, self.previous_unreliable_through)
        merged = self._find_merged(revision) if self.merged else None
        return merged.last if merged is not None and merged.may_lack_records else revision

    def visible_at(self, revision: Revision) -> Revision:
        """Return the revision at which the map first showed `revision`. It is higher if they were merged."""
        merged = self._find_merged(revision) if self.merged else None
        return revision if merged is None else merged.last

    def _find_merged(self, revision: Revision) -> MergedRevisions | None:
        at = bisect_left(self.merged, revision, key=itemgetter(1))
        return self.merged[at] if at < len(self.merged) and self.merged[at].after < revision else None

    # --- changing ---

    def add(self, events: list[Event], revision: Revision) -> None:
        """Add the events that have brought the map to `revision`. Call `trim` afterwards."""
        self.events.extend(events)
        self.size_bytes = self.events.size_bytes
        self.revision = revision

    def add_merged(self, merged: MergedRevisions) -> None:
        """Note that the map has applied these revisions at once, across a gap."""
        self.merged.append(merged)

    def verify_previous(self, events: list[Event]) -> None:
        """Check the previous values of a leader's events, applied while the map may have lacked records.

        An undo-only event always fails the check, because a foreign record has no header that names its predecessor.
        """
        for event in reversed(events):
            _, rev, value, previous, _ = event
            previous_rev = None if previous is None else previous[0]
            if is_undo_only(event) or not is_successor(rev, previous_rev, deletes=value is None):
                self.previous_unreliable_through = max(self.previous_unreliable_through, revision_of(rev))
                return

    def convert_foreign(self, events: list[Event], is_foreign: Sequence[bool]) -> list[Event]:
        """Return the next events of the map, with undo-only events in place of the foreign records.

        A foreign record becomes an undo-only event at the revision of the last ordinary record.

        An ordinary record that replaces a foreign value becomes two events. Past reads use the first, which is
        undo-only and has the foreign value as its previous value. Watches use the second, which has the last ordinary
        value instead.
        """
        hidden, converted = self.hidden_by_foreign, list[Event]()
        last_revision = revision_of_event(self.events.get(self.events.end - 1)) if len(self.events) else 0
        revision = max(self.oldest_revision, last_revision)
        undo_only_rev = b"%d%b" % (revision, UNDO_ONLY)
        for (key, rev, value, previous, origin), foreign in zip(events, is_foreign, strict=True):
            if not foreign:
                undo_only_rev = b"%d%b" % (revision_of(rev), UNDO_ONLY)
            if key in hidden:
                replaced = None if previous is None else (FOREIGN_REV, previous[1], previous[2])
                converted.append((key, undo_only_rev, value, replaced, origin))
            elif foreign:
                converted.append((key, undo_only_rev, value, previous, origin))
                hidden[key] = previous
            if not foreign:
                converted.append((key, rev, value, hidden.pop(key, previous), origin))
        return converted

    def trim(self, kept_after: int = KEEPS_NONE, *, extra_bytes: int = 0) -> None:
        """Drop the oldest transactions beyond the limit and `extra_bytes`, but none after the revision `kept_after`."""
        while (excess_bytes := self.size_bytes - self.limit_bytes - extra_bytes) > 0:
            cut = self.events.find_cut(excess_bytes + self.limit_bytes // _TRIM_SHARE)
            revision = revision_of_event(self.events.get(cut))
            if revision > kept_after:
                self.forget_through(Revision(kept_after))
                return
            self._drop(max(cut + 1, self.events.number_after(revision)), revision)

    def forget_through(self, revision: Revision) -> None:
        """Drop the events up to and including `revision`."""
        self._drop(self.events.number_after(revision), revision)

    def _drop(self, end: int, revision: Revision) -> None:
        self.events.drop_before(end)
        self.size_bytes = self.events.size_bytes
        del self.merged[: bisect_right(self.merged, revision, key=itemgetter(1))]
        self.oldest_revision = max(self.oldest_revision, revision)
        self.clock.history_begins_ms = self.clock.last_ms

    def restart(self, revision: Revision) -> list[Chunk]:
        """Begin again at `revision`, which the map has now. Return the dropped chunks, which take long to free."""
        self.restarts += 1
        self.merged.clear()
        self.clock.history_begins_ms = self.clock.last_ms
        self.size_bytes = 0
        self.revision = self.oldest_revision = self.previous_unreliable_through = revision
        return self.events.clear()

"""The history: the latest changes of the map, in memory. It serves watches, long polls and reads of past revisions.

The history has every event after `oldest_revision`. Whoever needs an earlier one gets `HistoryGone`, never a part of
the events. tests/models/Watch.tla checks this rule. `oldest_revision` rises in these cases:

| case | the history begins |
|---|---|
| It exceeds its size limit. | after the oldest transactions |
| A gap in the offsets may hide records (`core/completeness.py`). | after the gap; with a leader, after the next batch |
| The store is taken over, or offsets begin to number its changes. | at this revision |

A new replica fills the history during its replay. Compaction leaves no gap among young records. So a watch can move to
a new replica if its last revision is younger than the topic's `min.compaction.lag.ms`.

**Previous values.** An event also has the entry that it replaced. After a gap, the map may have lacked this entry until
it was complete again. The headers `slkv-rev` show whether it was the right one. If they don't, `oldest_exact_revision`
rises. Past reads and previous values reach only as far back as this revision.

**Steps.** On a topic with a short compaction lag, every gap may hide records, and watches would end all the time. There
a running replica keeps its history. All records that it applies at once across a gap form a *step*, which watches show
as one transaction. So they show the differences between consistent states, but not every change.

**Foreign records** have no revision, and so no event (`core/foreign_records.py`). The leader's rewrite has one.
If compaction has replaced an entry by a foreign record, a replica that reads the log later does not know this entry.
Its past reads lack the key until the rewrite, and the event of the rewrite has no previous entry.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from operator import itemgetter
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import is_successor, revision_of
from sharedlogkv_replica.core.store import Event, Versioned
from sharedlogkv_replica.errors import HistoryGone

DEFAULT_LIMIT_BYTES: Final = 256 << 20

EVENT_OVERHEAD_BYTES: Final = 300
"""Approximate memory of an event, beside its key and its previous value. The new value belongs to the map, or to the
next event of the key."""

_TRIM_SHARE: Final = 64  # a full history drops this part of its limit at once, so that it does not drop for each batch


class Step(NamedTuple):
    """The revisions above `after` and up to `last`, which the map applied at once.

    `may_lack_records` is False if all gaps in the step were too young for compaction.
    """

    after: Revision
    last: Revision
    may_lack_records: bool


def revision_of_event(event: Event) -> Revision:
    """Return the revision of an event."""
    return revision_of(event[1])


def index_after(events: Sequence[Event], revision: Revision) -> int:
    """Return the index of the first event after `revision`."""
    return bisect_right(events, revision, key=revision_of_event)


@final
class History:
    """The events of the map, in log order.

    Attributes:
        limit_bytes: limit of `size_bytes`.
        is_complete: False if the topic has a short compaction lag, so that the history may have steps.
        events: the events. Those up to `oldest_revision` don't count.
        size_bytes: approximate memory of the events.
        revision: revision of the map.
        oldest_revision: the history has all events after this revision.
        unverified_revision: the events up to this revision may have a wrong previous entry.
        hidden_by_foreign: for each key with a foreign record, the entry that the key had before.
    """

    def __init__(self, limit_bytes: int = DEFAULT_LIMIT_BYTES) -> None:
        self.limit_bytes = limit_bytes
        self.is_complete = True
        self.events: Final[list[Event]] = []
        self.size_bytes = 0
        self.revision = self.oldest_revision = self.unverified_revision = Revision(0)
        self.hidden_by_foreign: Final[dict[bytes, Versioned | None]] = {}
        self._steps: list[Step] = []

    # --- reading ---

    @property
    def oldest_exact_revision(self) -> Revision:
        """The oldest revision at which the state of the store is known."""
        return self._next_exact_revision(self.oldest_revision)

    def require_events(self, revision: Revision, *, with_previous: bool) -> None:
        """Raise `HistoryGone` unless all events after `revision` are known, with their previous entries if needed."""
        if revision < self.oldest_revision:
            raise HistoryGone(revision, self.oldest_exact_revision if with_previous else self.oldest_revision)
        if with_previous:
            self.require_previous(revision)

    def require_state(self, revision: Revision) -> None:
        """Raise `HistoryGone` unless the state of the store at `revision` is known."""
        self.require_events(revision, with_previous=True)

    def require_previous(self, revision: Revision) -> None:
        """Raise `HistoryGone` unless the previous entries of the next events are the entries at `revision`."""
        if self._next_exact_revision(revision) > revision:
            raise HistoryGone(revision, self._next_exact_revision(max(revision, self.oldest_revision)))

    def _next_exact_revision(self, revision: Revision) -> Revision:
        """Return the first revision from `revision` on at which the map lacked no record."""
        revision = max(revision, self.unverified_revision)
        step = self._find_step(revision) if self._steps else None
        return step.last if step is not None and step.may_lack_records else revision

    def visible_at(self, revision: Revision) -> Revision:
        """Return the revision at which the map first showed the changes of `revision`: the last one of their step."""
        step = self._find_step(revision) if self._steps else None
        return revision if step is None else step.last

    def _find_step(self, revision: Revision) -> Step | None:
        at = bisect_left(self._steps, revision, key=itemgetter(1))
        return self._steps[at] if at < len(self._steps) and self._steps[at].after < revision else None

    # --- changing ---

    def add(self, events: list[Event], revision: Revision) -> None:
        """Add the events that have brought the map to `revision`. Call `trim` afterwards."""
        size_bytes = 0
        for event in events:
            size_bytes += _size_bytes(event)
        self.size_bytes += size_bytes
        self.events.extend(events)
        self.revision = revision

    def add_step(self, step: Step) -> None:
        """Note that the map has applied these revisions at once, across a gap."""
        self._steps.append(step)

    def verify_previous(self, events: list[Event]) -> None:
        """Check the previous entries of a leader's events, applied while the map may have lacked records."""
        for _, rev, value, previous in reversed(events):
            if not is_successor(rev, None if previous is None else previous[0], deletes=value is None):
                self.unverified_revision = max(self.unverified_revision, revision_of(rev))
                return

    def without_foreign(self, events: list[Event], is_foreign: Sequence[bool]) -> list[Event]:
        """Return the events that have a revision. Their previous entries skip the foreign records."""
        numbered: list[Event] = []
        for (key, rev, value, previous), foreign in zip(events, is_foreign, strict=True):
            if foreign:
                self.hidden_by_foreign.setdefault(key, previous)
            else:
                numbered.append((key, rev, value, self.hidden_by_foreign.pop(key, previous)))
        return numbered

    def trim(self) -> None:
        """Drop the oldest transactions if the history exceeds its limit."""
        if self.size_bytes <= self.limit_bytes:
            return
        excess_bytes = self.size_bytes - self.limit_bytes + self.limit_bytes // _TRIM_SHARE
        at = 0
        while excess_bytes > 0:
            excess_bytes -= _size_bytes(self.events[at])
            at += 1
        self.forget_through(revision_of_event(self.events[at - 1]))

    def forget_through(self, revision: Revision) -> None:
        """Drop the events up to and including `revision`."""
        count = index_after(self.events, revision)
        for event in self.events[:count]:
            self.size_bytes -= _size_bytes(event)
        del self.events[:count]
        del self._steps[: bisect_right(self._steps, revision, key=itemgetter(1))]
        self.oldest_revision = max(self.oldest_revision, revision)

    def restart(self, revision: Revision) -> None:
        """Drop all events, and begin again at `revision`, which the map has now."""
        self.events.clear()
        self._steps.clear()
        self.size_bytes = 0
        self.revision = self.oldest_revision = self.unverified_revision = revision


def _size_bytes(event: Event) -> int:
    previous = event[3]
    return EVENT_OVERHEAD_BYTES + len(event[0]) + (0 if previous is None else len(previous[1]))

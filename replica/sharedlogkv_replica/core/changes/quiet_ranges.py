"""Proves that the keys of a watch have not changed between its revision and the beginning of the history.

Such a watch continues, although the history no longer reaches back to it. A client resumes a watch after the last
revision that it was told, and for a quiet range this may be days ago. tests/models/Watch.tla checks the rules.

A check looks for the last changes of the ranges up to its *point*, where the history began when the check started:

| a key at the point | its last change is |
|---|---|
| exists, and has not changed since | its version in the map |
| exists, and has changed since | the previous version in its next event |
| does not exist | at most the deletions that may lie in the ranges (`deletions.py`) |

A single key in the first row needs no knowledge of deletions.

etcd's Go client resumes a watch that has had no event *at* the revision of its creation, so it asks for the change
before its start. If this is a write of one key, and nothing else has changed, the map still has the whole event. A
watch with `takes_last_write` gets it.

A check takes short steps, and the watches of a feed share it. The map may change between two steps. The check is
*overtaken* once the history has dropped a change of the ranges after the point. Then it proves nothing.
"""

from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.access.authorization import key_end
from sharedlogkv_replica.core.changes.deletions import Deletions
from sharedlogkv_replica.core.changes.feeds import Changes, Feed, Ranges, Watch
from sharedlogkv_replica.core.changes.history import History, revision_of_event
from sharedlogkv_replica.core.changes.history_index import HistoryIndex
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, revision_of
from sharedlogkv_replica.core.storage.store import Event, Store, WithOrigin

STEP_KEYS: Final = 256
"""A step visits about this many keys of the map, and then as many events or blocks of the history."""


@final
class QuietRanges:
    """The checks of one map, for each feed that has needed one."""

    def __init__(self, store: Store, history: History, index: HistoryIndex) -> None:
        self._store = store
        self._history = history
        self._index = index
        self._checks: dict[Feed, _Check] = {}

    def advance(self, watch: Watch) -> tuple[list[Changes], Revision] | None:
        """Take a step for a watch that is behind the history. Return None if it may have missed a change.

        Otherwise return its next changes and its next revision, which stays the same until the check has finished.
        """
        feed, history = watch.feed, self._history
        check = self._checks.get(feed)
        if check is None or (check.is_finished and check.is_overtaken(feed)):
            check = self._checks[feed] = _Check(self._store, history, self._index, feed.ranges)
        after = max(watch.revision, watch.quiet_through)
        last_write_limit = after + 1 if watch.takes_last_write and not watch.with_previous else after
        if check.allows(after, last_write_limit):
            check.step()
        if check.is_overtaken(feed):  # the history may have dropped a previous version that the check needs
            del self._checks[feed]
            may_pass_a_new_check = last_write_limit > check.quiet_through
            return ([], watch.revision) if may_pass_a_new_check else None
        if not check.allows(after, last_write_limit):
            return None
        if not check.is_finished:
            return [], watch.revision
        last = check.last_write
        if last is not None and (revision := revision_of_event(last)) > after:
            return [Changes(revision, revision, [last])], check.quiet_through
        return [], max(after, check.quiet_through)

    def find_last_change(self, ranges: Ranges, until: Revision) -> Iterator[Revision]:
        """Yield after each step a revision from which up to `until` the ranges have not changed. The last is lowest."""
        history, restarts = self._history, self._history.restarts
        check = _Check(self._store, history, self._index, ranges)
        while until <= check.point and history.restarts == restarts and check.allows(until, until):
            if check.quiet_through < max(history.oldest_revision, check.exact_revision):  # it is overtaken
                return
            if check.is_finished:
                last = check.last_write
                yield max(check.other_changes_through, Revision(0) if last is None else revision_of_event(last))
                return
            check.step()
            yield until

    def close(self, feed: Feed) -> None:
        """Forget the check of a feed that no watch uses any more."""
        self._checks.pop(feed, None)

    def clear(self) -> None:
        """Forget all checks, because the history may have missed events."""
        self._checks.clear()


@final
class _Check:
    """Finds the last changes of some ranges up to the point, and the first change after it.

    Attributes:
        last_write: the newest write up to the point that was found so far, without its previous value.
        quiet_through: no change was found after the point, and up to this revision.
        is_finished: True once nothing more can be found.
    """

    def __init__(self, store: Store, history: History, index: HistoryIndex, ranges: Ranges) -> None:
        self.last_write: Event | None = None
        self.quiet_through = history.revision
        self.is_finished = False
        self._store = store
        self._history = history
        self._deletions: Deletions = history.deletions
        self._index = index
        self._ranges = ranges
        self.point = max(history.oldest_revision, self.exact_revision)
        self.other_changes_through = self._deletions.beginning  # upper bound of the changes beside `last_write`
        self._has_later_change = False
        self._steps = self._run()

    @property
    def exact_revision(self) -> Revision:
        """After this revision, the previous versions and the deletions are exact."""
        return max(self._history.previous_unreliable_through, self._deletions.replaced_through)

    def is_overtaken(self, feed: Feed) -> bool:
        """Return whether a watch could no longer continue after `quiet_through`."""
        oldest = min(self._history.oldest_revision, feed.oldest_revision)
        return self.quiet_through < max(oldest, self.exact_revision)

    def allows(self, after: Revision, last_write_limit: int) -> bool:
        """Return False once it is clear that `last_write` is above its limit, or another change is above `after`."""
        last = self.last_write
        return self.other_changes_through <= after and (last is None or revision_of_event(last) <= last_write_limit)

    def step(self) -> None:
        """Continue the check, unless it has finished."""
        self.is_finished = not next(self._steps, False)

    def _run(self) -> Iterator[bool]:
        """Yield True after each step but the last."""
        if len(self._ranges) == 1 and self._ranges[0][1] == key_end(key := self._ranges[0][0]):
            found = self._store.get_visible_with_origin(key)
            if found is not None:
                self._note_write(key, found)
            if self.last_write is not None:
                return
        self._note_deletions()
        yield from self._scan_map()
        self._note_deletions()
        if self._has_later_change:
            yield from self._search_history()
            self._note_deletions()  # the history may have dropped one meanwhile

    def _scan_map(self) -> Iterator[bool]:
        room = STEP_KEYS
        for start, end in self._ranges:
            rest: bytes | None = start
            while rest is not None:
                if room <= 0:
                    yield True
                    room = STEP_KEYS
                count, rest = self._scan_part(rest, end, room)
                room -= max(1, count)

    def _scan_part(self, start: bytes, end: bytes | None, limit: int) -> tuple[int, bytes | None]:
        """Visit up to `limit` keys. Return their number, and the next key if there is one."""
        count = 0
        for key, found in self._store.scan_visible_with_origins(start, end):
            if count == limit:
                return count, key
            self._note_write(key, found)
            count += 1
        return count, None

    def _search_history(self) -> Iterator[bool]:
        events = self._history.events
        first, end = events.number_after(self.point), events.end
        while True:
            room, first = STEP_KEYS, max(first, events.first)
            for numbers, block_end in self._index.search(self._ranges, first, max_new_blocks=1):
                for key, rev, _, previous, _ in events.read_each(numbers) if numbers else []:
                    self._note_change(revision_of(rev))
                    if previous is not None:
                        self._note_write(key, previous)
                first, room = block_end, room - max(1, len(numbers))
                if room <= 0:
                    break
            if first >= end:
                return
            yield True

    def _note_deletions(self) -> None:
        """Note the last two deletions of each span. Older ones may lie at any revision that the history has dropped."""
        unsearchable_through = max(self.point, self._history.oldest_revision)  # it rises while the check runs
        self._note_unknown(self._deletions.known_after)
        for key_range in self._ranges:
            for _, _, newest, earlier in self._deletions.keys.find(key_range):
                self._note_change(newest)
                self._note_change(earlier)
                self._note_unknown(min(earlier, unsearchable_through))

    def _note_write(self, key: bytes, found: WithOrigin) -> None:
        revision, last = revision_of(found[0]), self.last_write
        if found[0] == FOREIGN_REV:
            self._note_unknown(self.point)
        elif revision > self.point:
            self._note_change(revision)
        elif last is None or revision > revision_of_event(last):
            self.last_write = (key, found[0], found[1], None, found[2])
            if last is not None:
                self._note_change(revision_of_event(last))
        elif key != last[0]:
            self._note_change(revision)

    def _note_change(self, revision: Revision) -> None:
        if revision > self.point:
            self._has_later_change = True
            self.quiet_through = min(self.quiet_through, Revision(revision - 1))
        else:
            self._note_unknown(revision)

    def _note_unknown(self, through: Revision) -> None:
        self.other_changes_through = max(self.other_changes_through, through)

"""Reads the changes of a key or a prefix between two points.

A watch supplies the changes that a replica has in memory. Only if older ones are wanted, the replica also scans the log
(`GET /v1/changes`), up to the revision at which the memory begins. Compaction may have left holes there. If new
writes push changes out of the memory before the watch has read them, the log supplies all changes.
"""

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Final, NamedTuple

from sharedlogkv.client.errors import HistoryGone, Refused, Unavailable
from sharedlogkv.client.model import Change, Json, parse_change, parse_time
from sharedlogkv.client.past.change_table import ChangeTable
from sharedlogkv.client.past.sources import Point, Sources, encode_point
from sharedlogkv.client.past.states import scan_state

_NO_END: Final = 1 << 63
_KEPT_USERS: Final = 10
_CAUSES: Final = {
    "compaction": "compaction has removed older changes, but never the last one of a key that exists",
    "restore": "the store was restored from a backup, which has only the last change of each key",
    "take-over": "the store has taken over its topic, which may be a copy",
    "lost-records": "the log has lost older records",
    "hidden": "an admin has hidden older changes (historyStarts)",
}


class Hole(NamedTuple):
    """Changes may be missing up to this revision and time. `cause` says why, in words."""

    revision: int
    time: datetime | None
    cause: str


@dataclass(slots=True)
class Changes:
    """The result of `Past.read_changes`. Iterating yields the changes, oldest first, and can be repeated.

    Attributes:
        table: the changes.
        after: no wanted change after this revision is missing.
        revision: the changes reach up to this revision.
        hole: None if no wanted change is missing at all.
        is_exact: False if a change may merge several transactions, because the topic's compaction lag is short.
        is_reversed: True if `after` is later than `until`, so that no change can be between them.
        has_any: True if any change of the keys was read, wanted or not.
        users: the first few users with changes between the points, wanted or not.
    """

    table: ChangeTable
    after: int = 0
    revision: int = 0
    hole: Hole | None = None
    is_exact: bool = True
    is_reversed: bool = False
    has_any: bool = False
    users: set[str] = field(default_factory=set)

    def __iter__(self) -> Iterator[Change]:
        return iter(self.table)


@dataclass(slots=True)
class ChangeReader:
    """Fills `changes`. `Past.read_changes` describes the other attributes."""

    sources: Sources
    changes: Changes
    after: Point | None
    until: Point | None
    user: str | None
    with_neighbours: bool
    _present: int = 0
    _first_later: int = _NO_END  # the lowest revision of a change after `until`
    _first: int = _NO_END  # the lowest revision of a change after `after`

    async def read(self, newest: int | None) -> Changes:
        """Read the memory, and the log if that is not enough."""
        try:
            unread_through = await self._read_memory()
        except HistoryGone:
            async with self.sources.open_watch(None) as watch:
                unread_through = self._present = watch.revision
            self.changes.table.deselect_through(unread_through)
        if unread_through and not (newest and self.changes.table.find_newest(newest)):
            await self._read_log(unread_through)
        self._set_bounds(newest)
        return self.changes

    async def _read_memory(self) -> int:
        """Read a watch to the present. Return the revision up to which wanted changes may be missing, or 0."""
        if isinstance(self.until, datetime) and (known := await self.sources.recall_revision(self.until)) is not None:
            self.until = known
        if self.after is not None and (known := await self.sources.recall_revision(self.after)) is not None:
            self.after = known
            with contextlib.suppress(HistoryGone):  # a watch from before the history fails only after its first line
                return await self._read_watch(known)
        return await self._read_watch("oldest")

    async def _read_watch(self, start: int | str) -> int:
        """See `_read_memory`."""
        async with self.sources.open_watch(start, previous=self.with_neighbours, progress=True) as watch:
            oldest, self.changes.is_exact = watch.revision, watch.complete
            self.changes.table.deselect_through(oldest)  # from a watch that the history has overtaken
            while (change := await anext(watch)).events:  # The first progress line says that the watch has caught up.
                if not await self._add(change):
                    break
            self._present = watch.revision
        return oldest if start == "oldest" and oldest and await self._may_have_older_changes() else 0

    async def _may_have_older_changes(self) -> bool:
        """Return False if the keys' first change is in memory. Only then a watch from revision 0 gets anywhere."""
        with contextlib.suppress(HistoryGone):
            async with self.sources.open_watch(0, progress=True) as watch:
                return (await anext(watch)).revision == 0  # the replica has not finished its check
        return True

    async def _read_log(self, through: int) -> None:
        """Read the changes up to a revision from the log. If that fails, note a hole."""
        try:
            hole = await self._scan(through)
        except Unavailable as error:
            self.changes.table.deselect_through(through)
            hole = Hole(through, None, f"the log can't be read now: {error}")
        except Refused as error:
            if error.code != "no-such-path":
                raise
            hole = Hole(through, None, "a store of this release remembers no older changes")
        if hole is not None and await self._is_after_start(hole):
            self.changes.hole = hole

    async def _scan(self, through: int) -> Hole | None:
        after, highest = None if self.with_neighbours else encode_point(self.after), 0
        if after is not None and isinstance(self.until, int):
            through = min(through, self.until)
        query = {**self.sources.as_name, "from": after, "to": through, "consistency": "eventual"}
        async with contextlib.aclosing(self.sources.scan("/v1/changes", query)) as lines:
            while "complete" not in (line := await anext(lines)):
                if "events" in line:
                    change = parse_change(line)
                    if change.revision < highest:  # a restore gives a key its old version, and ends its former life
                        self.changes.table.drop_later(change, through=through)
                    highest = max(highest, change.revision)
                    await self._add(change)
        return None if line["complete"] else _parse_hole(line["completeAfter"], through)

    async def _add(self, change: Change) -> bool:
        """Add a change, unless it is after `until`. Return False in this case."""
        changes, revision = self.changes, change.revision
        changes.has_any = True
        is_wanted = await self._is_after_start(change)
        if is_wanted:
            self._first = min(self._first, revision)
        self.until = await self._make_comparable(self.until, change)
        if self.until is not None and is_after(change, self.until):
            self._first_later = min(self._first_later, revision)
            return False
        if is_wanted and change.user is not None and len(changes.users) < _KEPT_USERS:
            changes.users.add(change.user)
        is_wanted = is_wanted and self.user in (None, change.user)
        if is_wanted or self.with_neighbours:
            changes.table.add(change, is_selected=is_wanted)
        return True

    async def _is_after_start(self, change: Change | Hole) -> bool:
        self.after = await self._make_comparable(self.after, change)
        return self.after is None or is_after(change, self.after)

    async def _make_comparable(self, point: Point | None, change: Change | Hole) -> Point | None:
        """Return the point, or its revision by the log if the change has no time, as from an earlier release."""
        if isinstance(point, datetime) and change.time is None:
            return int((await scan_state(self.sources, point)).last_line["revision"])
        return point

    def _set_bounds(self, newest: int | None) -> None:
        """Keep only the `newest` changes, and set the revisions between which the changes are complete."""
        changes, after, until = self.changes, self.after, self.until
        changes.revision = min(self._present, until if isinstance(until, int) else self._first_later - 1)
        if after is not None:
            changes.after = after if isinstance(after, int) else min(self._present, self._first - 1)
            changes.is_reversed = changes.after > changes.revision
        if newest and (first := changes.table.find_newest(newest)) is not None:
            changes.table.deselect_through(first - 1)
            changes.after = first - 1
            if changes.hole is not None and changes.hole.revision < first:
                changes.hole = None
        if changes.hole is not None:
            changes.after = changes.hole.revision


def is_after(change: Change | Hole, point: Point) -> bool:
    """Return whether a change is after a point. A change without a time is after every moment."""
    return change.revision > point if isinstance(point, int) else change.time is None or change.time > point


def _parse_hole(document: Json, through: int) -> Hole:
    """Return the hole of a scan. The memory has all changes after `through`, even if the log lacks some."""
    cause = _CAUSES.get(document["cause"], str(document["cause"]))
    if document["revision"] > through:
        return Hole(through, None, cause)
    return Hole(document["revision"], parse_time(document), cause)

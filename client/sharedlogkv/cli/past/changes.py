"""Reads the changes of a key or a prefix between two points.

A watch supplies the changes that a replica has in memory. Only if older ones are wanted, the replica also scans the log
(`GET /v1/changes`), up to the revision at which the memory begins. Compaction may have left holes there. If new
writes push changes out of the memory before the watch has read them, the log supplies all changes.
"""

import contextlib
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Final, NamedTuple

from sharedlogkv.cli.past.change_table import ChangeTable, open_change_table
from sharedlogkv.cli.past.log_state import find_revision
from sharedlogkv.cli.past.scans import encode_point, read_scan
from sharedlogkv.cli.past.watches import open_watch, open_watch_if_remembered, recall_revision
from sharedlogkv.cli.points import Point, describe_moment
from sharedlogkv.cli.reads import require_revision
from sharedlogkv.cli.scope import Scope
from sharedlogkv.client import Change, Consistency, HistoryGone, Refused, Store, Unavailable, Watch
from sharedlogkv.client.messages import Request
from sharedlogkv.client.model import Json, parse_change, parse_time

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

    def describe(self) -> str:
        """Return the message that says where the complete history begins."""
        time = "" if self.time is None else f" ({describe_moment(self.time, now=datetime.now(UTC))})"
        return f"the history is complete only after revision {self.revision}{time}: {self.cause}"


@dataclass(slots=True)
class Changes:
    """The result of `open_changes`. Iterating yields the changes, oldest first, and can be repeated.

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

    def require_complete(self) -> None:
        """Raise `HistoryGone` if a wanted change may be missing."""
        if self.hole is not None:
            raise HistoryGone(f"history-gone: {self.hole.describe()}")


@contextlib.asynccontextmanager
async def open_changes(
    store: Store,
    scope: Scope,
    *,
    after: Point | None = None,
    until: Point | None = None,
    user: str | None = None,
    newest: int | None = None,
    with_neighbours: bool = False,
    consistency: Consistency | None = None,
) -> AsyncIterator[Changes]:
    """Yield the changes of the keys in `scope` that the caller may read. Their events have no `previous`.

    Args:
        store: the client.
        scope: the keys.
        after: only the changes after this point.
        until: only the changes up to this point.
        user: only the changes of this user.
        newest: only this many of the newest changes.
        with_neighbours: also read the values that the changes have replaced, for `ChangeTable.find_neighbours`.
        consistency: as for `read_with_consistency`.
    """
    await require_revision(store, consistency, max((p for p in (after, until) if isinstance(p, int)), default=None))
    if isinstance(until, datetime) and (known := await recall_revision(store, scope, until, consistency)) is not None:
        until = known
    with open_change_table() as table:
        changes = Changes(table)
        reader = _Reader(store, scope, changes, after=after, until=until, user=user, with_neighbours=with_neighbours)
        unread_through = await reader.read_memory(consistency)
        if unread_through and not (newest and table.find_newest(newest)):
            await reader.read_log(unread_through)
        reader.set_bounds(newest)
        yield changes


class _Bound:
    """A point that changes are compared with."""

    def __init__(self, store: Store, scope: Scope, point: Point) -> None:
        self.point = point
        self._store = store
        self._scope = scope

    async def is_before(self, revision: int, time: datetime | None) -> bool:
        """Return whether a change is after the point. An earlier release sends no time; then the log is asked, once."""
        if isinstance(self.point, datetime):
            if time is not None:
                return time > self.point
            self.point = await find_revision(self._store.transport, self._scope, self.point)
        return revision > self.point


class _Reader:
    """Fills a `Changes`."""

    def __init__(
        self,
        store: Store,
        scope: Scope,
        changes: Changes,
        *,
        after: Point | None,
        until: Point | None,
        user: str | None,
        with_neighbours: bool,
    ) -> None:
        self._store = store
        self._scope = scope
        self._changes = changes
        self._after, self._until = (None if each is None else _Bound(store, scope, each) for each in (after, until))
        self._user = user
        self._with_neighbours = with_neighbours
        self._present = 0
        self._first_later = _NO_END  # the lowest revision of a change after `until`
        self._first = _NO_END  # the lowest revision of a change after `after`

    async def read_memory(self, consistency: Consistency | None) -> int:
        """Read a watch to the present. Return the revision up to which wanted changes may be missing, or 0."""
        try:
            return await self._read_remembered(consistency)
        except HistoryGone:
            async with open_watch(self._store, self._scope, None, consistency=consistency) as watch:
                self._present = watch.revision
            self._changes.table.deselect_through(self._present)
            return self._present

    async def _read_remembered(self, consistency: Consistency | None) -> int:
        options: Json = {"consistency": consistency, "previous": self._with_neighbours, "progress": True}
        if self._after is not None:
            async with open_watch_if_remembered(self._store, self._scope, self._after.point, **options) as watch:
                if watch is not None:
                    self._after.point = watch.revision
                    await self._read_watch(watch)
                    return 0
        async with open_watch(self._store, self._scope, "oldest", **options) as watch:
            oldest = watch.revision
            await self._read_watch(watch)
            return oldest

    async def _read_watch(self, watch: Watch) -> None:
        self._changes.is_exact = watch.complete
        while (change := await anext(watch)).events:  # The first progress line says that the watch has caught up.
            if not await self._add(change):
                break
        self._present = watch.revision

    async def read_log(self, through: int) -> None:
        """Read the changes up to a revision from the log. If that fails, note a hole."""
        try:
            hole = await self._scan(through)
        except Unavailable as error:
            self._changes.table.deselect_through(through)
            hole = Hole(through, None, f"the log can't be read now: {error}")
        except Refused as error:
            if error.code != "no-such-path":
                raise
            hole = Hole(through, None, "a store of this release remembers no older changes")
        if hole is not None and (self._after is None or await self._after.is_before(hole.revision, hole.time)):
            self._changes.hole = hole

    async def _scan(self, through: int) -> Hole | None:
        after = None if self._after is None or self._with_neighbours else encode_point(self._after.point)
        keys = {"prefix": self._scope.name or None} if self._scope.is_prefix else {"key": self._scope.name}
        request = Request("GET", "/v1/changes", {**keys, "from": after, "to": through, "consistency": "eventual"})
        highest = 0
        async with contextlib.aclosing(read_scan(self._store.transport, request)) as lines:
            while "complete" not in (line := await anext(lines)):
                if "events" in line:
                    change = parse_change(line)
                    if change.revision < highest:  # a restore gives a key its old version, and ends its former life
                        self._changes.table.drop_later(change, through=through)
                    highest = max(highest, change.revision)
                    await self._add(change)
        return None if line["complete"] else _parse_hole(line["completeAfter"], through)

    async def _add(self, change: Change) -> bool:
        """Add a change, unless it is after `until`. Return False in this case."""
        changes, revision = self._changes, change.revision
        changes.has_any = True
        is_wanted = self._after is None or await self._after.is_before(revision, change.time)
        if is_wanted:
            self._first = min(self._first, revision)
        if self._until is not None and await self._until.is_before(revision, change.time):
            self._first_later = min(self._first_later, revision)
            return False
        if is_wanted and change.user is not None and len(changes.users) < _KEPT_USERS:
            changes.users.add(change.user)
        is_wanted = is_wanted and self._user in (None, change.user)
        if is_wanted or self._with_neighbours:
            changes.table.add(change, is_selected=is_wanted)
        return True

    def set_bounds(self, newest: int | None) -> None:
        """Keep only the `newest` changes, and set the revisions between which the changes are complete."""
        changes = self._changes
        until = None if self._until is None else self._until.point
        changes.revision = min(self._present, until if isinstance(until, int) else self._first_later - 1)
        if self._after is not None:
            point = self._after.point
            changes.after = point if isinstance(point, int) else min(self._present, self._first - 1)
            changes.is_reversed = changes.after > changes.revision
        if newest and (first := changes.table.find_newest(newest)) is not None:
            changes.table.deselect_through(first - 1)
            changes.after = first - 1
            if changes.hole is not None and changes.hole.revision < first:
                changes.hole = None
        if changes.hole is not None:
            changes.after = changes.hole.revision


def _parse_hole(document: Json, through: int) -> Hole:
    """Return the hole of a scan. The memory has all changes after `through`, even if the log lacks some."""
    cause = _CAUSES.get(document["cause"], str(document["cause"]))
    if document["revision"] > through:
        return Hole(through, None, cause)
    return Hole(document["revision"], parse_time(document), cause)

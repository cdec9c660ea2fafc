"""The three questions to the past: the revision at a moment, the state at a point, and the changes between points."""

import functools
from datetime import datetime

from sharedlogkv.client.consistency import read_latest, require_reached, require_revision
from sharedlogkv.client.errors import HistoryGone
from sharedlogkv.client.model import Json
from sharedlogkv.client.past.change_table import ChangeTable
from sharedlogkv.client.past.changes import ChangeReader, Changes, Hole
from sharedlogkv.client.past.pages import ask_page
from sharedlogkv.client.past.sources import Point, Sources
from sharedlogkv.client.past.states import LIST_PATH, LogState, State, scan_state


class Past:
    """The past of some keys. Its results are valid until `sources.files` is closed."""

    def __init__(self, sources: Sources) -> None:
        self.sources = sources
        self._present: int | None = None

    async def find_revision(self, moment: datetime) -> tuple[int, Hole | None]:
        """Return a revision after which the keys' changes are those after a moment, and any hole after it."""
        if (revision := await self.sources.recall_revision(moment)) is not None:
            return revision, None
        changes = await self.read_changes(after=moment)
        return changes.after, changes.hole

    async def read_state(self, point: Point | None = None) -> State:
        """Return the state at a point. None is the present, as of the first call.

        For a moment, the replica chooses between its memory and its log, because it knows whether the log's clock has
        passed the moment twice. A moment that is known to be before the store's beginning has no keys.

        Raises:
            Forbidden: the user may not read all of the keys.
            HistoryGone: the point is out of reach. For a revision, the iteration raises it.
        """
        if self._present is None:
            ask = functools.partial(ask_page, self.sources.store.transport, LIST_PATH)
            query = {**self.sources.as_range, "limit": 1}
            answer = await read_latest(lambda level: ask({**query, "consistency": level}), self.sources.consistency)
            self._present = int(answer.json()["revision"])
        require_reached(point, self._present)
        if isinstance(point, datetime):
            return await self.read_logged_state(point, needs_leases=False)
        return State(self.sources, self._present if point is None else point)

    async def read_logged_state(self, point: Point, *, needs_leases: bool = True) -> State:
        """Return the state from `GET /v1/past`, or from a list if only that reaches the point."""
        scan = functools.partial(scan_state, self.sources, point, needs_leases=needs_leases)
        try:
            log = await read_latest(scan, self.sources.consistency)
        except HistoryGone as refusal:
            if (state := await self._recall_state(point, refusal.problem)) is None:
                raise
            return state
        if "doubt" not in log.last_line or (state := await self._recall_state(point, log.last_line)) is None:
            state = State(self.sources, log.last_line["revision"], log)
            state.check_log(log)
        return state

    async def _recall_state(self, point: Point, verdict: Json) -> State | None:
        """Return a state that the log can't prove. Only with `oldestTime`, a moment is merely too old for the log."""
        if isinstance(point, datetime) and "oldestTime" not in verdict:
            return None
        revision = 0 if verdict.get("wasEmpty") else await self.sources.recall_revision(point)
        if revision == 0:
            return State(self.sources, 0, LogState(self.sources.files), is_before_beginning=True)
        return None if revision is None else State(self.sources, revision)

    async def read_changes(
        self,
        *,
        after: Point | None = None,
        until: Point | None = None,
        user: str | None = None,
        newest: int | None = None,
        with_neighbours: bool = False,
    ) -> Changes:
        """Return the changes of the keys that the caller may read. Their events have no `previous`.

        Args:
            after: only the changes after this point.
            until: only the changes up to this point.
            user: only the changes of this user.
            newest: only this many of the newest changes.
            with_neighbours: also read the values that the changes have replaced, for `ChangeTable.find_neighbours`.
        """
        highest = max((point for point in (after, until) if isinstance(point, int)), default=None)
        await require_revision(self.sources.store, self.sources.consistency, highest)
        changes = Changes(ChangeTable(self.sources.files))
        return await ChangeReader(self.sources, changes, after, until, user, with_neighbours).read(newest)

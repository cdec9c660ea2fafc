"""A backup keeps its revision until its last page, as a donor keeps its snapshot: see `core/snapshot/keys.py`.

A request for a page does not name its backup. It uses the kept revision with the highest cursor at or before its first
key. So several backups of one revision each keep their own.

| danger | rule |
|---|---|
| the replaced values fill the memory | The revision is given up if they exceed the free memory, and in any shortage. |
| the client is gone | It is given up after `STALL_SECONDS` without a page. |
| many backups run | `MAX_KEPT` revisions are kept. A further one displaces the one with the oldest page. |
| the map is dropped or detached | All are given up. |

A page without a kept revision comes from the history, or fails with `HistoryGone`.
"""

import asyncio
import logging
from typing import Final, final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.access.authorization import Caller
from sharedlogkv_replica.core.snapshot.keys import KeySource
from sharedlogkv_replica.replication.start.donor import CHECK_SECONDS
from sharedlogkv_replica.replication.state.applied_state import AppliedState
from sharedlogkv_replica.service.pages import KeyPage, KeyPageQuery, scan_keys

logger = logging.getLogger(__name__)

MAX_KEPT: Final = 4
"""Each kept revision adds work to each write."""
STALL_SECONDS: Final = 120.0
"""A backup asks for no page while it waits for a pipe, or repeats an upload."""


@final
class KeptRevision:
    """The keys at the moment of this constructor. It is an `OpenSnapshot` until it ends."""

    def __init__(self, state: AppliedState) -> None:
        self._state = state
        self._timer = asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)
        self.revision: Final = state.parts.revisions.revision
        self._keys: Final = KeySource(state.store, sends_blocks=True)
        self.preserve: Final = self._keys.preserve
        self.cursor = b""  # the first key of the latest page
        self.asked_at = clock.monotonic()
        state.open_snapshots.append(self)

    def list_keys(self, query: KeyPageQuery, caller: Caller) -> KeyPage | KeyPageQuery:
        """Return the result of `scan_keys`. Earlier pages are released, but this one can be repeated."""
        self.cursor, self.asked_at = query.start, clock.monotonic()
        self._keys.advance(query.start)
        page = scan_keys(self._keys, query, caller, revision=self.revision)
        if isinstance(page, KeyPage) and page.last is None:
            self.close()
        return page

    def _check(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(CHECK_SECONDS, self._check)
        is_short = self._keys.pinned_bytes > self._state.budget.spare_bytes  # which is negative in a shortage
        if is_short or clock.monotonic() - self.asked_at > STALL_SECONDS:
            logger.info("gave up the revision of a backup", extra={"detail": "memory" if is_short else "stalled"})
            self.close()

    def close(self) -> None:
        """See `OpenSnapshot`."""
        self._timer.cancel()
        self._state.open_snapshots.remove(self)
        self._keys.close()


def keep_revision(state: AppliedState) -> None:
    """Keep the present revision, except in two states that the history serves.

    A detached map takes no writes, and is dropped without closing its snapshots. Foreign records have no version yet.
    """
    if state.evidence.detachment is not None or state.store.foreign.pending:
        return
    if len(kept := _list_kept(state)) == MAX_KEPT:
        min(kept, key=lambda each: each.asked_at).close()
    KeptRevision(state)


def find_kept(state: AppliedState, query: KeyPageQuery) -> KeptRevision | None:
    """Return the kept revision that serves a page; None if there is none."""
    fitting = [each for each in _list_kept(state) if each.revision == query.revision and each.cursor <= query.start]
    return max(fitting, key=lambda each: each.cursor, default=None)


def _list_kept(state: AppliedState) -> list[KeptRevision]:
    return [each for each in state.open_snapshots if isinstance(each, KeptRevision)]

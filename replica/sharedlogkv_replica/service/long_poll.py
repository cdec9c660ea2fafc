"""A long poll: a read that waits until its key changes."""

import asyncio
from collections.abc import Callable

from sharedlogkv_replica.core.access.authorization import KeyRange
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import HistoryGone, NotReady
from sharedlogkv_replica.replication.state.watches import Watches


class LongPoll:
    """Waits for a change of one key.

    Args:
        watches: the watches of the replica.
        key_range: the range that has only this key.
        tenant: the tenant of the caller.
        user: see `Watches.set_user`.
        revision: revision of the map.
        wait_seconds: longest time to wait.
        keeps_waiting: returns False once the key or the access rules have changed.

    Attributes:
        ended: ends when `keeps_waiting` is False, after the time, or with `end`. The caller may cancel it.
    """

    def __init__(
        self,
        watches: Watches,
        key_range: KeyRange,
        *,
        tenant: str,
        user: str,
        revision: Revision,
        wait_seconds: float,
        keeps_waiting: Callable[[], bool],
    ) -> None:
        loop = asyncio.get_running_loop()
        self._watches = watches
        self._keeps_waiting = keeps_waiting
        self._watch = watches.open(
            (key_range,), after=revision, with_previous=False, on_ready=self._check, tenant=tenant
        )
        watches.set_user(self._watch, user)
        self._timer = loop.call_later(wait_seconds, self.end)
        self.ended: asyncio.Future[None] = loop.create_future()
        self.ended.add_done_callback(self._close)

    def end(self) -> None:
        """End the wait now."""
        if not self.ended.done():
            self.ended.set_result(None)

    def _check(self) -> None:
        """Compare the key itself. The events don't matter, so the wait survives a break in the history."""
        try:
            self._watches.read(self._watch)
        except HistoryGone as gone:
            self._watch.revision = Revision(gone.oldest_revision)
        except NotReady:
            self.end()
        if not self._keeps_waiting():
            self.end()

    def _close(self, _: "asyncio.Future[None]") -> None:
        self._timer.cancel()
        self._watches.close(self._watch)

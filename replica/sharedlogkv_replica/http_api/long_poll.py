"""Long polls: `GET /v1/kv/{key}?wait=30s` waits until the key differs from the version in `If-None-Match`."""

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from sharedlogkv_replica.core.authorization import key_end
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import HistoryGone, NotReady
from sharedlogkv_replica.http_api.messages import Request
from sharedlogkv_replica.http_api.problems import RequestRefused
from sharedlogkv_replica.http_api.urls import parse_duration
from sharedlogkv_replica.replication.watches import Watches

MAX_WAIT_SECONDS: Final = 300


def parse_wait(request: Request, parameters: Mapping[str, bytes]) -> float | None:
    """Return the time in seconds for which a read may wait for a change; None if it is not a long poll.

    Raises:
        RequestRefused: `wait` is not valid, or does not fit the rest of the request.
    """
    wait_seconds = parse_duration(parameters, "wait", minimum_seconds=0, maximum_seconds=MAX_WAIT_SECONDS)
    if wait_seconds is not None and "revision" in parameters:
        raise RequestRefused("bad-request", "a past revision never changes; use either wait or revision")
    if wait_seconds is not None and b"if-none-match" not in request.headers:
        raise RequestRefused("bad-request", 'wait needs If-None-Match with the last ETag, or "0" for a missing key')
    return wait_seconds


class LongPoll:
    """Waits for a change of one key.

    Args:
        watches: the watches of the replica.
        key: the key.
        revision: revision of the map.
        wait_seconds: longest time to wait.
        keeps_waiting: returns False once the key or the access rules have changed.

    Attributes:
        ended: ends when `keeps_waiting` is False, after the time, or with `end`. The caller may cancel it.
    """

    def __init__(
        self,
        watches: Watches,
        key: bytes,
        *,
        revision: Revision,
        wait_seconds: float,
        keeps_waiting: Callable[[], bool],
    ) -> None:
        loop = asyncio.get_running_loop()
        self._watches = watches
        self._keeps_waiting = keeps_waiting
        self._watch = watches.open(((key, key_end(key)),), after=revision, with_previous=False, on_ready=self._check)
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

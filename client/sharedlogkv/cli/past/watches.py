"""Opens the watches of commands. A watch also is the way to read a replica's history in memory."""

import contextlib
from collections.abc import AsyncIterator
from datetime import datetime
from typing import Any

from sharedlogkv.cli.past.scans import encode_point
from sharedlogkv.cli.points import Point
from sharedlogkv.cli.reads import read_with_consistency
from sharedlogkv.cli.scope import Scope
from sharedlogkv.client import Consistency, HistoryGone, Refused, Store, Watch


@contextlib.asynccontextmanager
async def open_watch(
    store: Store, scope: Scope, after: int | str | None, *, consistency: Consistency | None = None, **options: Any
) -> AsyncIterator[Watch]:
    """Yield a started watch. `Store.watch` describes `after` and `options`."""
    prefix, key = (scope.name, None) if scope.is_prefix else (b"", scope.name)
    async with contextlib.AsyncExitStack() as stack:

        async def start(level: Consistency | None) -> Watch:
            watch = store.watch(prefix, key=key, after=after, consistency=level, **options)
            return await stack.enter_async_context(watch)

        yield await read_with_consistency(consistency, start)


@contextlib.asynccontextmanager
async def open_watch_if_remembered(
    store: Store, scope: Scope, after: Point, **options: Any
) -> AsyncIterator[Watch | None]:
    """Like `open_watch`, but yield None if the replica's memory does not reach back to `after`."""
    async with contextlib.AsyncExitStack() as stack:
        try:
            watch = await stack.enter_async_context(open_watch(store, scope, encode_point(after), **options))
        except Refused as error:
            if not isinstance(error, HistoryGone) and error.code != "token-invalid":  # a moment, to an earlier release
                raise
            watch = None
        yield watch


async def recall_revision(store: Store, scope: Scope, moment: datetime, consistency: Consistency | None) -> int | None:
    """Return the revision at a moment; None if the replica's memory does not reach back to it."""
    async with open_watch_if_remembered(store, scope, moment, consistency=consistency) as watch:
        return None if watch is None else watch.revision

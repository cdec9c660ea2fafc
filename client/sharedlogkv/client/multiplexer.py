"""The streams of a store. Their number is bounded, because many watches share a stream.

Each watch starts on a stream of its own. So the replica checks its arguments, its permissions and its start revision,
and its catching up delays no other watch. If there are many streams, those that have caught up are merged: one new
stream covers the ranges of several neighbours, and begins at the oldest of their revisions.

Streams are merged only if the caller may read every key of the new range, or if their ranges are equal. Otherwise a
change of the rules for one watch could go unnoticed.
"""

import asyncio
import collections
from collections.abc import Sequence
from typing import Final

from sharedlogkv.client.errors import Forbidden, HistoryGone, StoreError, TooManyWatches, Unavailable
from sharedlogkv.client.inbox import Budget, Inbox
from sharedlogkv.client.key_ranges import KeyRange, group_ranges, measure_closeness, span
from sharedlogkv.client.messages import Query
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.stream import RULES_CHANGED, Stream
from sharedlogkv.client.transport import Transport
from sharedlogkv.client.watch_connection import Selection, WatchConnection

UNSHARED_STREAMS: Final = 32
"""Streams are merged only above this number. Twice this number may be open while merges are pending."""

MERGED_STREAMS: Final = 8
"""A merge leaves this many streams with `previous`, and as many without, if the access rules allow it."""

STREAM_LIMIT: Final = 256
"""No watch starts while the access rules keep this many streams apart."""


class Multiplexer:
    """Opens and merges the streams of one store.

    Attributes:
        budget: the memory of all inboxes.
    """

    def __init__(self, transport: Transport) -> None:
        self.budget = Budget()
        self._transport = transport
        self._streams: dict[Stream, None] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._merger: asyncio.Task[None] | None = None
        self._opening = 0
        self._added_at = 0.0  # loop time of the latest new stream
        self._unmergeable = 0  # the streams that remained after the last merge
        self._unreadable: collections.deque[KeyRange] = collections.deque(maxlen=2 * STREAM_LIMIT)
        self._turn = asyncio.Lock()  # the first in line waits for room
        self._changed = asyncio.Event()

    async def start(self, inbox: Inbox, start: Query) -> WatchConnection:
        """Give a new inbox a stream, and return the stream's connection.

        Raises:
            TooManyWatches: the access rules keep too many streams apart.
            StoreError: the store has refused the watch, or has not answered in time.
        """
        await self._wait_for_room(STREAM_LIMIT)
        connection = await self._open(inbox, start)
        inbox.received = inbox.delivered = connection.first_line["revision"]
        self._add_stream(inbox.selection, connection).add(inbox)
        return connection

    async def resume(self, inbox: Inbox, *, log_id: str, access_filter: str | None) -> None:
        """Give a stream to an inbox that has left its stream. This never gives up while the store is unavailable.

        Raises:
            TooManyWatches: the access rules have changed, and now keep too many streams apart.
        """
        pauses, connection = backoff_seconds(), None
        while connection is None:
            try:
                # Watches that start together may exceed the limit by this much, and each must be able to resume.
                await self._wait_for_room(STREAM_LIMIT + UNSHARED_STREAMS)
                connection = await self._open(inbox, {"from": f"{log_id}:{inbox.received}"})
            except Unavailable as error:
                logger.warning("resuming a watch: %s", error)
                await asyncio.sleep(error.retry_after_seconds + next(pauses))
        if connection.access_filter != access_filter:
            connection.close()
            raise Forbidden(RULES_CHANGED)
        self._add_stream(inbox.selection, connection).add(inbox)

    async def close(self) -> None:
        """End all streams."""
        if self._merger is not None:
            self._merger.cancel()
        for stream in list(self._streams):
            stream.close()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _open(self, inbox: Inbox, start: Query) -> WatchConnection:
        self._opening += 1
        try:
            return await WatchConnection.open(self._transport, inbox.selection, start)
        finally:
            self._opening -= 1
            self._changed.set()

    async def _wait_for_room(self, unmergeable_limit: int) -> None:
        """Wait in line for room. A long line is no failure, as long as it moves."""
        began_at = asyncio.get_running_loop().time()
        async with self._turn:
            while len(self._streams) + self._opening >= max(UNSHARED_STREAMS, self._unmergeable) + UNSHARED_STREAMS:
                self._changed.clear()
                try:
                    async with asyncio.timeout_at(max(began_at, self._added_at) + self._transport.timeout_seconds):
                        await self._changed.wait()
                except TimeoutError:
                    raise Unavailable("the watch was not started: the other watches still wait for the store") from None
        if self._unmergeable >= unmergeable_limit:
            raise TooManyWatches(
                f"the watches need more than {STREAM_LIMIT} connections, because keys that you may not read lie "
                "between their ranges; watch a common prefix, or use several Store objects"
            )

    def _add_stream(self, selection: Selection, connection: WatchConnection) -> Stream:
        stream = Stream(self._transport, selection, connection, self.budget, self._handle_change)
        self._streams[stream] = None
        self._added_at = asyncio.get_running_loop().time()
        self._keep(stream.task)
        return stream

    def _keep(self, task: asyncio.Task[None]) -> None:
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _handle_change(self, stream: Stream) -> None:
        if not stream.inboxes:
            del self._streams[stream]
            self._unmergeable = min(self._unmergeable, len(self._streams))
            self._changed.set()
        elif len(self._streams) > UNSHARED_STREAMS and (self._merger is None or self._merger.done()):
            self._merger = asyncio.create_task(self._reduce())
            self._keep(self._merger)

    async def _reduce(self) -> None:
        """Close blocked streams and merge the others, until few remain or nothing more can be done."""
        pauses = backoff_seconds()
        while len(self._streams) > UNSHARED_STREAMS:
            for stream in [stream for stream in self._streams if stream.is_blocked]:
                stream.close()
            groups = self._plan()
            if all(len(group) == 1 for group in groups):
                self._unmergeable = len(groups)
                self._changed.set()
                return
            async with asyncio.TaskGroup() as tasks:
                merges = [tasks.create_task(self._merge(group)) for group in groups if len(group) > 1]
            if not all(merge.result() for merge in merges):
                await asyncio.sleep(next(pauses))

    def _plan(self) -> list[list[Stream]]:
        """Return the streams that have caught up, in groups that can share a stream."""
        kinds: dict[tuple[str, bool, tuple[KeyRange, str] | None], list[Stream]] = {}
        for stream in sorted(self._streams, key=lambda stream: stream.selection.keys.start):
            if stream.is_current:
                part = None if stream.access_filter is None else (stream.selection.keys, stream.access_filter)
                kinds.setdefault((stream.log_id, stream.selection.previous, part), []).append(stream)
        groups = []
        for (_, _, part), streams in kinds.items():
            if part is None:
                ranges = [stream.selection.keys for stream in streams]
                found = group_ranges(ranges, goal=MERGED_STREAMS, unreadable=self._unreadable)
                groups += [streams[indexes.start : indexes.stop] for indexes in found]
            else:
                groups.append(streams)
        return groups

    async def _merge(self, group: Sequence[Stream]) -> bool:
        """Replace streams by one. They go on until the new one is open. Return False if it should be tried later."""
        group = [stream for stream in group if stream.inboxes]
        if len(group) < 2:
            return True
        keys = span(stream.selection.keys for stream in group)
        progress_seconds = min(stream.selection.progress_seconds for stream in group)
        previous = "true" if group[0].selection.previous else None
        selection = Selection.parse({"start": keys.start, "end": keys.end, "previous": previous}, progress_seconds)
        after = f"{group[0].log_id}:{min(stream.revision for stream in group)}"
        try:
            connection = await WatchConnection.open(self._transport, selection, {"from": after})
        except StoreError as error:
            # A quiet stream learns its revision only from progress lines, so it may be older than a short history.
            oldest = error.oldest_revision if isinstance(error, HistoryGone) else None
            recent = [stream for stream in group if stream.revision >= (oldest or 0)]
            if 1 < len(recent) < len(group):
                return await self._merge(recent)
            logger.debug("retrying a request: %s", error)
            await asyncio.sleep(error.retry_after_seconds)
            return False
        if connection.access_filter != group[0].access_filter:
            connection.close()
            return await self._merge_halves(group, keys)
        if not any(stream.inboxes for stream in group):
            connection.close()
            return True
        merged = self._add_stream(selection, connection)
        for stream in group:
            for inbox in list(stream.inboxes):
                stream.remove(inbox)
                merged.add(inbox)
        return True

    async def _merge_halves(self, group: Sequence[Stream], keys: KeyRange) -> bool:
        """Merge the streams on each side of the widest gap, because some keys of the whole range are not readable."""
        ranges = [stream.selection.keys for stream in group]
        if keys in ranges:  # The rules are changing, and this stream will notice it.
            return False
        self._unreadable.append(keys)
        cut = min(range(1, len(group)), key=lambda index: measure_closeness(span(ranges[:index]), ranges[index]))
        return all([await self._merge(group[:cut]), await self._merge(group[cut:])])

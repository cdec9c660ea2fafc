"""A stream: a task that follows one range across connections and replicas, and fills the inboxes of its watches."""

import asyncio
import collections
import functools
import math
import time
from collections.abc import Callable
from typing import Final

from sharedlogkv.client.errors import Forbidden, OutcomeUnknown, StoreError, Unauthenticated, Unavailable
from sharedlogkv.client.inbox import ENTRY_BYTES, Budget, Inbox, Payload
from sharedlogkv.client.model import Change, Event, Json, parse_change, to_bytes
from sharedlogkv.client.retries import backoff_seconds, logger
from sharedlogkv.client.transport import Transport
from sharedlogkv.client.watch_connection import Selection, WatchConnection

STALE_REPLICA_SECONDS: Final = 10.0
"""A stream reconnects if its replica is staler than this, and its connection is also older than this."""

SLICE_SECONDS: Final = 0.0005
"""After this much work, a stream lets consumers and keepalives run."""

RULES_CHANGED: Final = "the rules for the watched keys have changed; list the keys again, and begin a new watch"


class Stream:
    """Serves the watches whose keys lie in `selection`. It ends with its last inbox.

    An inbox gets the events after its own `received`, so the watches of a stream may be at different revisions.

    Args:
        transport: opens further connections.
        selection: the events that `connection` has asked for.
        connection: the first connection. The stream closes it.
        budget: the memory of the inboxes.
        on_change: called when the stream has caught up, is blocked or has ended.

    Attributes:
        revision: the inboxes have got all events up to this revision.
        is_current: True if the present connection has caught up with its replica.
        is_blocked: True while the stream waits for the consumer of its only inbox.
        inboxes: the inboxes, in the order of their arrival.
        task: reads the connection.
    """

    def __init__(
        self,
        transport: Transport,
        selection: Selection,
        connection: WatchConnection,
        budget: Budget,
        on_change: Callable[["Stream"], None],
    ) -> None:
        self.selection = selection
        self.log_id = connection.log_id
        self.access_filter = connection.access_filter
        self.revision: int = connection.first_line["revision"]
        self.is_current = self.is_blocked = False
        self.inboxes: dict[Inbox, None] = {}
        self._by_prefix: dict[bytes, dict[Inbox, None]] = {}
        self._prefix_lengths: collections.Counter[int] = collections.Counter()
        self._transport = transport
        self._connection = connection
        self._budget = budget
        self._on_change = on_change
        self._pauses = backoff_seconds()
        self.task = asyncio.create_task(self._run())

    def add(self, inbox: Inbox) -> None:
        """Serve an inbox that has all changes up to `revision`."""
        assert inbox.leave is None
        assert inbox.received >= self.revision
        prefix = inbox.selection.prefix
        self.inboxes[inbox] = self._by_prefix.setdefault(prefix, {})[inbox] = None
        self._prefix_lengths[len(prefix)] += 1
        inbox.leave = functools.partial(self.remove, inbox)

    def remove(self, inbox: Inbox) -> None:
        """Stop serving an inbox. Its `received` then says where the watch can resume."""
        prefix = inbox.selection.prefix
        del self.inboxes[inbox], self._by_prefix[prefix][inbox]
        if not self._by_prefix[prefix]:
            del self._by_prefix[prefix]
        self._prefix_lengths[len(prefix)] -= 1
        if not self._prefix_lengths[len(prefix)]:
            del self._prefix_lengths[len(prefix)]
        inbox.received, inbox.leave = max(inbox.received, self.revision), None
        if not self.inboxes:
            self.task.cancel()
            self._connection.close()
            self._on_change(self)

    def close(self) -> None:
        """End the stream. Each of its watches resumes separately when its consumer needs more."""
        for inbox in list(self.inboxes):
            self.remove(inbox)
            inbox.wake()

    async def _run(self) -> None:
        try:
            while True:
                try:
                    await self._read_lines()
                except (Unavailable, OutcomeUnknown, Unauthenticated) as error:  # Credentials may have been renewed.
                    await self._reconnect(error)
        except Exception as error:  # noqa: BLE001 -- the consumer raises it
            # A store's refusal of a shared stream may not concern each watch. So each asks for itself.
            for inbox in self.inboxes:
                if inbox.selection is self.selection or not isinstance(error, StoreError):
                    inbox.error = error
        finally:
            self.close()

    async def _reconnect(self, error: StoreError) -> None:
        self.is_current = False
        self._transport.endpoints.fail_over(self._connection.endpoint)
        self._connection.close()
        while True:
            logger.warning("resuming a watch: %s", error)
            await asyncio.sleep(error.retry_after_seconds + next(self._pauses))
            try:
                after = f"{self.log_id}:{self.revision}"
                self._connection = await WatchConnection.open(self._transport, self.selection, {"from": after})
                break
            except Unavailable as failure:
                error = failure
        if self._connection.access_filter != self.access_filter:
            raise Forbidden(RULES_CHANGED)

    async def _read_lines(self) -> None:
        connection = self._connection
        if not connection.first_line["complete"]:
            for inbox in self.inboxes:
                inbox.is_complete = False
        if "stalenessMs" in connection.first_line:  # There is nothing to catch up.
            self._deliver_progress(connection.first_line, connection.sent_at)
        slice_end = time.monotonic() + SLICE_SECONDS
        while True:
            await self._wait_for_only_consumer()
            line, size_bytes = await connection.read_line()
            if "events" in line:
                self._deliver_events(line, size_bytes)
            elif "stalenessMs" in line:
                self._deliver_progress(line, connection.estimate_progress_time())
                self._check_replica(line)
            self.revision = line["revision"]
            self._budget.enforce()
            if time.monotonic() > slice_end or not self.inboxes:
                await asyncio.sleep(0)
                slice_end = time.monotonic() + SLICE_SECONDS

    async def _wait_for_only_consumer(self) -> None:
        """Stop reading while the only inbox is full. This costs less than a new connection."""
        if len(self.inboxes) == 1 and not (inbox := next(iter(self.inboxes))).has_room.is_set():
            self.is_blocked = True
            self._on_change(self)
            await inbox.has_room.wait()
            self.is_blocked = False

    def _deliver_events(self, line: Json, size_bytes: int) -> None:
        change = parse_change(line)
        revision = change.revision
        selected: dict[Inbox, list[Event]] = {}
        for event in change.events:
            key = to_bytes(event.key)
            for length in self._prefix_lengths:
                for inbox in self._by_prefix.get(key[:length], ()) if length <= len(key) else ():
                    if inbox.received < revision and key in inbox.selection.keys:
                        selected.setdefault(inbox, []).append(event)
        payload = Payload(size_bytes + ENTRY_BYTES * len(line["events"]))
        for inbox, events in selected.items():
            if inbox.has_room.is_set():
                inbox.add_change(Change(revision, tuple(events), change.time, change.user), payload)
            else:
                self.remove(inbox)  # `self.revision` is still before this line.

    def _deliver_progress(self, line: Json, reported_at: float) -> None:
        self.revision = line["revision"]
        fresh_at = -math.inf if line["stalenessMs"] is None else reported_at - line["stalenessMs"] / 1000
        now, interval_seconds = time.monotonic(), self.selection.progress_seconds
        for inbox in self.inboxes:
            if inbox.has_room.is_set():
                inbox.add_progress(self.revision, fresh_at=fresh_at, now=now, interval_seconds=interval_seconds)
        if not self.is_current:
            self.is_current = True
            self._on_change(self)

    def _check_replica(self, line: Json) -> None:
        age_seconds = time.monotonic() - self._connection.sent_at
        if age_seconds > self.selection.progress_seconds:
            self._pauses = backoff_seconds()
        if min(age_seconds, (line["stalenessMs"] or 0) / 1000) > STALE_REPLICA_SECONDS:
            raise Unavailable(f"the replica is {line['stalenessMs']} ms behind")

"""A stream of etcd's watches shows each watch its events once and in order, whatever the order of other things.

A run has random writes, compactions, new and cancelled watches, requests for progress, and a client that stops reading
after a random number of responses. The client checks each response against the true events.
"""

import asyncio
import functools
from collections import deque
from dataclasses import dataclass
from random import Random
from unittest.mock import patch

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes import feeds
from sharedlogkv_replica.core.changes.history import DEFAULT_LIMIT_BYTES
from sharedlogkv_replica.core.writes.transactions import Compact, Delete, Put
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api import watch_events
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.replica.etcd_calls import PROGRESS_SECONDS, EtcdCalls, WatchCall, etcd_calls

KEYS = (b"a", b"a/1", b"a/2", b"b", b"c")
RANGES = ((b"a", b""), (b"b", b""), (b"a/", b"a0"), (b"a", b"c"), (b"a/2", b"\0"), (b"", b"\0"))
NOPUT, NODELETE = pb.WatchCreateRequest.NOPUT, pb.WatchCreateRequest.NODELETE


@dataclass
class Watch:
    """A watch as its client sees it: it has all events up to `revision`, and no values before `compact_revision`."""

    request: pb.WatchCreateRequest
    revision: int
    compact_revision: int

    def select(self, truth: list[pb.Event], last: int) -> list[pb.Event]:
        """Return the events that it must get next, up to the revision `last`."""
        request, events = self.request, []
        for event in truth:
            key, end = event.kv.key, request.range_end
            is_in_range = request.key <= key and (end == b"\0" or key < end) if end else key == request.key
            is_filtered = (NODELETE if event.type == pb.Event.DELETE else NOPUT) in request.filters
            if is_in_range and not is_filtered and self.revision < event.kv.mod_revision <= last:
                has_previous = request.prev_kv and event.kv.mod_revision > self.compact_revision
                events.append(event if has_previous else pb.Event(type=event.type, kv=event.kv))
        return events


class Client(WatchCall):
    """Reads `window` further responses, and then stalls."""

    def __init__(self, store: EtcdCalls, *, may_be_compacted: bool) -> None:
        super().__init__(store.context, "/etcdserverpb.Watch/Watch")
        self.window = 0
        self.may_be_compacted = may_be_compacted
        self.requested: deque[pb.WatchCreateRequest] = deque()
        self.watches: dict[int, Watch] = {}
        self.cancelled: set[int] = set()
        self.progress_revision = 0
        self._next_id = 0
        self._state = store.service.state
        self._compact_revisions: deque[int] = deque()  # at the times of the unchecked responses `created`

    def write(self, parts: list[bytes], *, is_last: bool) -> None:
        super().write(parts, is_last=is_last)
        if pb.WatchResponse.FromString(self.messages[-1]).created:
            self._compact_revisions.append(self._state.compact_revision)
        self.window -= 1
        if not self.window:
            self.stall()

    def check_responses(self, truth: list[pb.Event]) -> None:
        assert self.status is None
        while self.messages:
            response = pb.WatchResponse.FromString(self.messages.pop(0))
            while response.fragment:
                assert self.watches[response.watch_id].request.fragment
                rest = pb.WatchResponse.FromString(self.messages.pop(0))
                assert rest.events
                assert rest.watch_id == response.watch_id
                response.events.extend(rest.events)
                response.fragment = rest.fragment
            self._check(response, truth)

    def has_all_events(self, truth: list[pb.Event], revision: int) -> bool:
        self.check_responses(truth)
        is_answered = not self.requested and not self.cancelled & self.watches.keys()
        return is_answered and not any(watch.select(truth, revision) for watch in self.watches.values())

    def _check(self, response: pb.WatchResponse, truth: list[pb.Event]) -> None:
        revision = response.header.revision
        if response.created:
            request = self.requested.popleft()
            assert (response.watch_id, response.canceled) == (self._next_id, False)
            after = (request.start_revision or revision + 1) - 1
            self.watches[self._next_id] = Watch(request, after, self._compact_revisions.popleft())
            self._next_id += 1
        elif response.compact_revision:
            assert self.may_be_compacted
            assert response.canceled
            assert response.compact_revision > self.watches.pop(response.watch_id).revision + 1
        elif response.canceled:
            assert response.watch_id in self.cancelled
            self.watches.pop(response.watch_id, None)
        else:
            is_for_all = response.watch_id == -1
            self.progress_revision = revision if is_for_all else self.progress_revision
            for watch in self.watches.values() if is_for_all else [self.watches[response.watch_id]]:
                assert response.events or is_for_all or watch.request.progress_notify
                assert revision >= max(watch.revision, watch.request.start_revision)
                assert list(response.events) == watch.select(truth, revision)
                watch.revision = revision


class Run:
    """One run. `truth` has all events, with their previous values."""

    def __init__(self, random: Random, store: EtcdCalls, *, is_lossy: bool) -> None:
        self.random, self.store, self.is_lossy = random, store, is_lossy
        self.clients = [Client(store, may_be_compacted=is_lossy) for _ in range(2)]
        self.truth: list[pb.Event] = []
        self.items: dict[bytes, pb.KeyValue] = {}

    async def write(self) -> None:
        random, operations = self.random, []
        for key in random.sample(KEYS, random.choice((1, 1, 2, 5))):
            value = random.randbytes(random.choice((0, 3, 3, 3, 200, 200, 33_000)))
            operations.append(Delete(key) if key in self.items and random.random() < 0.3 else Put(key, value))
        revision = await self.store.write(*operations)
        for operation in operations:
            previous = self.items.pop(operation.key, None)
            item = pb.KeyValue(key=operation.key, mod_revision=revision)
            if isinstance(operation, Put):
                item.value, item.version = operation.value, previous.version + 1 if previous else 1
                item.create_revision = previous.create_revision if previous else revision
                self.items[operation.key] = item
            kind = pb.Event.PUT if isinstance(operation, Put) else pb.Event.DELETE
            self.truth.append(pb.Event(type=kind, kv=item, prev_kv=previous))

    def create(self, client: Client) -> None:
        random, revision = self.random, self.store.replica.revision
        key, end = random.choice(RANGES)
        options = {name: random.random() < 0.4 for name in ("prev_kv", "fragment", "progress_notify")}
        options["filters"] = random.choice(([], [], [], [NOPUT], [NODELETE]))
        options["start_revision"] = random.choice((0, random.randint(1, revision), revision + random.randint(1, 3)))
        client.requested.append(pb.WatchCreateRequest(key=key, range_end=end, **options))
        client.create(key, end, **options)

    async def step(self) -> None:
        random, replica = self.random, self.store.replica
        client, choice = random.choice(self.clients), random.random()
        if choice < 0.4:
            await self.write()
        elif choice < 0.55:
            self.create(client)
        elif choice < 0.6 and client.watches:
            client.cancelled.add(watch_id := random.choice(list(client.watches)))
            client.cancel_watch(watch_id)
        elif choice < 0.7:
            client.request_progress()
        elif choice < 0.85:
            client.window = random.choice((1, 2, 5, 50))
            client.catch_up()
        elif choice < 0.88 and self.is_lossy and replica.state.parts.compact_revision < replica.revision:
            await self.store.write(Compact(random.randint(replica.state.parts.compact_revision + 1, replica.revision)))
        else:
            await asyncio.sleep(random.choice((0, 0, 0.1, PROGRESS_SECONDS)))
        for each in self.clients:
            each.check_responses(self.truth)

    async def finish(self) -> None:
        """Clients that read on get all events and a true progress, and leave no memory behind."""
        for client in self.clients:
            client.window = 0
            client.catch_up()
        for _ in range(3):  # up to the latest start
            await self.write()
        for client in self.clients:
            has_all_events = functools.partial(client.has_all_events, self.truth, self.store.replica.revision)
            async with asyncio.timeout(600):
                await eventually(has_all_events, every_seconds=1, timeout_seconds=600)
                while client.watches and client.progress_revision < self.store.replica.revision:
                    client.request_progress()
                    await asyncio.sleep(1)
                    client.check_responses(self.truth)
            client.cancel()
        watches = self.store.service.watches
        assert (len(watches.watches), watches.memory.total, watches.senders) == (0, 0, {})


async def play(random: Random) -> None:
    is_lossy = random.random() < 0.4
    async with etcd_calls(history_bytes=random.choice((5000, 200_000)) if is_lossy else DEFAULT_LIMIT_BYTES) as store:
        run = Run(random, store, is_lossy=is_lossy)
        for _ in range(100):
            await run.step()
        await run.finish()


@given(st.integers(min_value=0, max_value=1 << 32))
@settings(max_examples=40)
def test_each_watch_gets_its_events_once_and_in_order_and_progress_never_overtakes_them(seed: int) -> None:
    random = Random(seed)
    with (
        patch.object(feeds, "READ_BYTES", random.choice((100, 1000, feeds.READ_BYTES))),
        patch.object(watch_events, "FRAGMENT_BYTES", 300),
    ):
        virtual_time.run(play(random))

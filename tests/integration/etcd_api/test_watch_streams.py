"""The corners of etcd's service `Watch`. tests/property/test_etcd_watches.py checks events and progress."""

import asyncio
import tracemalloc

import pytest

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.transactions import Compact, Delete, Put
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server.status import StatusError
from sharedlogkv_replica.service.watch import WATCHER_BYTES
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.etcd_calls import PROGRESS_SECONDS, etcd_calls
from tests.support.traced_memory import tracing_memory

DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
MEGABYTE = bytes(1 << 20)


def keys_of(response: pb.WatchResponse) -> list[bytes]:
    return [event.kv.key for event in response.events]


def refusal_of(response: pb.WatchResponse) -> str:
    assert (response.watch_id, response.created, response.canceled) == (-1, True, True)
    return response.cancel_reason


@pytest.mark.asyncio
async def test_ids_count_from_zero_and_skip_those_that_the_client_has_chosen() -> None:
    async with etcd_calls() as store:
        stream = store.watch()
        assert [(await stream.open(b"a", watch_id=chosen)).watch_id for chosen in (1, 0, 0, -7)] == [1, 0, 2, -7]
        stream.cancel_watch(99)  # no response
        stream.cancel_watch(1)
        response = await stream.next()
        assert (response.watch_id, response.canceled, response.cancel_reason) == (1, True, "")
        assert (await stream.open(b"a", watch_id=1)).watch_id == 1


@pytest.mark.asyncio
async def test_a_refused_watch_leaves_the_stream_open_also_after_a_half_close() -> None:
    async with etcd_calls() as store:
        stream = store.watch()
        await stream.open(b"a", watch_id=5)
        assert "duplicate watch ID" in refusal_of(await stream.open(b"b", watch_id=5))
        assert refusal_of(await stream.open(b"b", b"b")) == "mvcc: watcher range is empty"
        assert refusal_of(await stream.open(b"", b"\0\0", start_revision=-1)).endswith("has been compacted")
        stream.send(b"")
        stream.half_close()
        await store.write(Put(b"a", b"1"))
        assert keys_of(await stream.next()) == [b"a"]


@pytest.mark.asyncio
async def test_a_watch_can_start_at_the_compact_revision_and_not_before() -> None:
    async with etcd_calls() as store:
        await store.write(Put(b"a", b"1"))
        revision = await store.write(Put(b"a", b"2"))
        await store.write(Compact(revision))
        stream = store.watch()
        assert not (await stream.open(b"a", start_revision=revision - 1)).canceled
        response = await stream.next()
        assert (response.watch_id, response.canceled, response.compact_revision) == (0, True, revision)
        stream.cancel_watch(0)
        assert (await stream.next()).canceled
        await store.write(Put(b"a", b"3"))
        await stream.open(b"a", start_revision=revision, prev_kv=True)
        first, second = (await stream.next()).events
        assert (first.kv.value, first.HasField("prev_kv"), second.prev_kv.value) == (b"2", False, b"2")


@pytest.mark.asyncio
async def test_only_the_watch_of_unchanged_keys_can_start_before_the_history() -> None:
    async with etcd_calls(history_bytes=2000) as store:
        start = await store.write(Put(b"quiet", b"")) + 1
        await store.write(Put(b"deleted", b""))
        await store.write(Delete(b"deleted"))
        await store.write(Put(b"changed", b""))
        for _ in range(20):
            await store.write(Put(b"busy", b""))
        stream = store.watch()
        for key, end in ((b"changed", b""), (b"deleted", b""), (b"c", b"d"), (b"d", b"e")):
            await stream.open(key, end, start_revision=start)
            lowest_start = (await stream.next()).compact_revision
            assert lowest_start == store.replica.history.oldest_revision + 1
        await stream.open(b"quiet", start_revision=start)
        await stream.open(b"missing", start_revision=start)
        await stream.open(b"quiet", b"quieu", start_revision=start, prev_kv=True)
        await store.write(Delete(b"quiet"))
        assert [keys_of(await stream.next()) for _ in range(2)] == [[b"quiet"], [b"quiet"]]
        await store.write(Compact(await store.write(Put(b"missing", b""))))
        assert keys_of(await stream.next()) == [b"missing"]
        await stream.open(b"never", start_revision=start)
        assert (await stream.next()).compact_revision == store.replica.state.parts.compact_revision


@pytest.mark.parametrize("is_compacted", [False, True])
@pytest.mark.asyncio
async def test_a_slow_watch_ends_when_the_history_or_a_compaction_overtakes_it(is_compacted: bool) -> None:
    async with etcd_calls(history_bytes=1 << 30 if is_compacted else 100_000) as store:
        stream = store.watch()
        await stream.open(b"quiet")
        await stream.open(b"busy")
        stream.stall()
        for _ in range(5):
            revision = await store.write(Put(b"busy", bytes(70_000)))
        if is_compacted:
            await store.write(Compact(revision))
        stream.catch_up()
        response = await stream.next()
        assert (response.watch_id, response.canceled, response.compact_revision) == (1, True, revision)
        await store.write(Put(b"quiet", b""))
        assert keys_of(await stream.next()) == [b"quiet"]


@pytest.mark.asyncio
async def test_the_watches_of_a_slow_stream_take_turns() -> None:
    async with etcd_calls() as store:
        stream = store.watch()
        await stream.open(b"busy")
        await stream.open(b"calm")
        stream.stall()
        for _ in range(5):
            await store.write(Put(b"busy", bytes(70_000)))
        await store.write(Put(b"calm", b""))
        await store.write(Put(b"calm", b""))
        assert not stream.messages
        stream.catch_up()
        assert [keys_of(await stream.next()) for _ in range(4)] == [[b"busy"], [b"calm"], [b"calm"], [b"busy"]]


@pytest.mark.parametrize(("fragment", "counts"), [(False, [3]), (True, [1, 1, 1])])
@pytest.mark.asyncio
async def test_large_values_of_the_past_come_together_unless_the_client_accepts_fragments(
    fragment: bool, counts: list[int]
) -> None:
    async with etcd_calls() as store:
        for _ in range(3):
            await store.write(Put(b"a", MEGABYTE))
        stream = store.watch()
        await stream.open(b"a", start_revision=1, fragment=fragment)
        responses = [await stream.next() for _ in counts]
        assert [len(response.events) for response in responses] == counts
        assert [response.fragment for response in responses] == [True] * (len(counts) - 1) + [False]


@pytest.mark.asyncio
async def test_a_large_transaction_is_in_memory_once_for_all_watches() -> None:
    async with etcd_calls() as store:
        await store.write(Put(b"large", MEGABYTE), *[Put(b"%d" % number, bytes(1000)) for number in range(500)])
        streams, sent = [store.watch() for _ in range(20)], []
        for stream in streams:
            await stream.open(b"", b"\0", prev_kv=True)
            stream.write = lambda parts, is_last, stream=stream: (sent.append(parts), stream.stall())
        await store.write(Delete(b"", is_prefix=True))
        await eventually(lambda: len(sent) == len(streams))
        assert len(pb.WatchResponse.FromString(b"".join(sent[0])).events) == 501
        copies = {id(part): len(part) for parts in sent for part in parts if part is not sent[0][-1]}
        assert sum(copies.values()) < 600_000


@pytest.mark.asyncio
async def test_previous_values_that_exceed_the_memory_budget_end_the_watch_as_compacted() -> None:
    async with etcd_calls(transfer_bytes=0) as store:
        for batch in range(3):
            await store.write(*[Put(b"%d/%d" % (batch, number), bytes(30_000)) for number in range(50)])
        stream = store.watch()
        await stream.open(b"", b"\0", prev_kv=True)
        await stream.open(b"", b"\0")
        revision = await store.write(Delete(b"", is_prefix=True))
        responses = {response.watch_id: response for response in [await stream.next() for _ in range(2)]}
        assert (responses[0].compact_revision, len(responses[1].events)) == (revision + 1, 150)


@pytest.mark.asyncio
async def test_the_memory_of_the_watches_is_limited() -> None:
    limit_bytes = 1 << 20
    async with etcd_calls() as store:
        store.replica.budget.limit_bytes = 8 * limit_bytes
        stream, count = store.watch(), 0
        with tracing_memory():
            while not (response := await stream.open(b"%d" % count, progress_notify=True)).canceled:
                count += 1
            # The cancelled timeouts of `open` belong to the test. The loop has had no turn in which to free them.
            snapshot = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(False, "*/asyncio/timeouts.py")])
            used_bytes = sum(trace.size for trace in snapshot.traces)
        assert refusal_of(response) == "rpc error: code = ResourceExhausted desc = etcdserver: too many requests"
        assert count > limit_bytes // WATCHER_BYTES * 0.9
        assert used_bytes < limit_bytes
        stream.cancel()
        assert not (await store.watch().open(b"a")).canceled


def test_only_a_quiet_watch_that_has_started_gets_progress_notifications() -> None:
    async def main() -> None:
        async with etcd_calls() as store:
            stream = store.watch()
            await stream.open(b"quiet", progress_notify=True)
            await stream.open(b"busy", progress_notify=True)
            await stream.open(b"quiet", progress_notify=True, start_revision=99)
            await stream.open(b"quiet")
            revision = await store.write(Put(b"busy", b""))
            await stream.next()
            stream.request_progress()
            await asyncio.sleep(PROGRESS_SECONDS + 1)
            response = await stream.next()
            assert (response.watch_id, response.header.revision, stream.messages) == (0, revision, [])

    virtual_time.run(main())


@pytest.mark.asyncio
async def test_a_watch_from_now_begins_after_the_writes_of_its_connection() -> None:
    async with etcd_calls() as store:
        stream, told = store.watch(), store.replica.revision + 1
        store.service.state.note_told(stream.call, told)  # as at a follower that lacks the write
        assert (await stream.open(b"a")).header.revision == told
        await store.write(Put(b"a", b"told"))
        await store.write(Put(b"a", b"later"))
        assert [event.kv.value for event in (await stream.next()).events] == [b"later"]


@pytest.mark.asyncio
async def test_the_deletion_of_a_foreign_record_has_a_previous_value() -> None:
    async with etcd_calls() as store:
        stream = store.watch()
        await stream.open(b"a", prev_kv=True)
        store.broker.append([Entry(b"a", b"foreign"), Entry(b"a", None)])
        await eventually(lambda: store.replica.store.foreign.pending)
        await store.write(Put(b"other", b""))  # the leader rewrites foreign records with its next batch
        (event,) = (await stream.next()).events
        assert (event.type, event.prev_kv.key) == (pb.Event.DELETE, b"a")


@pytest.mark.asyncio
async def test_a_range_must_be_readable_as_a_whole_at_its_start_and_later() -> None:
    async with etcd_calls() as store:
        store.service.guard.set_policy(build_policy(build_user("ann", "read", prefix="a")))
        stream = store.watch(token=token_of("ann"))
        assert refusal_of(await stream.open(b"a", b"c")) == DENIED
        for key, end in ((b"a/", b"a0"), (b"a", b"b"), (b"ab", b"")):
            assert not (await stream.open(key, end)).canceled
        store.service.guard.set_policy(build_policy(build_user("ann", "read", prefix="a/")))
        await store.write(Put(b"a/1", b""), Put(b"ab", b""))
        responses = {response.watch_id: response for response in [await stream.next() for _ in range(3)]}
        assert keys_of(responses[0]) == [b"a/1"]
        assert [(responses[each].cancel_reason, keys_of(responses[each])) for each in (1, 2)] == [(DENIED, [])] * 2
        store.service.guard.set_policy(build_policy(build_user("bob", "read")))
        with pytest.raises(StatusError, match="invalid auth token"):
            await stream.next()
        assert len(store.replica.watches) == 0


@pytest.mark.asyncio
async def test_a_dropped_map_ends_the_stream_with_a_status_after_which_clients_resume() -> None:
    async with etcd_calls() as store:
        stream = store.watch()
        await stream.open(b"a")
        store.replica.watches.map_lost()
        await eventually(lambda: stream.status)
        assert stream.status == (14, "etcdserver: server stopped")
        assert len(store.replica.watches) == 0


@pytest.mark.asyncio
async def test_watches_above_the_rate_of_their_caller_are_delayed_and_not_refused() -> None:
    async with etcd_calls() as store:
        store.service.guard.set_policy(build_policy(build_user("ann", "read", limits={"requestsPerSecond": 20})))
        stream, count = store.watch(token=token_of("ann")), 0
        while len(stream.messages) == count and count < 1000:
            stream.create(b"a")
            count += 1
        stream.create(b"a")
        assert len(stream.messages) < count
        responses = [await stream.next() for _ in range(count + 1)]
        assert [response.watch_id for response in responses] == list(range(count + 1))


@pytest.mark.asyncio
@pytest.mark.parametrize(("writes", "events_of_response"), [(16, 1), (17, 17)])
async def test_only_a_watch_that_is_far_behind_gets_several_transactions_in_a_response(writes, events_of_response):
    async with etcd_calls() as store:
        stream = store.watch()
        await stream.open(b"a")
        stream.stall()
        revisions = [await store.write(Put(b"a", b"")) for _ in range(writes)]
        stream.catch_up()
        for last in revisions[events_of_response - 1 :]:
            response = await stream.next()
            assert (len(response.events), response.header.revision) == (events_of_response, last)

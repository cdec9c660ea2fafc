"""The service `KV`. tests/etcd/differential compares the meaning of all options with etcd's."""

import asyncio

import pytest

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.ports.transfers import Room
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.etcd import ALL_KEYS, connect, delete, fill, get, put, refused, serving_etcd, txn
from tests.support.replica.transfers import count_jobs

pytestmark = pytest.mark.asyncio


async def test_both_apis_show_the_same_keys_and_revisions(store, client):
    assert (await client.call("Put", key=b"a", value=b"1")).header.revision == 2
    assert (await store.ask("GET", "/v1/kv/a")).body == b"1"
    assert (await store.ask("PUT", "/v1/kv/a", body=b"2")).revision == 3
    response = await client.call("Range", key=b"a")
    assert list(response.kvs) == [pb.KeyValue(key=b"a", value=b"2", create_revision=2, mod_revision=3, version=2)]
    assert (response.count, response.header.revision) == (1, 3)
    assert (await client.call("Range", key=b"a", revision=2)).kvs[0].value == b"1"


async def test_writes_return_and_keep_what_they_are_asked_to(client):
    await client.call("Put", key=b"a", value=b"1")
    assert not (await client.call("Put", key=b"a", value=b"2")).HasField("prev_kv")
    assert (await client.call("Put", key=b"a", ignore_value=True, prev_kv=True)).prev_kv.mod_revision == 3
    deletion = await client.call("DeleteRange", key=b"a", prev_kv=True)
    assert (deletion.deleted, deletion.prev_kvs[0].value, deletion.header.revision) == (1, b"2", 5)
    assert (await client.call("DeleteRange", key=b"a")).header.revision == 5


async def test_inner_responses_have_only_the_revision_after_their_step(client):
    await client.call("Put", key=b"a", value=b"1")
    is_new = pb.Compare(key=b"a", target="CREATE", create_revision=0)
    response = await client.call("Txn", compare=[is_new], failure=[get(b"b"), txn(success=[put(b"b"), delete(b"a")])])
    before, after = pb.ResponseHeader(revision=2), pb.ResponseHeader(revision=3)
    nested = [{"response_put": {"header": after}}, {"response_delete_range": {"header": after, "deleted": 1}}]
    assert not response.succeeded
    assert list(response.responses) == [
        pb.ResponseOp(response_range={"header": before}),
        pb.ResponseOp(response_txn={"header": {}, "succeeded": True, "responses": nested}),
    ]


@pytest.mark.parametrize(
    ("method", "fields", "code", "text"),
    [
        ("Range", {}, 3, "key is not provided"),
        ("Range", {"key": b"a", "sort_target": 5}, 3, "invalid sort option"),
        ("Range", {"key": b"a", "revision": 2}, 11, "mvcc: required revision is a future revision"),
        ("Put", {"key": b"a", "value": b"1", "ignore_value": True}, 3, "value is provided"),
        ("Put", {"key": b"a", "lease": 1, "ignore_lease": True}, 3, "lease is provided"),
        ("Put", {"key": b"a", "ignore_lease": True}, 3, "key not found"),
        ("Put", {"key": b"a", "lease": 1}, 5, "requested lease not found"),
        ("Put", {"key": b"a", "value": bytes(3 << 19)}, 3, "request is too large"),
        ("Put", {"key": b"\x00Slkv/compact"}, 3, "key is reserved or too long"),
        ("Put", {"key": b"a" * 4097, "prev_kv": True}, 3, "key is reserved or too long"),
        ("DeleteRange", {}, 3, "key is not provided"),
        ("Txn", {"failure": [txn(failure=[put(b"\x00L")])]}, 3, "key is reserved or too long"),
        ("Txn", {"success": [{}]}, 3, "key not found"),
        ("Txn", {"compare": [{"key": b"a", "target": 9}]}, 3, "invalid compare target or result"),
        ("Txn", {"success": [put(b"a"), delete(b"a")]}, 3, "duplicate key given in txn request"),
        ("Txn", {"success": [get(b"a")] * 129}, 3, "too many operations in txn request"),
        ("Compact", {"revision": 2}, 11, "mvcc: required revision is a future revision"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
async def test_a_bad_request_gets_the_status_of_etcd_and_writes_nothing(store, client, method, fields, code, text):
    end = store.broker.end
    assert await refused(client.call(method, **fields)) == (code, f"etcdserver: {text}")
    assert store.broker.end == end


async def test_a_value_may_be_larger_than_in_the_http_api(client):
    value = b"x" * ((3 << 19) - 100)
    await client.call("Put", key=b"a", value=value)
    assert (await client.call("Put", key=b"a", prev_kv=True)).prev_kv.value == value


async def test_a_compaction_hides_the_past_only_from_this_api(store, client):
    for value in (b"1", b"2"):
        await client.call("Put", key=b"a", value=value)
    assert (await client.call("Compact", revision=3)).header.revision == 3
    compacted = 11, "etcdserver: mvcc: required revision has been compacted"
    assert await refused(client.call("Range", key=b"a", revision=2)) == compacted
    assert await refused(client.call("Compact", revision=3)) == compacted
    assert (await store.ask("GET", "/v1/kv/a?revision=2")).body == b"1"


async def test_a_large_range_shows_one_revision_while_keys_are_deleted(store, client):
    keys, other = await fill(client, 4500), await connect(store)
    reading = asyncio.ensure_future(client.call("Txn", success=[get(**ALL_KEYS), txn(success=[get(keys[0])])]))
    remaining = list(keys)
    while not reading.done():
        await other.call("DeleteRange", key=remaining.pop())
    response = reading.result()
    missing = response.header.revision - (store.replica.revision - (len(keys) - len(remaining)))
    assert response.header.revision < store.replica.revision
    assert [each.key for each in response.responses[0].response_range.kvs] == keys[: len(keys) - missing]
    assert response.responses[1].response_txn.responses[0].response_range.kvs[0].key == keys[0]


async def test_a_response_may_be_larger_than_the_memory_for_transfers():
    async with serving_etcd(transfer_bytes=4 << 20) as store:
        client, value, budget = await connect(store), b"v" * 10_000, store.server.state.transfers.budget
        keys = await fill(client, 2000, value=value)
        reading, peak_bytes = asyncio.ensure_future(client.call("Range", **ALL_KEYS)), 0
        while not reading.done():
            peak_bytes = max(peak_bytes, budget.transfer_bytes)
            await asyncio.sleep(0)
        assert [(each.key, each.value) for each in reading.result().kvs] == [(key, value) for key in keys]
        assert peak_bytes < 4 << 20
        await eventually(lambda: budget.transfer_bytes == 0)


async def test_a_deletion_that_exceeds_a_batch_has_several_revisions(store, client):
    store.limit_transfers(4 << 20)  # less than the first part reserves
    keys = [key for prefix in b"abcde" for key in await fill(client, 128, prefix=bytes([prefix]) * 4000)]
    revision = store.replica.revision
    too_large = 3, "etcdserver: request is too large"
    assert await refused(client.call("Txn", success=[delete(**ALL_KEYS)])) == too_large
    response = await client.call("DeleteRange", **ALL_KEYS, prev_kv=True)
    assert (response.deleted, [each.key for each in response.prev_kvs]) == (len(keys), keys)
    assert response.header.revision == store.replica.revision > revision + 1


async def test_reads_are_shed_and_writes_are_not(store, client):
    store.replica.load_shedder.share = 1.0
    for method, fields in (("Range", {"key": b"a"}), ("Txn", {"success": [get(b"a")]}), ("LeaseLeases", {})):
        assert await refused(client.call(method, **fields)) == (8, "etcdserver: too many requests")
    await client.call("Put", key=b"a")
    assert store.rules.counters.shed_reads == 3


async def test_only_a_serializable_read_passes_a_write_in_flight(store, client):
    store.broker.fault = Fault.UNREACHABLE
    writing = asyncio.ensure_future((await connect(store)).call("Put", key=b"a"))
    await eventually(lambda: store.replica.committer.in_flight is not None)
    assert (await client.call("Range", key=b"a", serializable=True)).count == 0
    assert (await client.call("Txn", success=[get(b"a", serializable=True)])).succeeded
    reading = asyncio.ensure_future(client.call("Range", key=b"a"))
    await store.await_read_waits(1)
    store.broker.fault = None
    assert (await reading).header.revision == (await writing).header.revision


async def test_large_ranges_wait_until_there_is_room_for_their_items():
    async with serving_etcd(transfer_bytes=200_000) as store:
        client, transfers = await connect(store), store.server.state.transfers
        keys = await fill(client, 1500)
        readings = asyncio.gather(*(client.call("Range", **ALL_KEYS, keys_only=True) for _ in range(4)))
        most_waiting = 0
        while not readings.done():
            most_waiting = max(most_waiting, count_jobs(transfers, Room.RESERVATION))
            assert transfers.budget.has_room()  # otherwise clients are cut off that read for more than a second
            assert count_jobs(transfers, Room.NONE) <= 2  # one read, and its connection
            await asyncio.sleep(0)
        assert most_waiting > 0
        assert [len(each.kvs) for each in readings.result()] == [len(keys)] * 4


async def test_a_client_that_waits_in_a_long_line_holds_back_no_range():
    async with serving_etcd(transfer_bytes=30_000) as store:
        client = await connect(store)
        keys = await fill(client, 300, prefix=b"line/")
        await client.open("Lock", pb.LockRequest(name=b"line"))
        await eventually(lambda: len(store.replica.watches) > 0)
        assert (await client.call("Range", **ALL_KEYS, limit=len(keys))).count == len(keys) + 1


@pytest.mark.parametrize("protocol", ["grpc", "gateway"])
async def test_the_size_of_a_request_follows_the_limit_of_values(protocol):
    async with serving_etcd(value_limit_bytes=1000) as store:
        client = await connect(store, protocol)
        await client.call("Put", key=b"a", value=bytes(1400))
        assert await refused(client.call("Put", key=b"a", value=bytes(1500))) == (3, "etcdserver: request is too large")


async def test_a_raised_revision_is_continued_and_never_lowered(client):
    await client.call("Put", key=b"a", value=b"1")
    assert [(await client.call("RaiseRevision", revision=each)).header.revision for each in (900, 5)] == [900, 900]
    assert (await client.call("Put", key=b"a", value=b"2")).header.revision == 901
    assert (await client.call("Range", key=b"a", revision=900)).kvs[0].value == b"1"
    compacted = 11, "etcdserver: mvcc: required revision has been compacted"
    assert await refused(client.call("Range", key=b"a", revision=899)) == compacted
    for revision in (0, -1, 2**52 + 1):
        out_of_range = 11, f"the revision {revision} is not between 1 and {2**52}"
        assert await refused(client.call("RaiseRevision", revision=revision)) == out_of_range

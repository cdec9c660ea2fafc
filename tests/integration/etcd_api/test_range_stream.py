"""`RangeStream`. The storage tests of the newest Kubernetes and the chaos run use it with etcd's own client."""

import itertools

import pytest

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.range_stream import CHUNK_BYTES, PAGE_KEYS
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.support.replica.etcd import ALL_KEYS, connect, delete, fill, put, refused

pytestmark = pytest.mark.asyncio


async def read_chunks(responses):
    chunks = []
    try:
        while True:
            chunks.append((await responses.receive()).range_response)
    except StatusError as end:
        if end.code:
            raise
    return chunks


def merge(chunks):
    return pb.RangeResponse.FromString(b"".join(chunk.SerializeToString() for chunk in chunks))


async def test_the_merged_chunks_equal_the_response_of_range(client):
    keys = await fill(client, 2 * PAGE_KEYS, value=b"v" * 400)
    ranges = [ALL_KEYS, {"key": keys[3]}, {"key": b"missing"}, {"key": keys[1], "range_end": keys[-2]}]
    limits = [-1, 0, 1, PAGE_KEYS - 1, PAGE_KEYS, PAGE_KEYS + 1, len(keys) - 1, len(keys), len(keys) + 1]
    options = [{}, {"keys_only": True}, {"count_only": True}, {"revision": 3}, {"sort_order": "ASCEND"}]
    for bounds, limit, option in itertools.product(ranges, limits, options):
        fields = {**bounds, **option, "limit": limit}
        chunks = await read_chunks(await client.open("RangeStream", pb.RangeRequest(**fields)))
        assert merge(chunks) == await client.call("Range", **fields), fields
        assert all(chunk == pb.RangeResponse(kvs=chunk.kvs) for chunk in chunks[:-1])
        assert max(chunk.ByteSize() for chunk in chunks) < CHUNK_BYTES + 500


async def test_a_slow_client_gets_the_revision_at_which_it_began(store, client):
    keys = await fill(client, 3 * PAGE_KEYS, value=b"v" * 4000)
    before, slow = await client.call("Range", **ALL_KEYS), await connect(store)
    responses = await slow.open("RangeStream", pb.RangeRequest(**ALL_KEYS))
    first = (await responses.receive()).range_response
    with slow.paused():
        await client.call("Txn", success=[delete(keys[-1]), put(keys[-2], b"new"), put(b"z")])
    assert merge([first, *await read_chunks(responses)]) == before


async def test_a_compaction_ends_a_stream_that_is_behind(store, client):
    await fill(client, 3 * PAGE_KEYS, value=b"v" * 4000)
    slow = await connect(store)
    responses = await slow.open("RangeStream", pb.RangeRequest(**ALL_KEYS))
    await responses.receive()
    with slow.paused():
        await client.call("Compact", revision=(await client.call("Put", key=b"z")).header.revision)
    assert await refused(read_chunks(responses)) == (11, "etcdserver: mvcc: required revision has been compacted")


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"sort_order": "DESCEND"}, (12, "RangeStream does not support custom sort orders")),
        ({"sort_target": "MOD", "sort_order": "ASCEND"}, (12, "RangeStream does not support custom sort orders")),
        ({"min_mod_revision": 1}, (12, "RangeStream does not support revision filters")),
        ({"revision": 9}, (11, "etcdserver: mvcc: required revision is a future revision")),
    ],
)
async def test_a_stream_is_refused_as_by_etcd(client, fields, status):
    assert await refused(client.call("RangeStream", **ALL_KEYS, **fields)) == status

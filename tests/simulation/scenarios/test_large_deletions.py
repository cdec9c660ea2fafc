"""Deletions of far more bytes than the history has. Watches get each event, and lists continue at their revision."""

import asyncio

from sharedlogkv_replica.core.changes.freed_room import KEEP_SECONDS
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.chaos.replicas import ETCD_PORT
from tests.integration.http.watch_stream import open_watch
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.replica.etcd import GrpcClient, refused

HISTORY_BYTES = 1 << 20
OLD, PODS = {"key": b"old/", "range_end": b"old0"}, {"key": b"pods/", "range_end": b"pods0"}
VALUE = b"v" * 10_000
LEASE, TTL_SECONDS = 7, 30

large_scenario = scenario(replicas=2, seeds=[1], etcd_port=ETCD_PORT, history_bytes=HISTORY_BYTES)


def connect(replica):
    return GrpcClient(ETCD_PORT, host=replica.address)


async def watch_with_etcd(replica, *, with_previous):
    """Open a watch. Return a function that reads the revision, key and previous value of each event."""
    responses = await connect(replica).open("Watch", pb.WatchRequest(create_request={**OLD, "prev_kv": with_previous}))
    assert (await responses.receive()).created

    async def read(until):
        events = []
        while not events or events[-1].kv.mod_revision < until:
            response = await responses.receive()
            assert not response.canceled
            events += response.events
        return [(each.kv.mod_revision, each.kv.key, each.prev_kv.value) for each in events]

    return read


async def watch_with_http(replica, *, with_previous):
    """Like `watch_with_etcd`."""
    stream = await open_watch(await replica.connect(), f"prefix=old/&previous={str(with_previous).lower()}")

    async def read(until):
        return [
            (line["revision"], each["key"].encode(), each["previous"]["value"].encode() if with_previous else b"")
            for line in await stream.transactions(until=until)
            for each in line["events"]
        ]

    return read


async def check_deletion(store, delete, *, key_bytes=10, lease=0):
    """Let `delete` remove the keys below `old/` at the follower, and check the readers. Return its revisions."""
    replicas = await find_roles(store)
    client, keys = connect(replicas[0]), [(b"old/%04d" % number).ljust(key_bytes, b".") for number in range(800)]
    if lease:
        await client.call("LeaseGrant", ID=lease, TTL=TTL_SECONDS)
    for first in range(0, len(keys), 50):
        puts = [{"request_put": {"key": key, "value": VALUE, "lease": lease}} for key in keys[first : first + 50]]
        await client.call("Txn", success=puts)
    for key in (b"pods/a", b"pods/b", b"pods/c"):
        listed_at = (await client.call("Put", key=key, value=b"listed")).header.revision
    cursors = []
    for replica in replicas:
        page = await (await replica.connect()).ask("GET", "/v1/kv?prefix=pods/&limit=1&consistency=linearizable")
        cursors.append(page.json["cursor"])
    watches = [
        (await watch(replica, with_previous=with_previous), VALUE if with_previous else b"")
        for replica in replicas
        for watch in (watch_with_etcd, watch_with_http)
        for with_previous in (False, True)
    ]

    await delete(replicas[1])
    changes = [{"request_delete_range": {"key": b"pods/b"}}, {"request_put": {"key": b"pods/c", "value": b"later"}}]
    deleted_at = (await client.call("Txn", success=changes)).header.revision - 1

    for read, previous in watches:
        events = await read(deleted_at)
        assert [(key, value) for _, key, value in events] == [(key, previous) for key in keys]
        assert {revision for revision, _, _ in events} == set(range(listed_at + 1, deleted_at + 1))
    for replica, cursor in zip(replicas, cursors, strict=True):
        listed = await connect(replica).call("Range", **PODS, revision=listed_at)
        assert [each.value for each in listed.kvs] == [b"listed"] * 3
        page = await (await replica.connect()).ask("GET", f"/v1/kv?prefix=pods/&cursor={cursor}")
        assert [(each["key"], each["version"]) for each in page.json["items"]] == [
            ("pods/b", listed_at - 1),
            ("pods/c", listed_at),
        ]

    await asyncio.sleep(KEEP_SECONDS)
    for replica in replicas:
        assert await replica.metric("slkv_replica_history_bytes") <= HISTORY_BYTES
        assert "compacted" in (await refused(connect(replica).call("Range", **PODS, revision=listed_at)))[1]
    return deleted_at - listed_at


async def delete_range(replica):
    deleted = await connect(replica).call("DeleteRange", **OLD, prev_kv=True)
    assert [each.value for each in deleted.prev_kvs] == [VALUE] * deleted.deleted


@large_scenario
async def test_a_range_that_fits_a_batch(store):
    assert await check_deletion(store, delete_range) == 1


@large_scenario
async def test_a_range_that_exceeds_a_batch(store):
    """The last two parts would fit one batch."""
    assert await check_deletion(store, delete_range, key_bytes=1500) == 3


@large_scenario
async def test_a_prefix(store):
    async def delete(replica):
        await (await replica.connect()).transact({"then": [{"delete": "old/", "prefix": True}]})

    assert await check_deletion(store, delete) == 1


@large_scenario
async def test_a_revoked_lease(store):
    assert await check_deletion(store, lambda replica: connect(replica).call("LeaseRevoke", ID=LEASE), lease=LEASE) == 1


@large_scenario
async def test_an_expired_lease(store):
    async def await_expiry(replica):
        await asyncio.sleep(TTL_SECONDS + 1)
        assert not (await connect(replica).call("Range", **OLD, count_only=True)).count

    assert await check_deletion(store, await_expiry, lease=LEASE) == 1

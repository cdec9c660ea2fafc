"""The service `Lease`."""

import pytest

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.leases import MAX_OPEN_KEEPALIVES, MAX_TTL_SECONDS
from tests.support.replica.etcd import refused

pytestmark = pytest.mark.asyncio


async def test_a_lease_has_its_keys_until_it_is_revoked(store, client):
    await client.call("LeaseGrant", ID=-2, TTL=600)
    await client.call("Put", key=b"a", lease=-2)
    assert (await client.call("Range", key=b"a")).kvs[0].lease == -2
    assert (await store.ask("GET", "/v1/kv/a")).header("slkv-lease") == "fffffffffffffffe"
    described = await client.call("LeaseTimeToLive", ID=-2, keys=True)
    assert (described.ID, described.grantedTTL, described.keys) == (-2, 600, [b"a"])
    assert 0 < described.TTL < 600
    assert not (await client.call("LeaseTimeToLive", ID=-2)).keys
    assert (await client.call("LeaseRevoke", ID=-2)).header.revision == 3
    assert (await client.call("Range", key=b"a")).count == 0
    assert (await client.call("LeaseTimeToLive", ID=-2)).TTL == -1
    assert await refused(client.call("LeaseRevoke", ID=-2)) == (5, "etcdserver: requested lease not found")


async def test_a_grant_has_the_limits_of_etcd(client):
    assert (await client.call("LeaseGrant", TTL=-1)).TTL == 2
    granted = await client.call("LeaseGrant", TTL=MAX_TTL_SECONDS)
    assert granted.ID > 0
    assert await refused(client.call("LeaseGrant", ID=granted.ID, TTL=9)) == (9, "etcdserver: lease already exists")
    assert await refused(client.call("LeaseGrant", TTL=MAX_TTL_SECONDS + 1)) == (11, "etcdserver: too large lease TTL")


async def test_all_keepalives_of_a_stream_are_answered_in_order_before_it_ends(client):
    await client.call("LeaseGrant", ID=7, TTL=600)
    ids = [7, 8, 0] * MAX_OPEN_KEEPALIVES
    stream = await client.open("LeaseKeepAlive", *(pb.LeaseKeepAliveRequest(ID=each) for each in ids))
    responses = [await stream.receive() for _ in ids]
    assert [(each.ID, each.TTL) for each in responses] == [(each, 600 if each == 7 else 0) for each in ids]
    assert await refused(stream.receive()) == (0, "")


async def test_the_list_has_the_leases_of_all_pages(client):
    ids = range(1, 1004)
    for stream in [await client.open("LeaseGrant", pb.LeaseGrantRequest(ID=each, TTL=600)) for each in ids]:
        await stream.receive()
    assert [each.ID for each in (await client.call("LeaseLeases")).leases] == list(ids)


async def test_the_list_has_the_order_of_the_grants(client):
    ids = [(await client.call("LeaseGrant", TTL=600)).ID for _ in range(20)]
    assert [each.ID for each in (await client.call("LeaseLeases")).leases] == ids

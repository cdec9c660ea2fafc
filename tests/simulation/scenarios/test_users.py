"""Users and roles from etcd's API at several replicas: behind the log, across a failover, and after a loss."""

import asyncio

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.accounts import add_tenant, authenticate, basic, enable_auth, range_of
from tests.support.replica.etcd import GatewayClient, GrpcClient, refused

with_users = scenario(etcd_port=ETCD_PORT, etcd_user_management="true")

DENIED = 7, "etcdserver: permission denied"
OLD_REVISION = 3, "etcdserver: revision of auth store is old"


def connect(store, replica, kind=GrpcClient, **metadata):
    store.clients.append(kind(ETCD_PORT, host=replica.address, metadata=metadata))
    return store.clients[-1]


async def put(replica, key, value=b"1", **headers):
    return (await replica.ask("PUT", f"/v1/kv/{key}", body=value, **headers)).status


@with_users
async def test_a_replica_that_is_behind_refuses_no_new_user_and_no_new_right(store):
    leader, follower, other = await find_roles(store)
    root = connect(store, other)
    await enable_auth(root)
    await authenticate(connect(store, follower), "root")
    network, link = store.world.network, (BROKER_HOST, follower.address)

    network.cut(link)
    await add_tenant(root, "shop")
    token = await authenticate(connect(store, leader), "shop")
    shop = connect(store, follower, authorization=token)
    requests = asyncio.gather(
        authenticate(connect(store, follower), "shop"),
        shop.call("Put", key=b"shop/a", value=bytes(200_000)),
        connect(store, follower, authorization=token).call("Put", key=b"shop/b"),
        connect(store, follower, GatewayClient, authorization=token).call("Put", key=b"shop/c", value=bytes(100_000)),
        put(follower, "shop/d", bytes(100_000), authorization=basic("shop")),
    )
    await asyncio.sleep(0.5)
    network.heal(link)
    assert (await requests)[-1] == 204

    network.cut(link)
    await root.call("RoleGrantPermission", name="shop", perm={"permType": "READWRITE", **range_of("new")})
    watch = await shop.open("Watch", pb.WatchRequest(create_request=range_of("new")))
    requests = asyncio.gather(
        shop.call("Put", key=b"new/a"),
        shop.call("Lock", name=b"new/lock"),
        put(follower, "new/b", authorization=basic("shop")),
    )
    await asyncio.sleep(0.5)
    network.heal(link)
    assert not (await watch.receive()).canceled
    assert (await requests)[-1] == 204
    assert await refused(shop.call("Put", key=b"other")) == DENIED


@with_users
async def test_a_replica_that_is_behind_writes_nothing_with_a_right_that_has_ended(store):
    leader, follower, _ = await find_roles(store)
    root, network, link = connect(store, leader), store.world.network, (BROKER_HOST, follower.address)
    await add_tenant(root, "shop")

    network.cut(link)
    await enable_auth(root)
    assert await put(follower, "anonymous") == 503
    assert await refused(connect(store, follower).call("LeaseGrant", TTL=60)) == OLD_REVISION
    begin = b'{"backupRevision": 1, "checksum": "0"}'
    assert (await follower.ask("POST", f"/v1/restores/{'0' * 16}/begin", body=begin)).status == 503
    network.heal(link)

    shop = connect(store, follower)
    await authenticate(shop, "shop")
    network.cut(link)
    await root.call("UserRevokeRole", name="shop", role="shop")
    assert await refused(shop.call("Put", key=b"shop/a")) == OLD_REVISION
    reading = asyncio.ensure_future(refused(shop.call("Range", key=b"shop/a")))
    await asyncio.sleep(0.5)
    network.heal(link)
    assert await reading == DENIED
    assert len(leader.app.replica.store) == 0


@with_users
async def test_a_keepalive_at_a_replica_that_is_behind_fails_only_if_the_lost_right_concerns_its_lease(store):
    leader, follower, _ = await find_roles(store)
    root, network, link = connect(store, leader), store.world.network, (BROKER_HOST, follower.address)
    await add_tenant(root, "shop")
    await root.call("RoleGrantPermission", name="shop", perm={"permType": "WRITE", "key": b"old"})
    await enable_auth(root)
    shop = connect(store, follower)
    await authenticate(shop, "shop")
    for lease, key in ((1, b"shop/a"), (2, b"old")):
        await shop.call("LeaseGrant", ID=lease, TTL=60)
        await shop.call("Put", key=key, lease=lease)

    network.cut(link)
    await root.call("RoleRevokePermission", role="shop", key=b"old")
    keepalives = await shop.open("LeaseKeepAlive", *(pb.LeaseKeepAliveRequest(ID=each) for each in (1, 2, 1)))
    await asyncio.sleep(0.5)
    network.heal(link)
    assert [(await keepalives.receive()).TTL for _ in range(3)] == [60, 0, 60]


@with_users
async def test_users_and_tokens_survive_a_failover_and_a_compaction_and_deleted_ones_stay_away(store):
    leader, follower, _ = await find_roles(store)
    root = connect(store, follower)
    await enable_auth(root)
    for name in ("shop", "blog"):
        await add_tenant(root, name)
    shop, blog = [f"Bearer {await authenticate(connect(store, leader), name)}" for name in ("shop", "blog")]

    leader.kill()
    await asyncio.sleep(5)
    await root.call("RoleDelete", role="blog")
    assert await put(follower, "blog/a", authorization=blog) == 403
    await root.call("RoleAdd", name="blog")
    await root.call("RoleGrantPermission", name="blog", perm={"permType": "READWRITE", **range_of("blog")})
    assert await refused(root.call("UserAdd", name="shop")) == (9, "etcdserver: user name already exists")

    for replica in store.replicas:
        replica.kill()
    await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
    store.broker.compact_below(store.broker.end)
    await store.start()
    for replica in await find_roles(store):
        assert await put(replica, "shop/a") == 401
        assert await put(replica, "shop/a", authorization=shop) == 204
        assert await put(replica, "blog/a", authorization=blog) == 403


@with_users
async def test_a_log_that_loses_its_auth_enable_does_not_open_the_store(store):
    leader, *_ = await find_roles(store)
    end = store.broker.end
    await enable_auth(connect(store, leader))
    await asyncio.sleep(1)
    store.broker.lose_from(end)
    await store.until(lambda: all(each.app.replica.state.lost.skipped_to for each in store.replicas), "the skip")
    assert [await put(replica, "a") for replica in store.replicas] == [401] * 3

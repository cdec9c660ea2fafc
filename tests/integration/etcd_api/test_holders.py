"""A holder whose rights remain keeps its leases and watches, and a lease gives nobody a further right."""

import asyncio

import pytest
import pytest_asyncio

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, authenticate, basic, enable_auth, password_of, range_of
from tests.support.replica.etcd import CLIENTS, connect, put, refused, serving_etcd, txn

pytestmark = pytest.mark.asyncio

NO_LEASE = 5, "etcdserver: requested lease not found"
UNAVAILABLE, UNAUTHENTICATED = 14, 16
ADMIN = build_user("admin", "admin")
USERS = (
    ADMIN,
    build_user("shop", "read", "write", prefix="shop/"),
    build_user("blog", "read", "write", prefix="blog/"),
    build_user("monitor", "read", prefix="shop/"),
)
OPEN, CLOSED = build_policy(*USERS, open=True), build_policy(*USERS)


@pytest_asyncio.fixture
async def store():
    """An open store with `USERS`, and with the user `app` from etcd's API."""
    async with serving_etcd(etcd_user_management=True, policy=OPEN) as service:
        await add_tenant(await connect(service), "app")
        yield service


async def log_in(store, name, protocol="grpc"):
    return await connect(store, protocol, metadata={"authorization": token_of(name)})


async def hold(client, *keys):
    """Return a new lease with these keys."""
    lease = (await client.call("LeaseGrant", TTL=600)).ID
    await client.call("Txn", success=[txn(success=[put(key, lease=lease) for key in keys])])
    return lease


async def list_leases(client):
    return [each.ID for each in (await client.call("LeaseLeases")).leases]


async def open_watch(client, name):
    watch = await client.open("Watch", pb.WatchRequest(create_request=range_of(name)))
    assert (await watch.receive()).created
    return watch


@pytest.mark.parametrize(("protocol", "is_by_file"), [("grpc", True), ("gateway", True), ("grpc", False)])
async def test_leases_and_watches_outlast_closing_and_opening(store, protocol, is_by_file):
    shop, blog, admin = [await log_in(store, name, protocol) for name in ("shop", "blog", "admin")]
    lease, without_keys, watch = await hold(shop, b"shop/a"), await hold(shop), await open_watch(shop, "shop")
    if is_by_file:
        store.set_policy(CLOSED)
    else:
        await enable_auth(admin)
    assert (await list_leases(shop), await list_leases(blog)) == ([lease], [])
    for each in (lease, without_keys):
        assert (await shop.call("LeaseKeepAlive", ID=each)).TTL == 600
        await shop.call("Txn", success=[txn(success=[put(b"shop/%d" % each, lease=each)])])
        assert (await watch.receive()).events
        assert await refused(blog.call("Put", key=b"blog/a", lease=each)) == NO_LEASE
    for method, ending, status in (("POST", "/keepalive", 200), ("GET", "", 200), ("DELETE", "", 204)):
        for name, expected in (("blog", 404), ("shop", status)):
            reply = await store.ask(method, f"/v1/leases/{lease:016x}{ending}", authorization=bearer(name))
            assert reply.status == expected

    later = await hold(shop, b"shop/b")
    if is_by_file:
        store.set_policy(OPEN)
    else:
        await admin.call("AuthDisable")
    assert await list_leases(shop) == [without_keys, later]
    assert (await shop.call("LeaseKeepAlive", ID=later)).TTL == 600
    await shop.call("LeaseRevoke", ID=later)
    assert [len((await watch.receive()).events) for _ in range(3)] == [2, 1, 1]


async def test_a_client_that_could_not_log_in_to_the_open_store_is_told_to_come_again(store):
    client = await connect(store)
    version = (await client.call("Put", key=b"app/a")).header.revision
    by_password = await connect(store, "gateway", metadata={"authorization": basic("app")})
    watches = [await open_watch(each, "app") for each in (client, by_password)]
    headers = {"authorization": basic("app"), "if_none_match": f'"{version}"'}
    poll = asyncio.ensure_future(store.ask("GET", "/v1/kv/app/a?wait=60", **headers))
    await eventually(lambda: len(store.replica.watches) == 3)
    store.set_policy(CLOSED)
    assert [(await refused(each.receive()))[0] for each in watches] == [UNAVAILABLE] * 2
    assert (await poll).status == 503
    await open_watch(by_password, "app")
    assert await refused(open_watch(client, "app")) == (3, "etcdserver: user name is empty")


@pytest.mark.parametrize("prefix", ["other/", "app/b"])
async def test_a_user_of_the_file_gets_no_power_over_the_lease_of_another_user_with_its_name(store, prefix):
    store.set_policy(CLOSED)
    lease = await hold(await connect(store, metadata={"authorization": basic("app")}), b"app/a", b"app/b")
    await (await log_in(store, "admin")).call("UserDelete", name="app")
    store.set_policy(build_policy(build_user("app", "write", prefix=prefix)))
    other = await log_in(store, "app")
    assert await refused(other.call("Put", key=prefix.encode(), lease=lease)) == NO_LEASE
    assert await refused(other.call("LeaseRevoke", ID=lease)) == NO_LEASE
    assert (await other.call("LeaseKeepAlive", ID=lease)).TTL == 0


async def test_a_user_that_moves_to_the_file_keeps_its_lease(store):
    store.set_policy(CLOSED)
    lease = await hold(await connect(store, metadata={"authorization": basic("app")}), b"app/a")
    store.set_policy(build_policy(build_user("app", "write", prefix="app/")))
    assert (await (await log_in(store, "app")).call("LeaseKeepAlive", ID=lease)).TTL == 600


@pytest.mark.parametrize("own_keys", [(), (b"shop/a",)])
@pytest.mark.parametrize("name", ["shop", "app"])
async def test_a_user_of_the_file_keeps_a_lease_with_an_admins_key(store, name, own_keys):
    store.set_policy(build_policy(ADMIN, build_user(name, "write", prefix="shop/")))
    holder, admin = await log_in(store, name), await log_in(store, "admin")
    lease = await hold(holder, *own_keys)
    await admin.call("Put", key=b"blog/a", lease=lease)
    assert (await holder.call("LeaseKeepAlive", ID=lease)).TTL == 600
    await holder.call("LeaseRevoke", ID=lease)
    assert not (await admin.call("Range", key=b"blog/a")).kvs


async def test_each_user_gets_the_time_of_a_lease_with_the_keys_that_it_may_read(store):
    store.set_policy(CLOSED)
    lease = await hold(await log_in(store, "admin"), b"app/a", b"shop/a")
    for login, keys in ((basic("app"), [b"app/a"]), (bearer("monitor"), [b"shop/a"]), (bearer("blog"), [])):
        client = await connect(store, metadata={"authorization": login})
        answer = await client.call("LeaseTimeToLive", ID=lease, keys=True)
        assert (answer.TTL > 0, list(answer.keys)) == (True, keys)


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_repeated_provisioning_ends_no_token_and_no_watch(store, protocol):
    root, app = await connect(store), await connect(store, protocol)
    await enable_auth(root)
    await authenticate(app, "app")
    watch = await open_watch(app, "app")
    await refused(root.call("UserAdd", name="app", password=password_of("app")))
    await refused(root.call("RoleAdd", name="app"))
    for name in ("root", "app"):
        await root.call("UserChangePassword", name=name, password=password_of(name))
        await root.call("UserGrantRole", user=name, role=name)
    await root.call("RoleGrantPermission", name="app", perm={"permType": "READWRITE", **range_of("app")})
    await root.call("AuthEnable")
    store.set_policy(build_policy(*USERS, open=True))
    await app.call("Put", key=b"app/a")
    assert (await watch.receive()).events

    for password in ("another", password_of("app")):
        await root.call("UserChangePassword", name="app", password=password)
        assert (await refused(app.call("Put", key=b"app/a")))[0] == UNAUTHENTICATED

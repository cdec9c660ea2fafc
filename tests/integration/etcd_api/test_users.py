"""Users and roles through etcd's API, at one replica. tests/property/test_accounts.py has the rules of each change."""

import asyncio
import functools
import logging

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.access.passwords import build_token
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.etcd_api import lock_line
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.support.certificates import issue
from tests.support.eventually import eventually
from tests.support.replica.access import OPEN_WITH_ADMIN, bearer, build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, authenticate, basic, enable_auth, password_of, range_of
from tests.support.replica.etcd import ALL_KEYS, CLIENTS, connect, refused, serving_etcd
from tests.support.replica.http import request, serving
from tests.support.replica.tls_port import TlsPort

pytestmark = pytest.mark.asyncio

DENIED = 7, "etcdserver: permission denied"
FAILED = 3, "etcdserver: authentication failed, invalid user ID or password"
INVALID_MANAGEMENT = 3, "etcdserver: invalid auth management"
INVALID_TOKEN = 16, "etcdserver: invalid auth token"
NO_LEASE = 5, "etcdserver: requested lease not found"
NO_CREDENTIALS = 3, "etcdserver: user name is empty"
USER_EXISTS = 9, "etcdserver: user name already exists"

FILE_USERS = build_user("admin", "admin"), build_user("billing", "read", prefix="billing/", commonNames=["invoices"])


def managed(**settings):
    return serving_etcd(etcd_user_management=True, **settings)


@pytest_asyncio.fixture
async def store():
    async with managed() as service:
        yield service


@pytest_asyncio.fixture
async def root(store):
    """The admin of a store that `AuthEnable` has closed, and that has the tenants `shop` and `blog`."""
    client = await connect(store)
    for name in ("shop", "blog"):
        await add_tenant(client, name)
    await enable_auth(client)
    return client


async def log_in(store, name, protocol="grpc"):
    client = await connect(store, protocol)
    await authenticate(client, name)
    return client


async def connect_admin(store):
    return await connect(store, metadata={"authorization": token_of("admin")})


async def find_status(store, target, authorization=None, **more):
    headers = {} if authorization is None else {"authorization": authorization}
    return (await store.ask("GET", target, **headers, **more)).status


# --- the calls ---


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_anybody_manages_the_users_of_an_open_store_and_this_takes_no_revision(store, protocol):
    client = await connect(store, protocol)
    await add_tenant(client, "shop")
    await client.call("RoleGrantPermission", name="shop", perm={"key": b"flags"})
    assert list((await client.call("UserList")).users) == list((await client.call("RoleList")).roles) == ["shop"]
    assert list((await client.call("UserGet", name="shop")).roles) == ["shop"]
    assert list((await client.call("RoleGet", role="shop")).perm) == [
        pb.Permission(key=b"flags"),
        pb.Permission(permType="READWRITE", **range_of("shop")),
    ]
    await client.call("RoleRevokePermission", role="shop", key=b"flags")
    await client.call("UserRevokeRole", name="shop", role="shop")
    await client.call("UserChangePassword", name="shop", password="new")
    await client.call("RoleDelete", role="shop")
    await client.call("UserDelete", name="shop")
    status = await client.call("AuthStatus")
    assert (status.enabled, status.authRevision, status.header.revision) == (False, 11, 1)
    assert await refused(client.call("Authenticate", name="shop")) == (9, "etcdserver: authentication is not enabled")


async def test_mistakes_get_the_errors_of_etcd(store):
    client = await connect(store)
    await add_tenant(client, "shop")
    await client.call("RoleAdd", name="other")
    for method, fields, error in [
        ("UserAdd", {}, NO_CREDENTIALS),
        ("UserAdd", {"name": "shop"}, USER_EXISTS),
        ("UserGet", {"name": "x"}, (9, "etcdserver: user name not found")),
        ("UserDelete", {}, (9, "etcdserver: user name not found")),
        ("RoleAdd", {}, (3, "etcdserver: role name is empty")),
        ("RoleAdd", {"name": "shop"}, (9, "etcdserver: role name already exists")),
        ("RoleGet", {"role": "root"}, (9, "etcdserver: role name not found")),
        ("UserRevokeRole", {"name": "shop", "role": "other"}, (9, "etcdserver: role is not granted to the user")),
        ("RoleRevokePermission", {"role": "shop"}, (9, "etcdserver: permission is not granted to the role")),
        ("RoleGrantPermission", {"name": "shop"}, (3, "etcdserver: permission not given")),
        ("RoleGrantPermission", {"name": "shop", "perm": {"key": b"b", "range_end": b"a"}}, INVALID_MANAGEMENT),
        ("RoleGrantPermission", {"name": "shop", "perm": {"key": b"b", "permType": 3}}, INVALID_MANAGEMENT),
        ("AuthEnable", {}, (9, "etcdserver: root user does not exist")),
    ]:
        assert await refused(client.call(method, **fields)) == error
    await client.call("UserAdd", name="root")
    assert await refused(client.call("AuthEnable")) == (9, "etcdserver: root user does not have root role")


@pytest.mark.parametrize(
    ("method", "fields", "remedy"),
    [
        ("UserAdd", {"name": "n" * 257}, "1 to 256 bytes"),
        ("UserAdd", {"name": "a", "password": "p" * 1025}, "1024 bytes"),
        ("UserAdd", {"name": "a", "hashedPassword": "JDJh"}, "send the password"),
        ("RoleGrantPermission", {"name": "a", "perm": {"key": bytes(1 << 20)}}, "shorter names and keys"),
    ],
)
async def test_a_limit_that_etcd_lacks_names_the_remedy(client, method, fields, remedy):
    code, text = await refused(client.call(method, **fields))
    assert code == 3
    assert remedy in text


async def test_without_the_flag_the_calls_say_how_to_turn_it_on():
    async with serving_etcd() as store:
        code, text = await refused((await connect(store)).call("UserAdd", name="a"))
        assert code == 12
        assert "--etcd-user-management" in text


async def test_a_leader_of_an_earlier_release_gets_no_change(store, client):
    store.replica.state.leader_version = 5
    code, text = await refused(client.call("RoleAdd", name="a"))
    assert code == 9
    assert "finish the rollout" in text


async def test_a_user_reads_only_itself_and_its_roles(store, root):
    shop = await log_in(store, "shop")
    assert list((await shop.call("UserGet", name="shop")).roles) == ["shop"]
    assert len((await shop.call("RoleGet", role="shop")).perm) == 1
    assert await refused(shop.call("UserGet", name="blog")) == DENIED
    assert await refused(shop.call("RoleGet", role="missing")) == DENIED
    assert await refused(shop.call("UserGrantRole", user="shop", role="root")) == DENIED
    assert await refused(root.call("UserDelete", name="root")) == INVALID_MANAGEMENT


async def test_each_change_has_an_audit_line_and_no_secret_is_written_anywhere(store, root, caplog):
    caplog.set_level(logging.DEBUG)
    await add_tenant(root, "wiki")
    token = await authenticate(await connect(store), "wiki")
    assert [
        (each.user, each.endpoint.rpartition("/")[2], each.query) for each in caplog.records if each.name == "audit"
    ] == [
        ("root", "UserAdd", "user=wiki"),
        ("root", "RoleAdd", "role=wiki"),
        ("root", "RoleGrantPermission", "role=wiki&type=READWRITE&key=wiki/&end=wiki0"),
        ("root", "UserGrantRole", "user=wiki&role=wiki"),
    ]
    stored = store.replica.state.accounts.users["wiki"]
    written = repr(stored) + "".join(repr(vars(each)) for each in caplog.records)
    assert password_of("wiki") not in written
    assert token not in written
    forged = build_token("wiki", stored.password.stored_key)
    assert await find_status(store, "/v1/whoami", f"Bearer {forged}") == 401


# --- logins ---


async def test_auth_enable_closes_all_protocols_and_auth_disable_opens_them(store, root):
    for protocol in CLIENTS:
        assert await refused((await connect(store, protocol)).call("Range", key=b"a")) == NO_CREDENTIALS
    assert await find_status(store, "/v1/kv") == 401
    admin_port = await store.connect(port=store.admin.port)
    assert [(await admin_port.ask("GET", path)).status for path in ("/status", "/readyz")] == [200, 200]
    await root.call("AuthDisable")
    assert await find_status(store, "/v1/kv") == 200


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_a_password_or_a_token_gives_the_rights_of_the_roles_in_any_protocol(store, root, protocol):
    by_password = await connect(store, protocol, metadata={"authorization": basic("shop")})
    await by_password.call("Put", key=b"shop/a", value=bytes(200_000))
    assert await refused(by_password.call("Put", key=b"blog/a")) == DENIED
    token = await authenticate(await connect(store, protocol), "shop")
    for authorization in (basic("shop"), f"Bearer {token}", basic("anybody", token)):
        assert await find_status(store, "/v1/kv/shop/a", authorization) == 200
        assert await find_status(store, "/v1/kv/blog/a", authorization) == 403
    for authorization in (
        basic("shop", "wrong"),
        basic("blog", password_of("shop")),
        basic("nobody"),
        "Bearer slkv1.a",
    ):
        assert await find_status(store, "/v1/kv/shop/a", authorization) == 401


@pytest.mark.parametrize("size_bytes", [1, 500_000])
@pytest.mark.parametrize(("password", "status"), [(None, 204), ("wrong", 401)])
async def test_the_first_request_with_a_password_may_have_a_body(store, root, size_bytes, password, status):
    reply = await store.ask("PUT", "/v1/kv/shop/a", body=bytes(size_bytes), authorization=basic("shop", password))
    assert reply.status == status
    found = store.replica.store.get(b"shop/a")
    assert (found and found[1]) == (bytes(size_bytes) if status == 204 else None)


async def test_a_client_with_a_password_is_invited_to_send_its_body_after_the_check(store, root):
    client = await store.connect()
    whole = request("PUT", "/v1/kv/shop/a", body=b"body", authorization=basic("shop"), expect="100-continue")
    client.writer.write(whole[:-4])
    assert await client.reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
    client.writer.write(whole[-4:])
    assert (await client.reply(method="PUT")).status == 204


async def test_a_permission_on_all_keys_covers_the_empty_prefix_but_makes_no_admin(store, root):
    await root.call("RoleGrantPermission", name="shop", perm={"permType": "READWRITE", **ALL_KEYS})
    shop = await log_in(store, "shop")
    await shop.call("Compact", revision=1)
    assert await refused(shop.call("UserList")) == DENIED


async def test_a_token_ends_with_its_password_and_never_comes_back(store, root):
    shop = await log_in(store, "shop")
    assert await find_status(store, "/v1/whoami", basic("shop")) == 200
    await root.call("UserChangePassword", name="shop", password="new")
    assert await refused(shop.call("Range", key=b"shop/a")) == INVALID_TOKEN
    assert await find_status(store, "/v1/whoami", basic("shop")) == 401
    assert await refused(authenticate(shop, "shop")) == FAILED
    await root.call("UserDelete", name="shop")
    await root.call("UserAdd", name="shop", password=password_of("shop"))
    assert await refused(shop.call("Range", key=b"shop/a")) == INVALID_TOKEN
    await authenticate(shop, "shop")
    assert await refused(shop.call("Range", key=b"shop/a")) == DENIED


async def test_the_common_name_of_a_certificate_finds_the_user(tmp_path):
    tls = TlsPort(tmp_path)
    async with managed(tls=tls, policy=build_policy(*FILE_USERS)) as store:
        admin = await connect(store, certificate=issue(tls.ca, "admin"))
        shop = await connect(store, certificate=issue(tls.ca, "shop"))
        assert await refused(shop.call("Put", key=b"shop/a")) == DENIED
        await add_tenant(admin, "shop", options={"no_password": True})
        await shop.call("Put", key=b"shop/a")
        assert (await refused(authenticate(shop, "shop")))[1].endswith("password was given for no password user")
        await admin.call("UserDelete", name="shop")
        assert await refused(shop.call("Put", key=b"shop/a")) == DENIED


@pytest.mark.parametrize(
    ("method", "fields"),
    [
        ("RoleRevokePermission", {"role": "shop", **range_of("shop")}),
        ("UserRevokeRole", {"name": "shop", "role": "shop"}),
        ("RoleDelete", {"role": "shop"}),
        ("UserDelete", {"name": "shop"}),
        ("UserChangePassword", {"name": "shop", "password": "new"}),
    ],
)
async def test_a_revocation_ends_the_waits_of_its_user_and_no_others(store, root, method, fields):
    watches, polls, locks = {}, {}, {}
    for name in ("shop", "blog"):
        client = await log_in(store, name)
        await root.call("Lock", name=f"{name}/lock".encode())
        version = (await root.call("Put", key=f"{name}/a".encode())).header.revision
        watches[name] = await client.open("Watch", pb.WatchRequest(create_request={"key": f"{name}/a".encode()}))
        await watches[name].receive()
        locks[name] = await client.open("Lock", pb.LockRequest(name=f"{name}/lock".encode()))
        poll = find_status(store, f"/v1/kv/{name}/a?wait=60", basic(name), if_none_match=f'"{version}"')
        polls[name] = asyncio.ensure_future(poll)
    await eventually(lambda: len(store.replica.watches) == 8)
    await root.call(method, **fields)
    if method in ("UserDelete", "UserChangePassword"):
        assert await refused(watches["shop"].receive()) == INVALID_TOKEN
    else:
        assert (await watches["shop"].receive()).canceled
    assert await refused(locks["shop"].receive()) in (DENIED, INVALID_TOKEN)
    assert await polls["shop"] in (401, 403)
    await root.call("Put", key=b"blog/a")
    assert (len((await watches["blog"].receive()).events), await polls["blog"]) == (1, 200)
    assert locks["blog"].queue.empty()


async def test_a_change_wakes_only_the_watches_of_its_users(store, root):
    clients = [await log_in(store, name) for name in ("shop", "blog")]
    for client, name in zip(clients, ("shop", "blog"), strict=True):
        await client.call("Watch", create_request=range_of(name))
    woken, watches = [], store.replica.watches
    for watch in watches._watches:
        watch.on_ready = functools.partial(woken.append, watch.feed.ranges[0][0])
    await root.call("RoleGrantPermission", name="shop", perm={"key": b"more"})
    await eventually(lambda: woken)
    await root.call("UserList")
    assert woken == [b"shop/"]


async def test_a_waiter_whose_login_has_ended_tries_once_to_leave_its_line(store, root, monkeypatch):
    monkeypatch.setattr(lock_line, "RETRY_SECONDS", 0)
    await root.call("Lock", name=b"shop/lock")
    lock = await (await log_in(store, "shop")).open("Lock", pb.LockRequest(name=b"shop/lock"))
    await eventually(lambda: len(store.replica.watches) == 2)
    await root.call("UserDelete", name="shop")
    assert await refused(lock.receive()) == INVALID_TOKEN
    for _ in range(5):
        await root.call("Put", key=b"a")
    assert store.replica.committer.queue.counters.invalid == 1


# --- leases ---


async def hold_key(client, key):
    """Write a key with a new lease, and return this lease."""
    lease = (await client.call("LeaseGrant", TTL=600)).ID
    await client.call("Put", key=key, lease=lease)
    return lease


async def keep_alive(client, lease):
    """Return whether a keepalive has worked."""
    return (await client.call("LeaseKeepAlive", ID=lease)).TTL > 0


@pytest.mark.parametrize("is_added_again", [False, True])
async def test_a_lease_gives_no_power_over_keys_that_its_user_may_not_write(store, root, is_added_again):
    lease = await hold_key(await log_in(store, "shop"), b"shop/a")
    if is_added_again:
        await root.call("UserDelete", name="shop")
        await root.call("UserAdd", name="shop", password=password_of("shop"))
    else:
        await root.call("UserRevokeRole", name="shop", role="shop")
    await root.call("UserGrantRole", user="shop", role="blog")
    shop = await log_in(store, "shop")
    await shop.call("Put", key=b"blog/a", lease=lease)
    assert not await keep_alive(shop, lease)
    assert await refused(shop.call("LeaseRevoke", ID=lease)) == NO_LEASE
    assert list((await shop.call("LeaseTimeToLive", ID=lease, keys=True)).keys) == [b"blog/a"]

    await root.call("UserGrantRole", user="shop", role="shop")
    assert await keep_alive(shop, lease)
    await shop.call("LeaseRevoke", ID=lease)
    assert len(store.replica.store) == 0


async def test_a_user_may_use_the_lease_of_another_only_if_it_has_keys_and_may_write_them_all(store, root):
    await root.call("UserGrantRole", user="shop", role="blog")
    shop, blog = await log_in(store, "shop"), await log_in(store, "blog")
    without_keys = (await shop.call("LeaseGrant", TTL=600)).ID
    shared, mixed = await hold_key(shop, b"blog/a"), await hold_key(shop, b"blog/b")
    await shop.call("Put", key=b"shop/b", lease=mixed)
    for lease in (without_keys, mixed):
        assert await refused(blog.call("Put", key=b"blog/c", lease=lease)) == NO_LEASE
        assert await refused(blog.call("LeaseRevoke", ID=lease)) == NO_LEASE
    assert await keep_alive(blog, shared)
    await blog.call("LeaseRevoke", ID=shared)
    assert len(store.replica.store) == 2


async def test_a_client_keeps_its_lease_across_auth_enable_and_auth_disable(store):
    root, anonymous = await connect(store), await connect(store)
    for name in ("shop", "blog"):
        await add_tenant(root, name)
    before = await hold_key(anonymous, b"shop/a")
    await enable_auth(root)
    shop, blog = await log_in(store, "shop"), await log_in(store, "blog")
    await shop.call("Put", key=b"shop/b", lease=before)
    assert (await keep_alive(shop, before), await keep_alive(blog, before)) == (True, False)
    assert await refused(blog.call("Put", key=b"blog/a", lease=before)) == NO_LEASE

    after = await hold_key(shop, b"shop/c")
    await root.call("AuthDisable")
    assert await keep_alive(anonymous, after)


# --- the access file ---


async def test_users_hold_at_once_in_a_store_that_the_file_closes_and_auth_disable_does_not_open_it():
    async with managed(policy=build_policy(*FILE_USERS, limits={"connections": 1})) as store:
        admin = await connect_admin(store)
        await add_tenant(admin, "shop")
        await (await log_in(store, "shop")).call("Put", key=b"shop/a")
        assert await find_status(store, "/v1/kv", basic("shop")) == 429
        assert "can't open it" in (await refused(admin.call("AuthDisable")))[1]
        assert await find_status(store, "/v1/kv") == 401
        await admin.call("AuthEnable")
        store.set_policy(OPEN_WITH_ADMIN)
        assert await find_status(store, "/v1/kv") == 401
        await admin.call("AuthDisable")
        assert await find_status(store, "/v1/kv") == 200


async def test_the_users_of_the_file_are_neither_changed_nor_shadowed():
    async with managed(policy=build_policy(*FILE_USERS)) as store:
        admin = await connect_admin(store)
        for name in ("billing", "invoices"):
            assert await refused(admin.call("UserAdd", name=name)) == USER_EXISTS
        for method in ("UserDelete", "UserChangePassword"):
            assert "belongs to spec.access" in (await refused(admin.call(method, name="billing")))[1]
        await add_tenant(admin, "shop")
        await admin.call("UserGrantRole", user="shop", role="root")
        shop = await log_in(store, "shop")
        admin_port = await store.connect(port=store.admin.port)
        assert (await admin_port.ask("GET", "/status", authorization=basic("shop"))).status == 401
        answer = await shop.call("Authenticate", name="shop", password=token_of("billing"))
        assert answer.token == token_of("billing")

        store.set_policy(build_policy(*FILE_USERS, build_user("shop", "read", prefix="other/")))
        assert await refused(shop.call("Range", key=b"other/a")) == INVALID_TOKEN
        assert await refused(authenticate(shop, "shop")) == FAILED
        assert await find_status(store, "/v1/kv/shop/a", bearer("shop")) == 403
        of_file = await connect(store, metadata={"authorization": token_of("shop")})
        assert await refused(of_file.call("UserGet", name="shop")) == DENIED
        await admin.call("UserDelete", name="shop")


# --- other replicas of the same log ---


async def test_a_token_works_after_a_restart_and_the_store_is_closed_meanwhile():
    async with managed() as first:
        client = await connect(first)
        await enable_auth(client)
    token = f"Bearer {client.metadata['authorization']}"
    async with serving(
        broker=first.broker, write_mode=WriteMode.READ_ONLY, etcd_user_management=True, ready=False
    ) as store:
        assert [await find_status(store, "/v1/status", each) for each in (None, token)] == [503, 503]
        first.broker.fault = None
        await eventually(lambda: store.replica.readiness.ready)
        assert [await find_status(store, "/v1/status", each) for each in (None, token, basic("root"))] == [
            401,
            200,
            200,
        ]


async def test_without_the_flag_the_store_stays_closed_and_only_the_file_s_users_log_in(store, root):
    async with serving(broker=store.broker, write_mode=WriteMode.READ_ONLY, policy=OPEN_WITH_ADMIN) as other:
        reply = await other.ask("GET", "/v1/kv", authorization=basic("root"))
        assert reply.status == 401
        assert "--etcd-user-management" in reply.json["detail"]
        assert [await find_status(other, "/v1/kv", each) for each in (None, bearer("admin"))] == [401, 200]

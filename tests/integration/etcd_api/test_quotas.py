"""Quotas of bytes, as clients of both protocols see them."""

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, authenticate, range_of
from tests.support.replica.etcd import ALL_KEYS, connect, delete, fill, put, refused, serving_etcd
from tests.support.replica.http import serving

pytestmark = pytest.mark.asyncio

USERS = (
    build_user("shop", "read", "write", prefix="t/shop/"),
    build_user("blog", "read", "write", prefix="t/blog/"),
    build_user("feed", "write", prefix="t/shop/"),
    build_user("admin", "admin"),
)
NO_SPACE = 8, "etcdserver: mvcc: database space exceeded"


def build_quotas(limits, **fields):
    quotas = [{"prefix": prefix, "maxBytes": max_bytes} for prefix, max_bytes in limits.items()]
    return build_policy(*USERS, quotas=quotas, **fields)


@pytest_asyncio.fixture
async def store():
    """A leader. The key `t/shop/a` uses the whole quota of its prefix."""
    async with serving_etcd(policy=build_quotas({"t/": 3000, "t/shop/": 1000})) as service:
        assert (await write(service, "shop", "t/shop/a", 692)).status == 204
        yield service


async def write(store, user, key, size_bytes, **headers):
    return await store.ask("PUT", f"/v1/kv/{key}", body=bytes(size_bytes), authorization=bearer(user), **headers)


async def log_in(store, user, protocol="grpc"):
    return await connect(store, protocol, metadata={"authorization": token_of(user)})


async def read_status(store):
    return (await store.ask("GET", "/v1/status", authorization=bearer("admin"))).json


async def test_a_refusal_has_numbers_only_for_callers_who_may_read_the_prefix(store):
    numbers = "the prefix 't/shop/' uses 1000 bytes, and the write would add 308; its quota is 1000; "
    for user, key, size_bytes, detail in (
        ("shop", "t/shop/b", 0, numbers),
        ("admin", "t/shop/b", 0, numbers),
        ("feed", "t/shop/b", 0, "the quota of the prefix 't/shop/' has no room; "),
        ("blog", "t/blog/a", 2000, "the quota of the prefix 't/' has no room; "),
    ):
        reply = await write(store, user, key, size_bytes)
        assert (reply.status, reply.problem) == (507, "store-full")
        assert reply.json["detail"].startswith(detail)


@pytest.mark.parametrize("protocol", ["grpc", "gateway"])
async def test_only_the_net_effect_of_a_transaction_counts(store, protocol):
    shop, end = await log_in(store, "shop", protocol), store.broker.end
    assert await refused(shop.call("Put", key=b"t/shop/a", value=bytes(693))) == NO_SPACE
    assert await refused(shop.call("Txn", success=[delete(b"t/shop/a"), put(b"t/shop/b", bytes(693))])) == NO_SPACE
    assert store.broker.end == end
    assert (await shop.call("Txn", success=[put(b"t/shop/b", bytes(692)), delete(b"t/shop/a")])).succeeded


async def test_a_prefix_above_a_lowered_quota_takes_all_writes_that_do_not_grow_it(store):
    shop = await log_in(store, "shop")
    store.set_policy(build_quotas({"t/shop/": 1}))
    lease = (await shop.call("LeaseGrant", TTL=60)).ID
    await shop.call("Put", key=b"t/shop/a", value=bytes(692), lease=lease)
    await shop.call("Put", key=b"t/shop/a", value=bytes(10), lease=lease)
    assert await refused(shop.call("Put", key=b"t/shop/a", value=bytes(11))) == NO_SPACE
    assert (await shop.call("LeaseKeepAlive", ID=lease)).TTL == 60
    await shop.call("LeaseRevoke", ID=lease)
    assert (await read_status(store))["quotas"] == [{"prefix": "t/shop/", "usedBytes": 0, "maxBytes": 1}]


async def test_a_full_tenant_shows_in_its_own_figures_only(store):
    store.set_policy(build_quotas({"t/blog/": 2000, "t/shop/": 1000}))
    assert (await write(store, "shop", "t/shop/b", 0)).status == 507
    assert (await write(store, "blog", "t/blog/a", 0)).status == 204
    for user, sizes in {"shop": (1000, 1000), "blog": (308, 2000), "feed": (1, 0)}.items():
        client = await log_in(store, user)
        status = await client.call("Status")
        assert (status.dbSize, status.dbSizeQuota, status.errors) == (*sizes, [])
        assert not (await client.call("Alarm")).alarms
    status = await read_status(store)
    assert (status["warnings"], status["quotaCount"]) == ([], 2)
    assert status["quotas"] == [
        {"prefix": "t/shop/", "usedBytes": 1000, "maxBytes": 1000},
        {"prefix": "t/blog/", "usedBytes": 308, "maxBytes": 2000},
    ]
    page = await (await store.connect(port=store.admin.port)).ask("GET", "/metrics", authorization=bearer("admin"))
    assert set(page.body.decode().splitlines()) >= {
        'slkv_replica_quota_used_bytes{prefix="t/blog/"} 308.0',
        'slkv_replica_quota_limit_bytes{prefix="t/blog/"} 2000.0',
        'slkv_replica_quota_refusals_total{prefix="t/shop/"} 1.0',
        'slkv_replica_failed_writes_total{outcome="over_quota"} 1.0',
        'slkv_replica_failed_writes_total{outcome="store_full"} 0.0',
    }


async def test_a_new_quota_counts_the_keys_that_its_prefix_has(store):
    admin = await log_in(store, "admin")
    await fill(admin, 2500, value=b"", prefix=b"many/")
    store.set_policy(build_quotas({"many/": 2500 * 310}))
    assert store.replica.store.quotas.uncounted
    await eventually(lambda: not store.replica.store.quotas.uncounted)
    assert (await read_status(store))["quotas"] == [{"prefix": "many/", "usedBytes": 775_000, "maxBytes": 775_000}]
    assert await refused(admin.call("Put", key=b"many/00000", value=b"1")) == NO_SPACE
    store.set_policy(build_quotas({}))
    await admin.call("Put", key=b"many/00000", value=b"1")
    assert "quotas" not in await read_status(store)


@pytest.mark.parametrize(("length", "shown"), [(4, 100), (1000, 31)])
async def test_the_status_of_many_quotas_is_short_and_begins_with_the_fullest(store, length, shown):
    store.set_policy(build_quotas({f"{number:0{length}}": 1 for number in range(999)} | {"t/shop/": 2000}))
    await eventually(lambda: not store.replica.store.quotas.uncounted)
    status = await read_status(store)
    assert (status["quotaCount"], status["quotas"][0]["prefix"]) == (1000, "t/shop/")
    assert shown <= len(status["quotas"]) <= shown + 1


async def test_a_tenant_leaves_leases_and_idempotency_keys_to_the_others(store):
    shop, blog = await log_in(store, "shop"), await log_in(store, "blog")
    for _ in range(32):
        await shop.call("LeaseGrant", TTL=60)
    assert await refused(shop.call("LeaseGrant", TTL=60)) == NO_SPACE
    reply = await store.ask("POST", "/v1/leases?ttl=60", authorization=bearer("shop"))
    assert "revoke leases" in reply.json["detail"]
    await blog.call("LeaseGrant", TTL=60)
    store.replica.window.max_requests = 4
    replies = [await write(store, "shop", "t/shop/a", 0, idempotency_key=key) for key in "abca"]
    assert [reply.status for reply in replies] == [204, 204, 429, 204]
    assert (await write(store, "blog", "t/blog/a", 0, idempotency_key="a")).status == 204


@pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])
async def test_quotas_hold_in_an_open_store_with_or_without_a_leader(write_mode):
    async with serving(write_mode=write_mode, policy=build_quotas({"t/": 400}, open=True)) as store:
        assert (await store.ask("PUT", "/v1/kv/t/a", body=b"")).status == 204
        await eventually(lambda: len(store.replica.store) == 1)
        assert "uses 303 bytes" in (await store.ask("PUT", "/v1/kv/t/b", body=b"")).json["detail"]
        assert (await store.ask("PUT", "/v1/kv/other", body=b"")).status == 204
        assert (await store.ask("DELETE", "/v1/kv/t/a")).status == 204


async def test_each_range_that_a_role_may_write_has_the_default_quota_unless_the_file_names_it():
    policy = build_quotas({"named/": 5000}, defaultQuotaBytes=1000)
    async with serving_etcd(policy=policy, etcd_user_management=True) as store:
        admin = await log_in(store, "admin")
        await admin.call("Put", key=b"acme/old", value=bytes(692))
        for name in ("acme", "named"):
            await add_tenant(admin, name)
        for role, kind, keys in (
            ("reader", "READ", range_of("read")),
            ("root", "WRITE", range_of("root")),
            ("all", "WRITE", ALL_KEYS),
            ("single", "WRITE", {"key": b"key"}),
            ("tail", "WRITE", {"key": b"x", "range_end": b"\x00"}),
        ):
            await admin.call("RoleAdd", name=role)
            await admin.call("RoleGrantPermission", name=role, perm={"permType": kind, **keys})
        quotas = [
            {"prefix": "acme/", "usedBytes": 1000, "maxBytes": 1000},
            {"prefix": "key", "rangeEnd": r"key\x00", "usedBytes": 0, "maxBytes": 1000},
            {"prefix": "named/", "usedBytes": 0, "maxBytes": 5000},
            {"prefix": "x", "rangeEnd": "", "usedBytes": 0, "maxBytes": 1000},
        ]
        assert (await read_status(store))["quotas"] == quotas
        acme = await connect(store)
        await authenticate(acme, "acme")
        assert await refused(acme.call("Put", key=b"acme/new")) == NO_SPACE
        for _ in range(32):
            await acme.call("LeaseGrant", TTL=60)
        assert await refused(acme.call("LeaseGrant", TTL=60)) == NO_SPACE
        await admin.call("UserGrantRole", user="acme", role="all")
        await acme.call("LeaseGrant", TTL=60)
        quotas[0]["usedBytes"] += 16 * 600
        async with serving(policy=policy, broker=store.broker, write_mode=WriteMode.READ_ONLY) as replayed:
            assert (await read_status(replayed))["quotas"] == quotas
        await admin.call("RoleDelete", role="acme")
        await admin.call("Put", key=b"acme/new")

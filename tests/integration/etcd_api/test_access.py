"""The rules within the calls of etcd's API. ../http/test_access_matrix.py says who may use each method."""

import asyncio
import time

import pytest
import pytest_asyncio

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.ports.transfers import Room
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.access import Issuer, bearer, build_policy, build_user, token_of
from tests.support.replica.etcd import ALL_KEYS, CLIENTS, connect, delete, get, put, refused, serving_etcd, txn
from tests.support.replica.transfers import count_jobs

pytestmark = pytest.mark.asyncio

ISSUER = Issuer()
USERS = (
    build_user("shop", "read", "write", prefix="shop/"),
    build_user("blog", "read", "write", prefix="blog/"),
    build_user("feed", "write"),
    build_user("admin", "admin"),
)
DENIED = 7, "etcdserver: permission denied"
INVALID_TOKEN = 16, "etcdserver: invalid auth token"
TOO_MANY = 8, "etcdserver: too many requests"


@pytest_asyncio.fixture
async def store():
    """A leader that has the key `shop/a`, and no open connection."""
    async with serving_etcd(policy=build_policy(*USERS, serviceAccountIssuer=ISSUER.document)) as service:
        await service.ask("PUT", "/v1/kv/shop/a", body=b"1", authorization=bearer("admin"))
        await eventually(lambda: service.counters.open_connections == 0)
        yield service


async def log_in(store, user, protocol="grpc"):
    return await connect(store, protocol, metadata={"authorization": token_of(user)})


@pytest.mark.parametrize(
    ("user", "operation"),
    [
        ("shop", get(b"blog/a")),
        ("shop", get(b"shop/", range_end=b"shop1")),
        ("shop", get(b"shop/", range_end=b"\x00", count_only=True)),
        ("shop", put(b"blog/a")),
        ("shop", delete(b"shop/", range_end=b"\x00")),
        ("shop", txn(compare=[{"key": b"blog/a"}])),
        ("shop", txn(compare=[{"key": b"shop/", "range_end": b"shop1"}])),
        ("feed", put(b"shop/a", prev_kv=True)),
        ("feed", put(b"shop/a", ignore_value=True)),
        ("feed", put(b"shop/a", ignore_lease=True)),
        ("feed", delete(b"shop/a", prev_kv=True)),
    ],
    ids=lambda each: " ".join(str(each).split()),
)
async def test_an_operation_needs_its_rights_in_any_place_even_if_it_does_not_run(store, user, operation):
    client, end = await log_in(store, user), store.broker.end
    kind = operation.WhichOneof("request")
    method = kind.removeprefix("request_").title().replace("_", "")
    assert await refused((await client.open(method, getattr(operation, kind))).receive()) == DENIED
    assert await refused(client.call("Txn", failure=[operation])) == DENIED
    assert await refused(client.call("Txn", success=[delete(b"shop/b"), txn(failure=[operation])])) == DENIED
    assert store.broker.end == end


async def test_a_caller_that_only_writes_learns_nothing_about_keys(store):
    feed = await log_in(store, "feed")
    await feed.call("LeaseGrant", ID=1, TTL=600)
    for key in (b"a", b"b"):
        await feed.call("Put", key=key, lease=1)
    assert not (await feed.call("LeaseTimeToLive", ID=1, keys=True)).keys
    nested = (await feed.call("Txn", success=[txn(success=[delete(b"a")])])).responses[0].response_txn
    assert nested.responses[0].response_delete_range.deleted == 0
    assert (await feed.call("Status")).dbSize == 1
    assert (await feed.call("DeleteRange", **ALL_KEYS)).deleted == 0
    assert len(store.replica.store) == 0


async def test_another_user_learns_only_the_time_of_a_lease(store):
    shop, blog = await log_in(store, "shop"), await log_in(store, "blog")
    await shop.call("LeaseGrant", ID=1, TTL=600)
    not_found = 5, "etcdserver: requested lease not found"
    assert await refused(blog.call("Put", key=b"blog/a", lease=1)) == not_found
    assert await refused(blog.call("LeaseRevoke", ID=1)) == not_found
    assert (await blog.call("LeaseKeepAlive", ID=1)).TTL == 0
    assert (await blog.call("LeaseTimeToLive", ID=1, keys=True)).TTL > 0
    assert not (await blog.call("LeaseLeases")).leases
    assert (await blog.call("LeaseTimeToLive", ID=1)).grantedTTL == 600
    assert len((await (await log_in(store, "admin")).call("LeaseLeases")).leases) == 1


async def test_a_stranger_does_not_learn_the_revision(store):
    stranger = await connect(store)
    assert [(await stranger.call(method)).header.revision for method in ("MemberList", "AuthStatus")] == [0, 0]


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_a_client_logs_in_again_after_its_token_has_expired(store, protocol, replace_clocks):
    client, now = await connect(store, protocol), time.time()
    failed = 3, "etcdserver: authentication failed, invalid user ID or password"
    for password in ("", "wrong", ISSUER.bearer("stranger").split()[1]):
        assert await refused(client.call("Authenticate", name="shop", password=password)) == failed
    for expiry in (now + 1000, now + 2000):
        password = ISSUER.bearer("shop", exp=expiry).split()[1]
        client.metadata["authorization"] = (await client.call("Authenticate", name="shop", password=password)).token
        assert (await client.call("Range", key=b"shop/a")).count == 1
        replace_clocks(unix_seconds=lambda expiry=expiry: expiry + 100)
        store.rules.guard.clock.tick()
        assert await refused(client.call("Range", key=b"shop/a")) == INVALID_TOKEN


@pytest.mark.parametrize(("user", "refusal"), [("shop", DENIED), ("other", INVALID_TOKEN)])
async def test_a_read_that_has_waited_for_the_leader_follows_the_new_rules(store, user, refusal):
    shop, admin = await log_in(store, "shop"), await log_in(store, "admin")
    store.broker.fault = Fault.UNREACHABLE
    writing = await admin.open("Put", pb.PutRequest(key=b"a"))
    await eventually(lambda: store.replica.committer.in_flight is not None)
    reading = await shop.open("Range", pb.RangeRequest(key=b"shop/a"))
    await store.await_read_waits(1)
    store.set_policy(build_policy(build_user(user, "read", prefix="blog/")))
    store.broker.fault = None
    assert await refused(reading.receive()) == refusal
    await writing.receive()


@pytest.mark.parametrize(
    ("method", "fields"),
    [("Range", {"key": b"shop/", "range_end": b"shop0"}), ("Put", {"key": b"shop/large", "prev_kv": True})],
)
async def test_a_call_that_has_waited_for_memory_follows_the_new_rules(store, method, fields):
    shop, transfers = await log_in(store, "shop"), store.server.state.transfers
    await shop.call("Put", key=b"shop/large", value=bytes(100_000))
    limit_bytes = store.limit_transfers(0)
    waiting = asyncio.ensure_future(refused(shop.call(method, **fields)))
    await eventually(lambda: count_jobs(transfers, Room.TRANSFER) + count_jobs(transfers, Room.RESERVATION) == 1)
    store.set_policy(build_policy(build_user("shop", "read", "write", prefix="blog/")))
    store.limit_transfers(limit_bytes)
    transfers.resume()
    assert await waiting == DENIED


async def test_all_protocols_count_towards_the_rate_of_a_caller(store):
    store.set_policy(build_policy(*USERS, limits={"requestsPerSecond": 3}))
    clients = [await log_in(store, "shop", protocol) for protocol in CLIENTS]
    began, served = time.monotonic(), 0
    for _ in range(10):
        served += (await store.ask("GET", "/v1/kv/shop/a", authorization=bearer("shop"))).status == 200
        answers = await asyncio.gather(*(each.call("Range", key=b"shop/a") for each in clients), return_exceptions=True)
        assert {str(each) for each in answers if isinstance(each, Exception)} <= {TOO_MANY[1]}
        served += sum(not isinstance(each, Exception) for each in answers)
    assert 3 <= served <= 3 + 3 * (time.monotonic() - began)


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_keepalives_above_the_rate_wait_and_are_all_answered(store, protocol):
    store.set_policy(build_policy(*USERS, limits={"requestsPerSecond": 40}))
    client, ids, began = await log_in(store, "blog", protocol), range(1, 61), time.monotonic()
    keepalives = await client.open("LeaseKeepAlive", *(pb.LeaseKeepAliveRequest(ID=each) for each in ids))
    assert [(await keepalives.receive()).ID for _ in ids] == list(ids)
    assert len(ids) <= 40 + 40 * (time.monotonic() - began)
    assert await refused(keepalives.receive()) == (0, "")


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_both_ports_count_towards_the_connections_of_a_caller(store, protocol):
    store.set_policy(build_policy(*USERS, limits={"connections": 1}))
    native = await store.connect()
    assert (await native.ask("GET", "/v1/kv/shop/a", authorization=bearer("shop"))).status == 200
    assert await refused((await log_in(store, "shop", protocol)).call("Range", key=b"shop/a")) == TOO_MANY
    assert (await (await log_in(store, "admin", protocol)).call("Range", key=b"shop/a")).count == 1


async def test_a_page_of_another_origin_cannot_use_the_gateway(store):
    page = await connect(store, "gateway", metadata={"authorization": bearer("shop"), "origin": "https://app.example"})
    assert await refused(page.call("Put", key=b"shop/b")) == DENIED


@pytest.mark.parametrize("protocol", CLIENTS)
async def test_refusals_are_logged_without_secrets(store, protocol, caplog):
    await (await log_in(store, "shop", protocol)).call("Range", key=b"shop/a")
    await refused((await connect(store, protocol)).call("Authenticate", name="shop", password="s3cret"))
    await refused((await log_in(store, "nobody", protocol)).call("Range", key=b"s3cret"))
    await refused((await log_in(store, "blog", protocol)).call("Put", key=b"shop/a", value=b"s3cret"))
    lines = [vars(record) for record in caplog.records if record.name == "audit"]
    assert [[line[name] for name in ("user", "endpoint", "key", "reason", "client")] for line in lines] == [
        ["", "/etcdserverpb.Auth/Authenticate", "", "invalid-credentials", "127.0.0.1"],
        ["", "/etcdserverpb.KV/Range", "", "invalid-credentials", "127.0.0.1"],
        ["blog", "/etcdserverpb.KV/Put", "shop/a", "forbidden", "127.0.0.1"],
    ]
    assert "s3cret" not in str(lines)


async def test_commands_that_affect_all_users_and_backups_are_logged(store, caplog):
    store.set_policy(build_policy(build_user("all", "read", "write", prefix="")))
    client = await log_in(store, "all")
    await client.call("RaiseRevision", revision=900)
    await client.call("Put", key=b"a", value=b"1")
    await client.call("Compact", revision=901)
    assert (await store.ask("GET", "/v1/backup", authorization=bearer("all"))).status == 200
    lines = [vars(record) for record in caplog.records if record.name == "audit"]
    assert [[line[name] for name in ("user", "endpoint", "query")] for line in lines] == [
        ["all", "/sharedlogkv.Migration/RaiseRevision", "revision=900"],
        ["all", "/etcdserverpb.KV/Compact", "revision=901"],
        ["all", "/v1/backup", ""],
    ]


async def test_a_write_of_the_http_api_that_has_waited_for_memory_follows_the_new_rules(store):
    transfers, shop = store.server.state.transfers, bearer("shop")
    await store.ask("PUT", "/v1/kv/shop/large", body=b"x" * 100_000, authorization=shop)
    limit_bytes = store.limit_transfers(0)
    body = b'{"then": [{"get": "shop/large"}, {"delete": "shop/a"}]}'
    waiting = asyncio.ensure_future(store.ask("POST", "/v1/txn", body=body, authorization=shop))
    await eventually(lambda: count_jobs(transfers, Room.RESERVATION) == 1)
    store.set_policy(build_policy(build_user("shop", "read", "write", prefix="blog/")))
    store.limit_transfers(limit_bytes)
    transfers.resume()
    assert ((await waiting).status, len(store.replica.store)) == (403, 2)

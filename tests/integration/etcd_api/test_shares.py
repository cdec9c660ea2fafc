"""A user who takes all that it can get leaves room for the other users, and for admins."""

import asyncio

import pytest
import pytest_asyncio

from sharedlogkv_replica.errors import DenialReason, ShareUsedUp
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.errors import describe_error
from sharedlogkv_replica.ports.limits import Limits
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, authenticate, enable_auth
from tests.support.replica.etcd import connect, refused, serving_etcd
from tests.support.replica.http import request
from tests.support.replica.past import ignore_memory

pytestmark = pytest.mark.asyncio

USERS = (
    build_user("flood", "read", "write", prefix="flood/"),
    build_user("quiet", "read", "write", prefix="quiet/"),
    build_user("slow", "read", "write", prefix="slow/", limits={"writeBytesPerSecond": 1}),
    build_user("admin", "admin"),
)
TOO_MANY = 8, "etcdserver: too many requests"
USED_UP = "the user 'flood' has used up its share of this replica's"


@pytest_asyncio.fixture
async def store():
    async with serving_etcd(policy=build_policy(*USERS), limits=Limits(connections=40)) as service:
        yield service


async def log_in(store, user):
    return await connect(store, metadata={"authorization": token_of(user)})


def watch_of(key, **fields):
    return pb.WatchRequest(create_request={"key": key, **fields})


async def open_watches(store, user, count):
    """Ask for `count` watches on one stream, and return the reasons of the refused ones."""
    requests = [watch_of(b"%b/%d" % (user.encode(), number)) for number in range(count)]
    stream = await (await log_in(store, user)).open("Watch", *requests)
    return [reason for _ in requests if (reason := (await stream.receive()).cancel_reason)]


async def test_a_user_who_leaks_watches_leaves_room_for_others_and_gets_its_share_back(store):
    memory = store.rules.watches.memory
    memory.find_capacity = lambda: 270_000  # 100 watches
    reasons = await open_watches(store, "flood", 100)
    assert len(reasons) == store.rules.guard.audit.refusals[DenialReason.SHARE_LIMIT] == 10
    assert f"{TOO_MANY[1]}: {USED_UP} memory for watches" in reasons[0]
    flood = await log_in(store, "flood")
    await flood.call("Lock", name=b"flood/lock")
    assert await refused(flood.call("Lock", name=b"flood/lock")) == TOO_MANY
    assert await open_watches(store, "quiet", 4) == await open_watches(store, "admin", 4) == []
    for client in store.clients:
        await client.close()
    await eventually(lambda: memory.total == 0)
    assert await open_watches(store, "flood", 4) == []


async def test_a_user_who_opens_all_connections_leaves_room_for_others(store):
    replies = [await (await store.connect()).ask("GET", "/v1/whoami", authorization=bearer("flood")) for _ in range(45)]
    assert [reply.status for reply in replies] == [200] * 35 + [429] * 10
    assert USED_UP.encode() in replies[-1].body
    assert await refused((await log_in(store, "flood")).call("Status")) == TOO_MANY
    for user in ("quiet", "quiet", "admin", "admin"):
        await (await log_in(store, user)).call("Status")


async def test_a_user_whose_calls_stay_open_leaves_room_for_others(store):
    calls = store.etcd._context.calls
    calls.find_capacity = lambda: 24
    flood = await log_in(store, "flood")
    for _ in range(21):
        await (await flood.open("Watch", watch_of(b"flood/key"))).receive()
    assert await refused(flood.call("Status")) == TOO_MANY
    for user in ("quiet", "admin"):
        await (await log_in(store, user)).call("Status")
    await flood.close()
    await eventually(lambda: calls.total == 0)


async def test_a_user_who_scans_the_past_leaves_a_scan_to_another_user_and_one_to_admins(store, monkeypatch):
    async def stall():
        await asyncio.Event().wait()

    async def scan(user):
        client = await store.connect()
        await client.send(request("GET", f"/v1/past?at=1&prefix={user}/", authorization=bearer(user)))

    ignore_memory(monkeypatch)
    store.replica.log.beginning, scans = stall, store.rules.past.scans
    for count, user in enumerate(("flood", "flood", "quiet", "admin"), start=1):
        await scan(user)
        await eventually(lambda count=count: scans.total == count)
        if count == 2:
            assert (await store.ask("GET", "/v1/past?at=1&prefix=flood/", authorization=bearer("flood"))).status == 429


async def test_a_user_above_its_share_of_writes_is_told_so_and_not_that_the_store_fails(store):
    async def put(user, number):
        headers = {"authorization": bearer(user), "idempotency_key": str(number)}
        return await store.ask("PUT", f"/v1/kv/{user}/a", body=b"", **headers)

    store.replica.window.max_requests = 24
    replies = [await put("flood", number) for number in range(22)]
    assert [reply.status for reply in replies] == [204] * 21 + [429]
    assert f"{USED_UP} remembered Idempotency-Keys" in replies[-1].json["detail"]
    assert store.rules.guard.audit.refusals[DenialReason.SHARE_LIMIT] == 1
    assert (await put("quiet", 0)).status == 204
    assert describe_error(ShareUsedUp("words")) == TOO_MANY


async def test_both_apis_share_the_limit_of_written_bytes(store):
    slow = await log_in(store, "slow")
    await slow.call("Put", key=b"slow/a", value=bytes(10_000))
    assert await refused(slow.call("Put", key=b"slow/b")) == TOO_MANY
    reply = await store.ask("PUT", "/v1/kv/slow/b", body=b"", authorization=bearer("slow"))
    assert (reply.status, b"nothing was written" in reply.body) == (429, True)
    assert (await slow.call("DeleteRange", key=b"slow/a")).deleted == 1
    assert len(store.replica.store) == 0


async def test_a_user_above_its_read_limit_waits_for_large_answers_and_events_but_keeps_its_leases(store):
    store.rules.guard.set_policy(build_policy(*USERS, limits={"readBytesPerSecond": 1}))
    flood, admin, value = await log_in(store, "flood"), await log_in(store, "admin"), bytes(200_000)
    await flood.call("Put", key=b"flood/large", value=value)
    lease = (await flood.call("LeaseGrant", TTL=600)).ID
    watch = await flood.open("Watch", watch_of(b"flood/small"))
    assert (await watch.receive()).created
    large_get = store.ask("GET", "/v1/kv/flood/large", authorization=bearer("flood"))
    waiting = [*map(asyncio.ensure_future, (flood.call("Range", key=b"flood/large"), large_get, watch.receive()))]
    await flood.call("Put", key=b"flood/small", value=b"v")
    for _ in range(3):
        assert (await admin.call("Range", key=b"flood/large")).kvs[0].value == value
    assert (await flood.call("Range", key=b"flood/small")).kvs[0].value == b"v"
    keepalives = await flood.open("LeaseKeepAlive", pb.LeaseKeepAliveRequest(ID=lease))
    assert (await keepalives.receive()).TTL == 600
    assert not any(each.done() for each in waiting)
    store.rules.guard.set_policy(build_policy(*USERS))
    by_etcd, by_http, changes = await asyncio.gather(*waiting)
    assert by_etcd.kvs[0].value == by_http.body == value
    assert changes.events[0].kv.value == b"v"


async def test_users_from_etcds_api_have_shares_and_the_default_limits_and_root_has_the_reserve():
    policy = build_policy(open=True, limits={"writeBytesPerSecond": 1})
    async with serving_etcd(etcd_user_management=True, policy=policy) as store:
        store.rules.watches.memory.find_capacity = lambda: 270_000  # 100 watches
        root, flood = await connect(store), await connect(store)
        await add_tenant(root, "flood")
        await enable_auth(root)
        await authenticate(flood, "flood")
        for client, accepted in ((flood, 90), (root, 100)):
            stream = await client.open("Watch", *[watch_of(b"flood/%d" % number) for number in range(100)])
            assert sum([not (await stream.receive()).canceled for _ in range(100)]) == accepted
        await flood.call("Put", key=b"flood/a", value=bytes(10_000))
        assert await refused(flood.call("Put", key=b"flood/b")) == TOO_MANY

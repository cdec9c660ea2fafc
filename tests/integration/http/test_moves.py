"""The copy of a store from one replica's admin port to another's (ADR 60)."""

import asyncio
import contextlib

import msgspec
import pytest
import pytest_asyncio

from sharedlogkv.client import LogChanged, Put, Store
from sharedlogkv_replica.core.lease.lease_records import encode_lease
from sharedlogkv_replica.core.move_pages import PAGE_BYTES, Page
from sharedlogkv_replica.core.records import Entry, LeaseId, Position
from sharedlogkv_replica.core.writes.restores import Part
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica import etcd
from tests.support.replica.accounts import add_tenant, authenticate, basic, enable_auth
from tests.support.replica.http import LOOPBACK, serving
from tests.support.replica.moves import (
    SOURCE,
    TARGET,
    command,
    copy_store,
    load_pages,
    open_copy,
    read_content,
    read_pages,
    stop_writes,
)
from tests.support.waiting import HANG_SECONDS

pytestmark = pytest.mark.asyncio

WITH_USERS = {"has_etcd_port": True, "etcd_user_management": True}


@pytest_asyncio.fixture
async def start():
    """Starts a replica with the settings of `serving`."""
    async with contextlib.AsyncExitStack() as stack:
        yield lambda **settings: stack.enter_async_context(serving(**settings))


@pytest_asyncio.fixture
async def old(start):
    return await start(**SOURCE, **WITH_USERS)


@pytest_asyncio.fixture
async def new(start):
    return await start(**TARGET, **WITH_USERS)


def url_of(store):
    return f"http://{LOOPBACK}:{store.server.port}"


async def put(store, key, value=b"v", **headers):
    """Write a key, and return the token."""
    reply = await store.ask("PUT", f"/v1/kv/{key}", body=value, **headers)
    assert reply.status == 204, reply
    return reply.header("slkv-token")


async def read_with(store, token):
    """Return the status of a read of the key `a` with this token."""
    return (await store.ask("GET", "/v1/kv/a", slkv_token=token)).status


async def fill_pages(store):
    """Write keys for three pages."""
    for number in range(7):
        await put(store, f"large/{number}", bytes([number]) * (PAGE_BYTES // 4 + 1))


async def resume_writes(store):
    await command(store, "POST", "/writes/resume")
    await eventually(lambda: store.replica.write_path.status == "Accepted")


def describe(store):
    leases = [(name, lease.without_checkpoint()) for name, lease in store.replica.store.leases.scan(LeaseId(""))]
    return list(store.replica.store.scan_visible_with_origins(b"", None)), leases


async def test_keys_and_leases_arrive_with_their_versions_users_and_times(old, start):
    new = await start(**TARGET, broker=MemoryBroker(batch_limit_bytes=64 << 10))
    async with Store(url_of(old)) as store:
        for first in range(0, 3000, 100):
            await store.transaction(then=[Put(f"key/{each:04}", "v" * 500) for each in range(first, first + 100)])
        await store.put(b"\x00\xff" + b"k" * 4000, b"")
    await put(old, "key/0000?ttl=600")
    await stop_writes(old)
    pages = await read_pages(old)
    assert [len(page.body) <= PAGE_BYTES for page in pages] == [True, True]
    assert sum(int(page.header("slkv-keys")) for page in pages) == 3001
    await load_pages(new, pages)
    assert (await command(new, "GET", "/move/content")).json == {"content": await read_content(old), "keys": 3001}
    assert (await new.ask("GET", "/v1/kv/key/0000")).problem == "not-ready"
    assert await open_copy(new, await read_content(old)) == 200
    assert describe(new) == describe(old)
    reply = await new.ask("GET", "/v1/kv?prefix=key/0000")
    assert (await new.ask("POST", f"/v1/leases/{reply.json['items'][0]['lease']}/keepalive")).status == 200


async def test_an_empty_store_moves(old, new):
    await copy_store(old, new)
    await put(new, "a")


async def test_a_detached_map_is_copied_from_memory(old, new):
    token = await put(old, "a", idempotency_key="once")
    old.broker.delete()
    await eventually(lambda: not old.replica.state.follows_log)
    await copy_store(old, new)
    assert await read_with(new, token) == 200
    assert len(new.replica.window) == 1


async def test_users_arrive_exactly_and_do_not_lock_the_operator_out(old, new):
    root, shop = await etcd.connect(old), await etcd.connect(old)
    await add_tenant(root, "shop")
    await enable_auth(root)
    token = await authenticate(shop, "shop")
    lease = (await shop.call("LeaseGrant", TTL=600)).ID
    before = await shop.call("Put", key=b"shop/a", value=b"v", lease=lease)
    await copy_store(old, new)
    assert new.replica.state.accounts.copy() == old.replica.state.accounts.copy()
    assert describe(new) == describe(old)
    assert (await new.ask("GET", "/v1/kv/shop/a")).status == 401
    listed = await new.ask("GET", "/v1/kv?prefix=shop/", authorization=basic("shop"))
    assert [each["user"] for each in listed.json["items"]] == ["shop"]
    assert (await new.ask("GET", "/v1/kv/other", authorization=basic("shop"))).status == 403
    shop = await etcd.connect(new, metadata={"authorization": token})
    alive = await shop.call("LeaseKeepAlive", ID=lease)
    assert alive.TTL == 600
    assert alive.header.cluster_id != before.header.cluster_id, "the terms begin anew"


async def test_a_second_attempt_removes_the_keys_leases_and_users_of_the_first(old, new):
    root = await etcd.connect(old)
    await add_tenant(root, "shop")
    await put(old, "gone?ttl=600")
    await enable_auth(root)
    await stop_writes(old)
    await load_pages(new, await read_pages(old))
    first = await read_content(old)
    await resume_writes(old)
    await root.call("AuthDisable")
    await root.call("UserDelete", name="shop")
    assert await read_content(old) != first
    await old.ask("DELETE", "/v1/kv/gone")
    await copy_store(old, new)
    assert (describe(new), list(new.replica.state.accounts.users)) == (([], []), ["root"])
    assert await open_copy(new, first) == 409
    await put(new, "a")


async def test_late_and_repeated_pages_open_no_wrong_copy(old, new):
    await fill_pages(old)
    await stop_writes(old)
    early, early_content = await read_pages(old), await read_content(old)
    await resume_writes(old)
    await put(old, "large/6", b"newer")
    await stop_writes(old)
    pages, content = await read_pages(old), await read_content(old)

    await load_pages(new, [*early, pages[0]])
    assert (await command(new, "POST", "/move/page", early[-1].body)).status == 409
    assert [await open_copy(new, each) for each in (early_content, content)] == [409, 409]
    await load_pages(new, [*pages[1:], pages[0], pages[1]])
    assert await read_content(new) == content
    await load_pages(new, early)
    assert await open_copy(new, content) == 409

    await load_pages(new, pages)
    assert await open_copy(new, content) == 200
    await put(new, "a")
    for page in (early[0], pages[0], pages[1]):
        assert (await command(new, "POST", "/move/page", page.body)).status == 409
    await stop_writes(new)
    assert [await open_copy(new, each) for each in (early_content, content)] == [409, 200]
    assert len(new.replica.store) == 8


async def test_pages_need_stopped_writes_their_own_replica_and_a_store_that_waits(old, new, start):
    await fill_pages(old)
    assert (await command(old, "GET", "/move/page")).status == 409
    empty = await start(**SOURCE)
    await stop_writes(old)
    first = (await read_pages(old))[0]
    assert (await command(empty, "POST", "/move/page", first.body)).status == 409
    assert await open_copy(empty, await read_content(empty)) == 409
    assert await open_copy(new, await read_content(new)) == 409
    await stop_writes(empty)
    assert (await command(empty, "GET", f"/move/page?cursor={first.header('slkv-cursor')}")).status == 409


@pytest.mark.parametrize(
    ("method", "target", "body"),
    [
        ("GET", "/move/page?cursor=nonsense", None),
        ("GET", "/move/page?cursor=%ff", None),
        ("POST", "/move/page", b"nonsense"),
        ("POST", "/move/open", None),
        ("POST", "/move/leave?topic=next", None),
        ("POST", "/move/leave?topic=next&topicId=id&decided=yes", None),
    ],
)
async def test_a_malformed_request_is_refused(new, method, target, body):
    assert (await command(new, method, target, body)).problem == "bad-request"


@pytest.mark.parametrize(
    "part", [Part(b"\x00L", b"{}"), Part(b"\x00Enot-an-id", b"{}"), Part(b"", b"short"), Part(b"a", b"v", b"no rev")]
)
async def test_a_page_with_a_foreign_part_is_refused(old, new, part):
    await stop_writes(old)
    page = msgspec.msgpack.decode((await read_pages(old))[0].body, type=Page)
    page.parts.append(part)
    assert (await command(new, "POST", "/move/page", msgspec.msgpack.encode(page))).status == 400


@pytest.mark.parametrize(
    ("settings", "problem", "remedy"),
    [
        ({"max_bytes": 100_000}, "store-full", "raise maxBytes"),
        ({"broker": 100_000}, "value-too-large", "max.message.bytes"),
    ],
)
async def test_a_store_without_room_names_the_remedy(old, start, settings, problem, remedy):
    if "broker" in settings:
        settings = {"broker": MemoryBroker(batch_limit_bytes=settings["broker"])}
    new = await start(**TARGET, **settings)
    await put(old, "a", bytes(200_000))
    await stop_writes(old)
    reply = await command(new, "POST", "/move/page", (await read_pages(old))[0].body)
    assert (reply.problem, remedy in reply.json["detail"]) == (problem, True)


async def test_the_largest_value_has_a_page_of_its_own(old, new):
    await put(old, "a", bytes(old.replica.value_limit_bytes))
    await put(old, "b", bytes(old.replica.value_limit_bytes))
    await copy_store(old, new)
    assert describe(new) == describe(old)


async def test_foreign_records_get_a_version_and_ended_leases_lose_their_keys(start, new):
    async with serving(**SOURCE) as writer:
        lease_id = (await writer.ask("PUT", "/v1/kv/ended?ttl=600", body=b"v")).header("slkv-lease")
    writer.broker.append([encode_lease(lease_id, None), Entry(b"foreign", b"v"), Entry(b"deleted", None)])
    old = await start(**SOURCE | {"write_mode": WriteMode.READ_ONLY}, broker=writer.broker)  # it rewrites nothing
    assert (await old.ask("GET", "/v1/kv/foreign")).header("etag").startswith("W/")
    await copy_store(old, new)
    assert (await new.ask("GET", "/v1/kv/foreign")).header("etag") == f'"{old.replica.revision + 1}"'
    await eventually(lambda: new.replica.store.get(b"ended") is None)


async def test_reads_do_not_change_the_content_of_a_leaderless_store_or_spoil_its_tokens(start, new):
    old = await start(**SOURCE | {"write_mode": WriteMode.LEADERLESS})
    await put(old, "a")
    await stop_writes(old)
    content, pages, revision = await read_content(old), await read_pages(old), old.replica.revision
    late = await old.ask("GET", "/v1/kv/a?consistency=linearizable")
    assert (late.revision > revision, await read_content(old)) == (True, content)
    await load_pages(new, pages)
    assert await open_copy(new, content) == 200
    reply = await new.ask("GET", "/v1/kv/a", slkv_token=late.header("slkv-token"))
    assert (reply.status, reply.header("etag")) == (200, late.header("etag"))


async def test_tokens_go_on_over_two_moves_and_a_compaction(old, new, start):
    first = await put(old, "a")
    await copy_store(old, new)
    second = await put(new, "b")
    third = await start(**TARGET)
    await copy_store(new, third)
    third.broker.compact_below(Position(third.broker.end))
    late = await start(**SOURCE | {"write_mode": WriteMode.READ_ONLY}, broker=third.broker)
    for store in (third, late):
        assert (await store.ask("GET", "/v1/kv/a")).header("slkv-token") == f"{old.log_id}:{third.replica.revision}"
        for token in (first, second):
            token_id, revision = token.split(":")
            assert (token_id, await read_with(store, token)) == (old.log_id, 200)
            assert await read_with(store, f"{token_id}:{int(revision) + 1}") == 410
            assert (await store.ask("GET", f"/v1/watch?from={token}")).problem == "history-gone"
        assert await read_with(store, f"{third.log_id}:1") == 410


async def test_a_mirrored_topic_refuses_the_tokens(old, new, start):
    token = await put(old, "a")
    await copy_store(old, new)
    mirrored, position = MemoryBroker(), Position(0)
    while batch := new.broker.fetch(position) if position < new.broker.end else None:
        mirrored.append([Entry(key, value, rev) for _, key, value, rev in batch.records])
        position = batch.position
    copy = await start(write_mode=WriteMode.READ_ONLY, broker=mirrored)
    assert (await copy.ask("GET", "/v1/kv/a")).header("slkv-token").startswith(f"{copy.log_id}:")
    assert await read_with(copy, token) == 410


async def test_a_client_with_a_mirror_and_a_lock_goes_on(start, new):
    async with contextlib.AsyncExitStack() as stack:
        old = await stack.enter_async_context(serving(**SOURCE))
        urls = [url_of(old), url_of(new)]
        async with Store(urls) as store, store.mirror("app/") as mirror, store.lock("lock", ttl_seconds=600):
            before = await store.put("app/a", "old")
            old_token = store.token
            await copy_store(old, new)
            await stack.aclose()
            await store.put("app/b", "new")
            async with asyncio.timeout(HANG_SECONDS):
                await mirror.wait(store.token)
                await mirror.wait(old_token)
            assert dict(mirror) == {"a": b"old", "b": b"new"}
            assert len(await store.list("lock")) == 1
    assert new.replica.store.count(b"lock", None) == 0
    async with Store(url_of(new)) as store:
        store.observe(f"{old.log_id}:{before.revision + 1}")
        with pytest.raises(LogChanged):
            await store.get("app/a")


async def test_a_retry_writes_nothing_also_on_a_later_replica_and_after_a_second_move(old, start):
    token = await put(old, "a", b"first", idempotency_key="once")
    await put(old, "a", b"second")
    async with serving(**TARGET, lease_seconds=1.0) as new:
        await stop_writes(old)
        await load_pages(new, await read_pages(old))
        await copy_store(old, new)
        assert len(new.replica.window) == 1
    later, third = await start(**TARGET, broker=new.broker), await start(**TARGET)
    for store in (later, third):
        if store is third:
            await copy_store(later, third)
        retry = await store.ask("PUT", "/v1/kv/a", body=b"first", idempotency_key="once")
        assert (retry.status, retry.header("etag")) == (204, f'"{token.split(":")[1]}"')
        reused = await store.ask("PUT", "/v1/kv/a", body=b"other", idempotency_key="once")
        assert reused.problem == "idempotency-key-reused"
        assert (await store.ask("GET", "/v1/kv/a")).body == b"second"


async def test_the_new_store_is_ready_only_after_the_old_one_has_left(old, start):
    new = await start(**TARGET, moving_in=True)
    await put(old, "a")
    await stop_writes(old)
    content, leave = await read_content(old), f"/move/leave?topic=next&topicId={new.log_id}&bootstrapServers=kafka:9092"
    assert (await command(old, "POST", f"{leave}&content=other")).status == 409
    assert (await command(old, "POST", f"{leave}&content={content}")).status == 200
    successor = {"topic": "next", "topicId": new.log_id, "bootstrapServers": "kafka:9092"}
    assert (await command(old, "GET", "/status")).json["successor"] == successor
    await load_pages(new, await read_pages(old))
    assert (await command(new, "GET", "/readyz")).status == 503
    assert await open_copy(new, content) == 200
    assert (await command(new, "GET", "/readyz")).status == 200

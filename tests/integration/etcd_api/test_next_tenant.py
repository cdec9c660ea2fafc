"""After the steps of "Remove a tenant" in docs/access.md, the next tenant finds nothing of the former one."""

import asyncio
import json
import re
from datetime import UTC, datetime

import aiohttp
import pytest
import yaml

from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.http_api.listing import encode_cursor
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user, token_of
from tests.support.replica.accounts import add_tenant, authenticate, range_of
from tests.support.replica.cli import build_environ, run_in_one_shell
from tests.support.replica.etcd import connect, get, put, refused, serving_etcd, txn
from tests.support.replica.http import serving
from tests.support.replica.past import ignore_memory
from tools.project import REPOSITORY

pytestmark = pytest.mark.asyncio

STEPS = (REPOSITORY / "docs/access.md").read_text().split("### Remove a tenant")[1]
OTHERS = (
    build_user("admin", "admin"),
    build_user("backup", "read"),
    build_user("blog", "read", "write", prefix="blog/"),
)
BEFORE = build_policy(*OTHERS, build_user("former", "read", "write", prefix="shop/"))
COMPACTED = 11, "etcdserver: mvcc: required revision has been compacted"
WRITE_MODES = pytest.mark.parametrize("write_mode", [WriteMode.LEADER, WriteMode.LEADERLESS])


def build_next_policy(revision, user="next"):
    entry, member = re.search(r"`(\{.+\})` to `access\.(\w+)`", STEPS).groups()
    starts = {member: [yaml.safe_load(entry.replace("REVISION", str(revision)))]}
    return build_policy(*OTHERS, build_user(user, "read", "write", prefix="shop/"), **starts)


async def write(store, user, key, value, **headers):
    """Put a key, or delete it if `value` is None. Return the revision, once the map has it."""
    method = "DELETE" if value is None else "PUT"
    reply = await store.ask(method, f"/v1/kv/{key}", body=value, authorization=bearer(user), **headers)
    assert reply.status == 204, reply
    await eventually(lambda: store.replica.revision >= reply.revision)
    return reply.revision


async def read(store, user, target):
    """Return the content of an answer. A watch ends once it has caught up."""
    url, text = f"http://127.0.0.1:{store.server.port}/v1/{target}", ""
    async with aiohttp.request("GET", url, headers={"Authorization": bearer(user)}) as response:
        async for line in response.content:
            text += line.decode()
            if b"stalenessMs" in line:
                break
    return text


async def run(store, user, *commands):
    environ = build_environ(SLKV_URL=f"http://127.0.0.1:{store.server.port}", SLKV_TOKEN=token_of(user))
    return await asyncio.to_thread(run_in_one_shell, commands, environ)


async def test_after_the_manuals_steps_the_next_tenant_has_only_its_own_history():
    async with serving(write_mode=WriteMode.LEADER, policy=BEFORE) as store:
        await write(store, "former", "shop/former", b"former")
        store.set_policy(build_policy(*OTHERS))
        (output,) = await run(store, "admin", re.search(r"`(slkv del .+?)`", STEPS)[1])
        store.set_policy(build_next_policy(output.split()[-1]))
        await write(store, "next", "shop/mine", b"mine")
        (history,) = await run(store, "next", "slkv history --prefix shop/")
        assert ("shop/mine" in history, "historyStarts" in history, "former" in history) == (True, True, False)


@WRITE_MODES
async def test_no_route_shows_the_former_tenant_also_after_a_restart(write_mode, monkeypatch):
    async def check(store):
        for target in targets:
            with monkeypatch.context() as patch:  # only a scan sends the changes before a state
                ignore_memory(patch)
                assert "former" in await read(store, "backup", target), target
                assert "former" not in await read(store, "next", target), target
            assert "former" not in await read(store, "next", target), target
        for target in (
            f"kv/shop/key?revision={own}",
            f"past?prefix=shop/&at={own}",
            "changes",
            "watch?from=oldest",
            f"watch?from={start}&previous=true",
        ):
            text = await read(store, "next", target)
            assert ("mine" in text, "former" in text, "error" in text) == (True, False, False), text
        assert "history-gone" in await read(store, "next", f"past?prefix=shop/&at={old}")
        assert '"cause":"hidden"' in await read(store, "next", "changes?key=shop/never")
        assert '"complete":true' in await read(store, "next", f"changes?from={start}")
        assert "post" in await read(store, "blog", f"kv?revision={old}")

    async with serving(write_mode=write_mode, policy=BEFORE) as store:
        await write(store, "blog", "blog/key", b"post")
        await write(store, "former", "shop/former", b"")
        old = await write(store, "former", "shop/key", b"former")
        await asyncio.sleep(0.002)  # the log's clock counts milliseconds
        moment = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        await asyncio.sleep(0.002)
        await write(store, "admin", "shop/key", None)
        start = await write(store, "admin", "shop/former", None)
        store.set_policy(build_next_policy(start))
        own = await write(store, "next", "shop/key", b"mine")
        await write(store, "next", "shop/key", b"later")
        targets = [
            f"kv/shop/key?revision={old}",
            f"kv?revision={start - 1}",
            f"kv?cursor={encode_cursor(Revision(old), b'a')}",
            f"watch?key=shop/key&from={old}&previous=true",
            *[f"watch?from={point}" for point in ("oldest", start - 1, moment, f"{store.log_id}:{old}")],
            *[f"past?prefix=shop/&at={point}" for point in (old, moment, start, own)],
            *[f"changes?{query}" for query in ("key=shop/key", f"from={start - 1}", f"from={moment}", f"to={old}")],
        ]
        await check(store)
    async with serving(broker=store.broker, write_mode=WriteMode.READ_ONLY, policy=build_next_policy(start)) as other:
        await check(other)


async def test_to_a_user_from_etcds_api_the_past_is_compacted():
    async with serving_etcd(policy=BEFORE, etcd_user_management=True) as store:
        old = await write(store, "former", "shop/key", b"former")
        start = await write(store, "admin", "shop/key", None)
        store.set_policy(build_next_policy(start))
        admin, shop = await connect(store, metadata={"authorization": token_of("admin")}), await connect(store)
        await add_tenant(admin, "shop")
        await authenticate(shop, "shop")
        for method in ("Range", "RangeStream"):
            assert await refused(shop.call(method, revision=old, **range_of("shop"))) == COMPACTED
        nested = txn(success=[get(b"shop/key", revision=old)])
        for steps in ([nested], [put(b"shop/new"), nested]):
            assert await refused(shop.call("Txn", success=steps)) == COMPACTED
        request = pb.WatchRequest(create_request={"start_revision": start, "prev_kv": True, **range_of("shop")})
        watch = await shop.open("Watch", request)
        assert (await watch.receive()).created
        assert (await watch.receive()).compact_revision == start + 1
        assert (await shop.call("Range", revision=start, **range_of("shop"))).count == 0
        assert (await admin.call("Range", key=b"shop/key", revision=old)).kvs[0].value == b"former"


async def test_a_replica_that_lacks_the_deletion_refuses_only_the_next_tenant():
    async with serving_etcd(policy=BEFORE) as store:
        store.set_policy(build_next_policy(await write(store, "former", "shop/key", b"former") + 1))
        client, etcd = await store.connect(), await connect(store, metadata={"authorization": token_of("next")})
        for target in ("kv", "keys", "kv/shop/key", "kv/shop/key", "watch", "past?prefix=shop/&at=2"):
            reply = await client.ask("GET", f"/v1/{target}", authorization=bearer("next"))
            assert (reply.status, b"historyStarts" in reply.body) == (503, True), target
        for keys in ({"key": b"shop/key"}, {"key": b"shop/key", "keys_only": True}, range_of("shop")):
            assert (await refused(etcd.call("Range", serializable=True, **keys)))[0] == 14
        assert json.loads(await read(store, "blog", "kv"))["items"] == []
        await write(store, "admin", "shop/key", None)
        assert json.loads(await read(store, "next", "kv"))["items"] == []


@WRITE_MODES
async def test_a_past_state_never_silently_lacks_a_key_that_has_outlived_the_start(write_mode, monkeypatch):
    async with serving(write_mode=write_mode, policy=BEFORE) as store:
        await write(store, "former", "shop/key", b"former")
        start = await write(store, "admin", "shop/key", b"kept")
        store.set_policy(build_next_policy(start))
        text = await read(store, "next", f"past?prefix=shop/&at={start}")
        assert ("kept" in text, "former" in text, "error" in text) == (True, False, False)
        own = await write(store, "next", "shop/key", b"mine")
        assert "kept" in await read(store, "next", f"past?prefix=shop/&at={start}")
        ignore_memory(monkeypatch)
        assert "historyStarts" in await read(store, "next", f"past?prefix=shop/&at={start}")
        assert "error" not in await read(store, "next", f"past?prefix=shop/&at={own}")


async def test_a_reused_name_and_idempotency_key_confirm_no_former_write():
    async with serving(write_mode=WriteMode.LEADER, policy=BEFORE) as store:
        await write(store, "former", "shop/pin", b"1234", idempotency_key="one")
        store.set_policy(build_next_policy(await write(store, "admin", "shop/pin", None), user="former"))
        headers = {"authorization": bearer("former"), "idempotency_key": "one"}
        right, wrong = [await store.ask("PUT", "/v1/kv/shop/pin", body=pin, **headers) for pin in (b"1234", b"0000")]
        assert (right.status, right.body) == (422, wrong.body)
        first, again = [await write(store, "former", "shop/pin", b"5678", idempotency_key="two") for _ in range(2)]
        assert first == again

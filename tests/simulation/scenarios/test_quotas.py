"""A quota holds across replicas, failovers and replays."""

import asyncio
import itertools
import json

from tests.simulation.scenarios.scenario import scenario
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.access import build_user

KEY_BYTES = 300 + len("shop/000")


def write_quota(store, max_bytes):
    """Write the access file of all replicas. The data port is open."""
    path = store.replicas[0].options["peer-secret-file"].with_name("access.json")
    quotas = [{"prefix": "shop/", "maxBytes": max_bytes}]
    path.write_text(json.dumps({"open": True, "users": [build_user("admin", "admin")], "quotas": quotas}))
    for replica in store.replicas:
        replica.options["access-file"] = path


async def start(store, max_bytes):
    for _ in range(3):
        store.add_replica()
    write_quota(store, max_bytes)
    await store.start()
    await store.until(lambda: any(replica.has_term for replica in store.replicas), "a leader")
    return sorted(store.replicas, key=lambda replica: not replica.has_term)


async def read_uses(store):
    await asyncio.sleep(2)
    return [(await replica.ask("GET", "/v1/status")).json["quotas"][0]["usedBytes"] for replica in store.replicas]


async def fill(replica, numbers):
    """Create keys until the quota refuses one, and return the refusal."""
    client = await replica.connect()
    while True:
        key = f"shop/{next(numbers):03}"
        reply = await client.ask("PUT", f"/v1/kv/{key}", body=b"", idempotency_key=key)
        if reply.status != 204:
            return reply


@scenario(replicas=0, write_timeout_seconds=25)
async def test_writers_at_all_replicas_fill_a_quota_exactly_while_the_leader_dies(store):
    leader, *followers = await start(store, 60 * KEY_BYTES)
    numbers = itertools.count()
    writers = asyncio.gather(*(fill(follower, numbers) for follower in followers * 4))
    await eventually(lambda: len(leader.app.replica.store) >= 20, every_seconds=0.0001)
    assert len(leader.app.replica.store) < 60
    leader.kill()
    for refusal in await writers:
        assert refusal.json["detail"].startswith(f"the prefix 'shop/' uses {60 * KEY_BYTES} bytes")
    await store.start()
    assert await read_uses(store) == [60 * KEY_BYTES] * 3
    assert len(await leader.items()) == 60
    assert (await leader.ask("PUT", "/v1/kv/blog/a", body=b"")).status == 204


@scenario(replicas=0)
async def test_a_write_is_not_refused_because_of_others_that_the_log_then_refuses(store):
    leader, *_ = await start(store, KEY_BYTES)
    clients = [await leader.connect() for _ in range(20)]
    assert (await leader.ask("PUT", "/v1/kv/other", body=b"")).status == 204
    store.broker.fault = Fault.WRITE_REFUSED
    with leader.paused():  # so that the writes meet in one batch
        writes = [each.ask("PUT", f"/v1/kv/shop/{number:03}", body=b"") for number, each in enumerate(clients)]
        replies = asyncio.gather(*writes)
        await asyncio.sleep(0.05)
    assert {reply.status for reply in await replies} == {503}


@scenario(replicas=0)
async def test_an_expiry_and_a_changed_file_make_room(store):
    _, follower, _ = await start(store, KEY_BYTES)
    assert (await follower.ask("PUT", "/v1/kv/shop/ttl?ttl=5", body=b"")).status == 204
    assert (await follower.ask("PUT", "/v1/kv/shop/000", body=b"")).problem == "store-full"
    await asyncio.sleep(6)
    assert await read_uses(store) == [0] * 3
    write_quota(store, 3 * KEY_BYTES)
    await asyncio.sleep(2)
    assert (await fill(follower, itertools.count())).problem == "store-full"
    assert await read_uses(store) == [3 * KEY_BYTES] * 3


@scenario(replicas=0)
async def test_a_follower_warns_while_its_leader_is_of_a_release_without_quotas(store):
    leader, follower, _ = await start(store, KEY_BYTES)
    await asyncio.sleep(1)
    follower.app.replica.state.leader_version = 5
    assert list(follower.app.replica.warnings()) == ["QuotasNotEnforced"]
    await leader.stop()
    await asyncio.sleep(5)
    assert (await follower.ask("GET", "/v1/status")).json["warnings"] == []

"""Transactions, watches, snapshots and leases at the replicas of one store."""

import asyncio
from unittest.mock import ANY

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.http_api.values import weak_version
from tests.integration.http.watch_stream import changes_of, open_watch
from tests.simulation.scenarios.scenario import find_roles, scenario


@scenario()
async def test_a_follower_forwards_every_part_and_every_outcome(store):
    client, other = [await follower.connect() for follower in (await find_roles(store))[1:]]
    lease = await client.grant(60)
    put = {"put": "parts/a", "valueBase64": "/wA=", "lease": lease}
    transaction = {
        "if": [{"key": "parts/a", "exists": False}],
        "then": [put, {"delete": "parts/old/", "prefix": True}],
        "else": [{"get": "parts/", "prefix": True}],
    }
    first = await client.transact(transaction, idempotency_key="parts")
    assert first.json["results"] == [{"version": first.revision, "lease": lease}, {"deleted": 0}]
    assert (await other.transact(transaction, idempotency_key="parts")).json == {**first.json, "results": []}
    item = {"key": "parts/a", "valueBase64": "/wA=", "version": first.revision, "lease": lease}
    assert (await other.transact(transaction)).json["results"] == [{"items": [item]}]
    assert (await other.transact({"if": transaction["if"]})).problem == "precondition-failed"
    assert (await other.ask("GET", f"/v1/leases/{lease}")).json["keys"] == [{"key": "parts/a"}]
    assert (await other.ask("DELETE", f"/v1/leases/{lease}")).status == 204
    assert (await client.transact({"then": [put]})).problem == "lease-not-found"
    await client.ask("PUT", "/v1/kv/large", body=b"x" * 1_000_000)
    assert len((await client.transact({"then": [{"get": "large"}] * 2})).body) > 2_000_000
    assert (await client.transact({"then": [{"get": "large"}] * 3})).problem == "transaction-too-large"


@scenario()
async def test_pages_from_all_replicas_show_whole_transactions(store):
    keys = [f"whole/{number:03}" for number in range(120)]
    writer, readers = (
        await (await find_roles(store))[0].connect(),
        [await replica.connect() for replica in store.replicas],
    )

    async def write(values: range) -> None:
        for value in values:
            assert (await writer.transact({"then": [{"put": key, "value": str(value)} for key in keys]})).status == 200

    async def read() -> None:
        items, cursor = [], ""
        for reader in readers:
            page = (await reader.ask("GET", f"/v1/kv?prefix=whole/&limit=40{cursor}")).json
            items += page["items"]
            cursor = f"&cursor={page.get('cursor')}"
        assert [item["key"] for item in items] == keys
        assert len({(item["value"], item["version"]) for item in items}) == 1

    await write(range(1))
    for reader in readers:
        await reader.values("whole/")
    async with asyncio.TaskGroup() as tasks:
        writing = tasks.create_task(write(range(1, 50)))
        while not writing.done():
            await read()
            readers.append(readers.pop(0))


@scenario()
async def test_a_foreign_record_gets_one_event_when_the_leader_rewrites_it(store):
    _, follower, _ = await find_roles(store)
    watch = await open_watch(await follower.connect(), "key=foreign&previous=true&consistency=linearizable")
    revision = watch.revision + 1
    store.broker.append([Entry(b"foreign", b"1")])
    event = {"type": "put", "key": "foreign", "value": "1", "version": revision, "previous": None}
    assert await watch.transactions(until=revision) == [{"revision": revision, "time": ANY, "events": [event]}]
    past = await (await follower.connect()).ask("GET", f"/v1/kv/foreign?revision={revision - 1}")
    assert (past.body, past.header("etag")) == (b"1", f'W/"{weak_version(b"1")}"')


@scenario()
async def test_watches_and_leases_outlast_the_leader(store):
    ttl_seconds = 3
    leader, follower, other = await find_roles(store)
    client = await follower.connect()
    moving = await open_watch(await leader.connect(), "prefix=failover/&consistency=linearizable")
    start = moving.revision
    query = f"prefix=failover/&previous=true&from={start}"
    staying = await open_watch(await other.connect(), query)
    lease = await client.grant(ttl_seconds)
    await client.transact({"then": [{"put": f"failover/{key}", "value": "1", "lease": lease} for key in "ab"]})
    before = await moving.transactions(until=start + 1)
    confirmed_at = clock.monotonic()
    assert (await client.ask("POST", f"/v1/leases/{lease}/keepalive")).status == 200
    leader.kill()

    moving = await open_watch(await follower.connect(), f"prefix=failover/&from={moving.revision}")
    after = await moving.transactions(until=start + 2)
    assert clock.monotonic() >= confirmed_at + ttl_seconds
    expected = [(start + 1 + step, f"failover/{key}", value) for step, value in enumerate(("1", None)) for key in "ab"]
    assert sorted(changes_of(before + after)) == expected
    lines = await staying.transactions(until=start + 2)
    assert changes_of(lines) == changes_of(before + after)

    await store.start()  # the new process has its history from the topic
    client = await leader.connect()
    assert (await client.ask("GET", f"/v1/kv/failover/a?revision={start + 1}")).body == b"1"
    assert await (await open_watch(client, query)).transactions(until=start + 2) == lines


@scenario()
async def test_a_lease_is_kept_alive_across_a_handover(store):
    leader, follower, _ = await find_roles(store)
    client = await follower.connect()
    lease = (await client.ask("PUT", "/v1/kv/handover?ttl=60", body=b"1")).header("slkv-lease")
    watch = await open_watch(await leader.connect(), "key=handover&consistency=linearizable")
    stopping = asyncio.create_task(leader.stop())
    assert await watch.rest() == ([], None)
    watch.client.writer.close()
    await stopping
    await find_roles(store)
    assert (await client.ask("POST", f"/v1/leases/{lease}/keepalive")).status == 200
    resumed = await open_watch(await follower.connect(), f"key=handover&from={watch.revision}")
    revision = (await client.ask("DELETE", f"/v1/leases/{lease}")).revision
    assert changes_of(await resumed.transactions(until=revision)) == [(revision, "handover", None)]

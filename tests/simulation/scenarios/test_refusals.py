"""`refusals` in `/status` follows what clients see, and ignores brief problems."""

import asyncio

from sharedlogkv_operator.core.model.replica_warnings import parse_warnings
from sharedlogkv_replica.core.records import Entry
from tests.simulation.scenarios.scenario import scenario
from tests.support.log.memory import Fault
from tests.support.operator.statuses import parse_replica_status


async def refusals(replica):
    return [reason.value for reason in parse_warnings(parse_replica_status(await replica.status()).refusals)]


async def put(replica, key="key", size=1, **headers):
    return (await replica.ask("PUT", f"/v1/kv/{key}", body=bytes(size), **headers)).status


@scenario(replicas=1, seeds=[1], max_bytes="1Mi")
async def test_a_store_is_full_below_its_limit_until_the_refused_write_would_fit(store):
    [replica] = store.replicas
    assert [await put(replica, key, 340_000) for key in "abc"] == [204, 204, 204]
    assert await refusals(replica) == []
    assert [await put(replica, "d", 300_000), await put(replica, "a", 340_000)] == [507, 204]
    await asyncio.sleep(75)
    assert await refusals(replica) == ["StoreFull"]
    await replica.ask("DELETE", "/v1/kv/a")
    assert await refusals(replica) == []


@scenario(replicas=1, seeds=[1], max_bytes="1Mi")
async def test_a_single_large_write_does_not_leave_a_store_with_room_full(store):
    [replica] = store.replicas
    assert [await put(replica, key, 600_000) for key in "ab"] == [204, 507]
    assert await refusals(replica) == []
    assert [await put(replica, key, 300_000) for key in "bc"] == [204, 507]
    for seconds, expected in ((0, ["StoreFull"]), (45, ["StoreFull"]), (30, [])):
        await asyncio.sleep(seconds)
        assert await refusals(replica) == expected


@scenario(replicas=1, seeds=[1])
async def test_a_lasting_lack_of_memory_fills_the_store_and_outlasts_a_brief_relief(store):
    [replica] = store.replicas
    usual_bytes, replica.meter.used_bytes = replica.meter.used_bytes, replica.meter.limit_bytes - (100 << 20)
    await asyncio.sleep(22)
    assert (await put(replica), await refusals(replica)) == (507, ["StoreFull"])
    assert parse_replica_status(await replica.status()).memory_short
    replica.meter.used_bytes = usual_bytes
    await asyncio.sleep(10)
    assert await refusals(replica) == ["StoreFull"]
    await asyncio.sleep(22)
    assert (await refusals(replica), await put(replica)) == ([], 204)


@scenario(replicas=0, seeds=[1], write_mode="Leaderless")
async def test_failing_appends_are_reported_until_any_replica_writes_or_no_client_tries(store):
    replica, other = store.add_replica(), store.add_replica()
    await store.start()
    assert await put(replica) == 204
    for fault, reason in ((Fault.WRITE_REFUSED, "WritesRefused"), (Fault.REQUEST_LOST, "WritesFailing")):
        await asyncio.sleep(1)
        store.broker.fault = fault
        for expected in ([], [reason]):
            assert await put(replica) in (503, 504)
            await asyncio.sleep(11)  # an idle replica takes a sample every 10 seconds
            assert await refusals(replica) == expected
        store.broker.fault = None
        await (put(other) if fault is Fault.WRITE_REFUSED else asyncio.sleep(70))
        await asyncio.sleep(11)
        assert await refusals(replica) == []


@scenario(replicas=1, seeds=[1], max_connections=2)
async def test_a_replica_that_stays_at_its_connection_limit_is_overloaded(store):
    [replica] = store.replicas
    clients = [await replica.connect() for _ in range(2)]
    assert [(await client.ask("GET", "/v1/kv/key")).status for client in clients] == [404, 404]
    assert await put(replica) == 503
    await asyncio.sleep(5)
    assert await refusals(replica) == []
    await asyncio.sleep(17)
    assert await refusals(replica) == ["Overloaded"]


@scenario(replicas=1, seeds=[1], shed_at_lag_seconds=0)
async def test_a_replica_that_keeps_shedding_reads_is_overloaded(store):
    [replica] = store.replicas
    replica.app.replica.load_shedder.share = 0.9  # simulated replicas never lack CPU
    await asyncio.sleep(22)
    assert await refusals(replica) == ["Overloaded"]


@scenario(replicas=1, seeds=[1])
async def test_a_full_idempotency_window_is_reported(store):
    [replica] = store.replicas
    assert await put(replica, idempotency_key="first-write-of-this-test") == 204
    replica.app.replica.window.max_requests = 1
    await asyncio.sleep(22)
    assert await put(replica, idempotency_key="second-write-of-this-test") == 503
    assert await refusals(replica) == ["IdempotencyWindowFull"]


@scenario(replicas=1, seeds=[1])
async def test_an_open_transaction_is_reported_until_it_ends(store):
    [replica] = store.replicas
    store.broker.begin_transaction([Entry(b"open", b"1")])
    await asyncio.sleep(30)
    assert await refusals(replica) == ["ForeignTransaction"]
    store.broker.end_transaction(commit=False)
    await asyncio.sleep(15)
    assert (await refusals(replica), await put(replica)) == ([], 204)

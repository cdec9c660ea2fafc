"""On a broker whose epochs do not fence, no replica leads, and a `Leaderless` store writes with a warning."""

import asyncio

from sharedlogkv_replica.core.records import Entry
from tests.simulation.scenarios.scenario import scenario
from tests.support.log.memory import Fault

REASON = "the broker does not fence producers"


async def start_without_fence(store, replicas):
    store.broker.append([Entry(b"key", b"old")])
    store.broker.fault = Fault.UNFENCED
    for _ in range(replicas):
        store.add_replica()
    await store.start()
    await asyncio.sleep(30)


async def assert_only_reads_work_until_the_broker_fences(store):
    end = store.broker.end
    await asyncio.sleep(20)
    for replica in store.replicas:
        reply = await replica.ask("PUT", "/v1/kv/key", body=b"new")
        assert (reply.status, REASON in reply.json["detail"]) == (503, True)
    assert store.broker.end == end, "the attempts leave nothing in the log"
    for replica in store.replicas:
        assert (await replica.ask("GET", "/v1/kv/key?consistency=linearizable")).body == b"old"

    store.broker.fault = None
    await asyncio.sleep(30)
    for replica in store.replicas:
        assert (await replica.status())["warnings"] == []
        assert (await replica.ask("PUT", "/v1/kv/key", body=b"new")).status == 204


async def assert_writes_with_a_warning(replica):
    assert (await replica.ask("PUT", "/v1/kv/key", body=b"new")).status == 204
    [warning] = (await replica.status())["warnings"]
    assert (warning["reason"], REASON in warning["message"]) == ("WritesUnfenced", True)


@scenario(replicas=0, seeds=[1])
async def test_no_replica_leads(store):
    await start_without_fence(store, replicas=5)
    for replica in store.replicas:
        leader = (await replica.status())["leader"]
        assert REASON in leader["refusal"]
        assert leader["name"] is None
    await assert_only_reads_work_until_the_broker_fences(store)


@scenario(replicas=0, write_mode="Leaderless", seeds=[1])
async def test_replicas_without_a_leader_write_and_warn(store):
    await start_without_fence(store, replicas=2)
    for replica in store.replicas:
        await assert_writes_with_a_warning(replica)


@scenario(replicas=0, write_mode="Leaderless", seeds=[1])
async def test_a_missing_right_is_reported_and_the_first_write_after_the_grant_succeeds(store):
    store.broker.fault = Fault.WRITE_REFUSED
    replica = store.add_replica()
    await store.start()
    await asyncio.sleep(25)
    assert [warning["reason"] for warning in (await replica.status())["warnings"]] == ["WritesRefused"]
    assert await replica.metric("slkv_replica_log_fence_tests_total") == 3
    store.broker.fault = None
    assert (await replica.ask("PUT", "/v1/kv/key", body=b"new")).status == 204
    assert (await replica.status())["warnings"] == []


@scenario(replicas=0, write_mode="Leaderless", owner="", seeds=[1])
async def test_a_store_without_a_name_tests_the_fence_only_when_it_is_asked_to_write(store):
    await start_without_fence(store, replicas=1)
    [replica] = store.replicas
    assert await replica.metric("slkv_replica_log_fence_tests_total") == 0
    await assert_writes_with_a_warning(replica)


@scenario(replicas=0, write_mode="Leaderless", seeds=[1])
async def test_a_start_on_a_log_with_an_owner_leaves_the_test_to_the_first_write(store):
    """The test's barrier would take the offset of a lost write. Then the operator could not see the loss."""
    store.add_replica()
    await store.start()
    await asyncio.sleep(5)
    replica = store.add_replica()
    await store.start()
    await asyncio.sleep(30)
    assert await replica.metric("slkv_replica_log_fence_tests_total") == 0
    store.broker.fault = Fault.UNFENCED
    await assert_writes_with_a_warning(replica)

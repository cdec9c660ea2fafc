"""Standbys act on the hints of their connections to the leader. The leases are so long that only a hint explains it."""

import asyncio

from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.log.memory import Fault

HEARTBEATS = "slkv_replica_leader_heartbeats_total"


async def put(replica, value):
    return (await replica.ask("PUT", "/v1/kv/key", body=value, idempotency_key=value.decode())).status


async def read(replica):
    return (await replica.ask("GET", "/v1/kv/key?consistency=linearizable")).body


@scenario(lease_seconds=60, write_timeout_seconds=25)
async def test_idle_standbys_replace_a_killed_leader_long_before_its_long_lease_ends(store):
    leader, *followers = await find_roles(store)
    assert await put(leader, b"before") == 204
    leader.kill()
    assert await put(followers[0], b"after") == 204  # without the refusal, a standby would wait for 30 s at least
    assert [await read(follower) for follower in followers] == [b"after", b"after"]


@scenario(lease_seconds=60)
async def test_a_leader_that_loses_a_peer_sends_quick_heartbeats(store):
    leader, follower, _ = await find_roles(store)
    before = await leader.metric(HEARTBEATS)
    follower.kill()
    await asyncio.sleep(5)  # the usual interval is 20 s
    assert await leader.metric(HEARTBEATS) >= before + 3
    assert (await find_roles(store))[0] is leader


@scenario(lease_seconds=26, write_timeout_seconds=25)
async def test_a_frozen_leader_is_replaced_and_then_reads_nothing_stale(store):
    leader, follower, _ = await find_roles(store)
    assert await put(follower, b"before") == 204
    with leader.paused():
        assert await put(follower, b"after") == 204  # the hint takes 13 s; the election timeout is beyond the deadline
        reading = asyncio.create_task(read(leader))
        await asyncio.sleep(0.1)
    assert await reading == b"after"
    assert (await find_roles(store))[0] is not leader


@scenario()
async def test_a_leader_that_is_told_to_stop_hands_over_and_no_write_fails(store):
    leader, follower, _ = await find_roles(store)
    changes = await follower.metric("slkv_replica_leader_changes_total")
    client = await follower.connect()
    stopping = asyncio.create_task(leader.stop())
    replies = [await client.ask("PUT", "/v1/kv/handed-over", body=b"%d" % number) for number in range(200)]
    assert {reply.status for reply in replies} == {204}
    await stopping
    await find_roles(store)
    assert await follower.metric("slkv_replica_leader_changes_total") == changes + 1


@scenario(replicas=0)
async def test_an_unreachable_leader_hands_over_and_then_reports_the_cause(store):
    isolated = store.add_replica(secret="a secret that no other replica has")
    await store.start()
    await find_roles(store)
    peers = [store.add_replica(), store.add_replica()]
    await store.start()

    await asyncio.sleep(30)

    assert [(await peer.ask("PUT", "/v1/kv/key", body=b"value")).status for peer in peers] == [204, 204]
    [warning] = (await isolated.status())["warnings"]
    assert warning["reason"] == "LeaderUnreachable"
    assert any(f"{peer.name} at {peer.address}:8081" in warning["message"] for peer in peers)
    assert "different peer secrets" in warning["message"]
    assert await isolated.metric("slkv_replica_leader_unreachable")
    assert [(await peer.status())["warnings"] for peer in peers] == [[], []]


@scenario(replicas=2, seeds=[1])
async def test_writes_resume_as_soon_as_an_outage_ends_that_has_cost_the_leader_its_term(store):
    leader, follower = await find_roles(store)
    for seconds in (9.1, 11.7):  # Kafka replaces a lost broker within such times
        store.broker.fault = Fault.UNREACHABLE
        await asyncio.sleep(seconds)
        assert not leader.has_term
        store.broker.fault = None
        async with asyncio.timeout(0.25):
            assert await put(follower, b"%f" % seconds) == 204

"""Replicas whose settings keep them from forwarding writes say so to the client, in the log and in `/status`."""

import asyncio

from tests.simulation.scenarios.scenario import find_roles, scenario

MESSAGE = "writes can't be forwarded to the leader"
SHARE_SECRET = "start all replicas with the same --peer-secret-file"
NO_SECRET = {"peer-secret-file": ""}

empty_store = scenario(replicas=0, seeds=(1,))


async def start(store, *options):
    """Start a replica with each set of flags, and return them. The first one leads."""
    for each in options:
        store.add_replica().options |= each
        await store.start()
        await store.until(lambda: store.replicas[0].has_term, "a leader")
    return store.replicas


async def check_explanation(follower, *phrases):
    for _ in range(2):
        reply = await follower.ask("PUT", "/v1/kv/key", body=b"value")
        assert reply.status == 503
        assert b"replica leads" not in reply.body
        [line] = follower.logged(MESSAGE)
        assert line["detail"] in reply.json["detail"]
    [warning] = (await follower.status())["warnings"]
    assert warning["reason"] == "LeaderUnreachable"
    for phrase in ("the leader replica1", *phrases):
        assert phrase in line["detail"]
        assert phrase in warning["message"]


@empty_store
async def test_replicas_without_a_peer_secret_say_so_and_keep_their_leader(store):
    leader, follower, unused = await start(store, NO_SECRET, NO_SECRET, NO_SECRET)
    await check_explanation(follower, "the two replicas have no peer secret", SHARE_SECRET)
    assert unused.logged(MESSAGE)
    assert leader.has_term


@empty_store
async def test_a_follower_without_a_peer_secret_says_so(store):
    _, follower = await start(store, {}, NO_SECRET)
    await check_explanation(follower, "this replica has no peer secret", SHARE_SECRET)


@empty_store
async def test_a_leader_without_a_peer_secret_is_named_and_hands_over_to_a_majority(store):
    _, follower = await start(store, NO_SECRET, {})
    await check_explanation(follower, "it has no peer secret", SHARE_SECRET)
    await start(store, {})
    await asyncio.sleep(8)
    assert (await follower.ask("PUT", "/v1/kv/key", body=b"value")).status == 204


@empty_store
async def test_different_peer_secrets_are_named(store):
    await start(store, {})
    follower = store.add_replica(secret="a secret that no other replica has")
    await store.start()
    await check_explanation(follower, "different peer secrets", SHARE_SECRET)


@empty_store
async def test_a_peer_address_with_a_closed_port_is_named(store):
    _, follower = await start(store, {"peer-address": "replica1:9"}, {})
    await check_explanation(follower, "replica1:9", "--peer-address and --peer-port")


@empty_store
async def test_a_peer_address_with_the_port_of_the_http_api_is_named(store):
    _, follower = await start(store, {"peer-address": "replica1:8080"}, {})
    await check_explanation(follower, "replica1:8080", "--peer-address and --peer-port")


@empty_store
async def test_a_peer_address_that_two_replicas_have_is_named(store):
    _, follower = await start(store, {"peer-address": "replica2"}, {})
    await check_explanation(follower, "the same address, replica2:8081", "its own --peer-address")


@empty_store
async def test_dropped_packets_are_named(store):
    store.world.network.cut(("replica2", "replica1"))
    _, follower = await start(store, {}, {})
    await check_explanation(follower, "allow this port")


@empty_store
async def test_a_single_replica_needs_no_peer_secret_after_a_restart(store):
    [replica] = await start(store, NO_SECRET)
    replica.kill()
    await store.start()
    await find_roles(store)
    assert replica.logged(MESSAGE) == []
    assert await replica.warnings() == []

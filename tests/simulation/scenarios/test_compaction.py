"""A follower that reads the log only after compaction has removed some records."""

import asyncio

from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST

KEYS = [f"count/{number:02}" for number in range(80)]
"""More keys than the simulated log delivers at once, so the follower gets the new values in several parts."""


@scenario(replicas=0)
async def test_a_follower_that_catches_up_shows_only_states_that_existed(store):
    store.broker.compaction_lag_seconds = 10  # replicas read this setting at their start
    store.add_replica()
    store.add_replica()
    await store.start()
    leader, follower = await find_roles(store)
    writer, network = await leader.connect(), store.world.network
    broker_to_follower = (BROKER_HOST, follower.address)

    async def write_all(value):
        for key in KEYS:
            assert (await writer.ask("PUT", f"/v1/kv/{key}", body=value)).status == 204

    await write_all(b"old")
    await store.until(lambda: follower.app.replica.revision == leader.app.replica.revision, "the old values")
    network.cut(broker_to_follower)
    await write_all(b"intermediate")  # no state of the store has both an old and a new value
    await write_all(b"new")
    await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
    store.broker.compact_below(store.broker.end)
    assert b"intermediate" not in {value for _, _, value, _ in store.broker.records}
    network.slow[broker_to_follower] = 0.3  # the test reads between two parts
    network.heal(broker_to_follower)

    async with asyncio.timeout(60):
        values = set()
        while values != {"new"}:
            await asyncio.sleep(0.1)
            items = (await follower.ask("GET", "/v1/kv?prefix=count/&consistency=eventual")).json["items"]
            values = {item["value"] for item in items}
            assert [item["key"] for item in items] == KEYS
            assert not {"old", "new"} <= values, "the follower shows a state that never existed"

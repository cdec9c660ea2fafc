"""A follower that reads the log only after compaction has removed some records."""

import asyncio

from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST

KEYS = [f"count/{number:02}" for number in range(80)]
"""More keys than the log delivers at once."""


@scenario(replicas=0)
async def test_a_follower_that_catches_up_shows_only_states_that_existed(store):
    store.broker.compaction_lag_seconds = 10
    store.add_replica()
    store.add_replica()
    await store.start()
    leader, follower = await find_roles(store)
    writer, network, from_log = await leader.connect(), store.world.network, (BROKER_HOST, follower.address)

    async def write_all(value):
        for key in KEYS:
            assert (await writer.ask("PUT", f"/v1/kv/{key}", body=value)).status == 204

    await write_all(b"old")
    await store.until(lambda: follower.app.replica.revision == leader.app.replica.revision, "the old values")
    network.cut(from_log)
    await write_all(b"removed by compaction")
    await write_all(b"new")
    await asyncio.sleep(store.broker.compaction_lag_seconds + 1)
    store.broker.compact_below(store.broker.end)
    network.slow[from_log] = 0.3
    network.heal(from_log)

    async with asyncio.timeout(60):
        values = set()
        while values != {"new"}:
            await asyncio.sleep(0.1)
            listing = await follower.ask("GET", "/v1/kv?prefix=count/&consistency=eventual")
            values = {item["value"] for item in listing.json["items"]}
            assert not {"old", "new"} <= values, "the last old value was replaced before the first new one was written"

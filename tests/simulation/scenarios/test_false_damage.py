"""Maps that are wrong alike make a whole log look damaged."""

import asyncio

from sharedlogkv_replica.core.control_records import DAMAGE_KEY
from tests.simulation.scenarios.scenario import scenario
from tests.simulation.scenarios.test_differences import KEY, VALUE, fill
from tests.support.replica import damage


@scenario()
async def test_two_maps_that_are_wrong_alike_are_kept_until_a_person_accepts_the_log(store):
    leader, follower, _ = await fill(store)
    for replica in (leader, follower):  # as after a start from a wrong donor
        damage.misapply(replica.app.replica.store, KEY)
    await asyncio.sleep(20)
    for replica in (leader, follower):
        assert "LogDamaged" in await replica.warnings()
    assert all(value for _, key, value, _ in store.broker.records if key == DAMAGE_KEY), "the warning does not flap"

    follower.process.call_soon(follower.app.replica.repairer.accept_loss)
    await asyncio.sleep(10)
    for replica in store.replicas:
        assert (await replica.ask("GET", "/v1/kv/colour")).body == VALUE
        assert await replica.warnings() == ["WritesLost"]

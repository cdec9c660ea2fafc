"""Wrong maps must not make a whole log look damaged."""

from tests.simulation.scenarios.scenario import scenario
from tests.simulation.scenarios.test_differences import KEY, fill, wait_for_repair
from tests.support.replica import damage


@scenario()
async def test_two_maps_that_are_wrong_alike_are_repaired_if_the_log_lacks_no_offset(store):
    leader, follower, _ = await fill(store)
    for replica in (leader, follower):  # as after a start from a wrong donor
        damage.misapply(replica.app.replica.store, KEY)
    await wait_for_repair(store)

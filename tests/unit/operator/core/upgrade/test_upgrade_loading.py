"""An upgrade waits for a new replica as long as its start advances. A round of the fleet takes 500 seconds."""

import pytest

from sharedlogkv.api.status import StartStatus
from tests.support.operator.statuses import build_replica_status
from tests.support.operator.upgraded_fleet import POD_STATES, UpgradedFleet

pytestmark = pytest.mark.asyncio


async def replay(fleet, *ratios):
    """Run a round for each progress of the new replica, and return the stores that were halted in any of them."""
    halted = ""
    for ratio in ratios:
        start = StartStatus(source="log", phase="replaying", progress=ratio, seconds=1)
        fleet.replicas.statuses[POD_STATES["hang"]["podIP"]] = build_replica_status("Replaying", start=start)
        await fleet.run()
        halted = halted or fleet.halted()
    return halted


async def begin_replay():
    fleet = await UpgradedFleet.start()
    await fleet.upgrade("hang")
    assert await replay(fleet, 0.01, 0.02, 0.03, 0.04, 0.05) == ""
    return fleet


async def test_a_long_replay_halts_nothing_and_keeps_its_place_also_if_the_operator_restarts():
    fleet = await begin_replay()
    fleet.restart_operator()
    assert (await replay(fleet, 0.06, 0.07, 0.08), fleet.reached()) == ("", "a")
    fleet.fates["image:hang"] = "serves"
    assert (await fleet.run(6), fleet.halted()) == ("abc", "")


@pytest.mark.parametrize("ratios", [(0.05, 0.05, 0.05), (0.01, 0.03, 0.04)], ids=["stands", "begins again"])
async def test_a_replay_that_gets_no_further_halts_the_upgrade(ratios):
    fleet = await begin_replay()
    assert await replay(fleet, *ratios) == "abc"

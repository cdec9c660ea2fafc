"""Upgrades in waves, with random rollout times, failures and restarts of the operator, and without regular passes."""

import random

import pytest

from tests.support.operator.timed_fleet import TimedFleet

pytestmark = pytest.mark.asyncio

STORES = 10


class Referee:
    """Checks each start of a rollout against the rules."""

    def __init__(self, fleet, *, limit, canaries):
        self.fleet, self.limit, self.canaries = fleet, limit, canaries
        self.widest = 0

    def check_start(self, name):
        fleet = self.fleet
        trials = fleet.list_trials()
        passed = set(fleet.list_upgraded()) - set(trials)
        assert name in trials
        assert len(trials) <= min(self.limit, 1 + len(passed - self.canaries))
        assert name in self.canaries or self.canaries <= passed
        assert not any(has_crashed(fleet, other) for other in trials)
        self.widest = max(self.widest, len(trials))


def has_crashed(fleet, name):
    return any(pod["metadata"]["name"] == f"{name}-1-new" and "Crash" in str(pod["status"]) for pod in fleet.kube.pods)


@pytest.mark.parametrize("seed", range(6))
async def test_a_wave_grows_only_by_successes_and_stops_at_a_failure_and_the_upgrade_ends(seed):
    chance = random.Random(seed)
    fleet = await TimedFleet.create_stores(STORES)
    fleet.rollout_seconds = {name: chance.choice([2, 7, 21]) for name in fleet.names}
    canaries, faulty = set(chance.sample(fleet.names, chance.randrange(3))), chance.choice(fleet.names)
    for name in canaries:
        fleet.label(name, "true")
    referee = Referee(fleet, limit=chance.choice([2, 3, 50]), canaries=canaries)
    fleet.on_start = referee.check_start
    fleet.fates[faulty] = "crash"
    fleet.restart_operator(replica_image="image:2", upgrade_pause_seconds=5, upgrade_max_wave_size=referee.limit)

    while not has_crashed(fleet, faulty):
        assert await fleet.advance(chance.randint(1, 30)) > 0, "the upgrade is stuck"
        if chance.random() < 0.2:
            fleet.restart_operator()
    await fleet.advance(40)
    waiting = set(fleet.names) - set(fleet.list_upgraded())
    assert fleet.halted() == "".join(name for name in fleet.names if name in {faulty, *waiting})

    fleet.set_fate(faulty, None)
    assert await fleet.advance(600) < 600
    assert (fleet.list_upgraded(), fleet.list_trials(), fleet.halted()) == (fleet.names, [], "")
    assert referee.widest > 1

"""The seeds that every test run has, and the evidence that runs repeat and can fail."""

import asyncio
import os
import re
import subprocess
import sys

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.replica import Replica
from tests.chaos.robustness.judge import Judgement
from tests.simulation.faults import FAULTS, Nemesis
from tests.simulation.run import simulate
from tests.simulation.settings import Settings
from tests.simulation.world.world import World

pytestmark = pytest.mark.timeout(900)  # the time of a run depends on the machine, but its result does not

SEEDS = (14, 17, 21, 25, 33, 34, 36, 39)

SEEDS_OF_BUGS = {2174538615: "a cancelled read logged an error"}
"""Random seeds that have found a bug."""

BUSY_SEED = 6
"""A further seed, whose store has a leader and several replicas."""


def check(outcome):
    assert outcome.breaches == [], f"`{outcome.command}` repeats this run"
    assert Judgement([], outcome.counts).omissions == []


@pytest.mark.parametrize("seed", [*SEEDS, *SEEDS_OF_BUGS])
def test_a_store_keeps_its_promises(seed, tmp_path):
    check(simulate(seed, tmp_path))


def test_the_seeds_have_every_write_mode_and_every_fault():
    settings = {seed: Settings.choose(World(seed).chance("settings")) for seed in SEEDS}
    assert {each.write_mode for each in settings.values()} == set(WriteMode)
    assert any(each.loses_tail for each in settings.values())
    assert any(each.has_tenants for each in settings.values())
    led = [seed for seed, each in settings.items() if each.write_mode is WriteMode.LEADER and each.replicas > 1]
    assert {fault for seed in led for fault in Nemesis(None, World(seed).chance("faults")).enabled} == set(FAULTS)


def test_a_seed_gives_the_same_trace_in_a_new_process_with_another_hash_seed(tmp_path):
    outcome = simulate(BUSY_SEED, tmp_path)
    check(outcome)
    command = [sys.executable, "-m", "tests.simulation", "--seed", str(BUSY_SEED), "--folder", tmp_path]
    other_hash_seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
    output = subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": other_hash_seed}, text=True)
    assert re.search(r"trace (\w+)", output)[1] == outcome.trace


def test_an_unread_error_fails_the_run_without_waiting_for_the_garbage_collector():
    async def leave_an_error_in_a_cycle():
        future = asyncio.get_running_loop().create_future()
        future.set_exception(ValueError(future))

    world = World(1)
    world.run(leave_an_error_in_a_cycle)
    assert ["never retrieved" in failure for failure in world.failures] == [True]


def test_the_checks_find_a_follower_that_asks_for_no_read_index(tmp_path, monkeypatch):
    async def own_position(self, *, timeout_seconds):
        return self.position - 1

    monkeypatch.setattr(Replica, "read_index", own_position)
    breaches = simulate(BUSY_SEED, tmp_path).breaches
    assert any("which was acknowledged before" in breach for breach in breaches)

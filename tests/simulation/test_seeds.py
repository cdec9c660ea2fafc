"""The seeds that every test run has, and the evidence that runs repeat and can fail."""

import os
import re
import subprocess
import sys

import pytest

from sharedlogkv_replica.replication.replica import Replica
from tests.simulation.run import simulate

pytestmark = pytest.mark.timeout(900)  # the time of a run depends on the machine, but its result does not

SEEDS = (6, 12, 14, 16, 17, 21, 25, 26, 34, 36, 39, 45)
"""Together they have every write mode, a lost tail, and every fault."""

BUSY_SEED = 6
"""A store with a leader and several replicas."""


@pytest.mark.parametrize("seed", SEEDS)
def test_a_store_keeps_its_promises(seed, tmp_path):
    outcome = simulate(seed, tmp_path)
    assert outcome.breaches == [], f"`{outcome.command}` repeats this run"
    assert sum(count for kind, count in outcome.counts.items() if not kind.startswith("faults")) > 0


def test_a_seed_gives_the_same_trace_with_another_hash_seed(tmp_path):
    def trace(hash_seed):
        command = [sys.executable, "-m", "tests.simulation", "--seed", str(BUSY_SEED), "--folder", tmp_path]
        output = subprocess.check_output(command, env=os.environ | {"PYTHONHASHSEED": hash_seed}, text=True)
        return re.search(r"trace (\w+)", output)[1]

    assert trace("1") == trace("2")


def test_the_checks_find_a_follower_that_asks_for_no_read_index(tmp_path, monkeypatch):
    async def own_position(self, *, timeout_seconds):
        return self.position - 1

    monkeypatch.setattr(Replica, "read_index", own_position)
    breaches = simulate(BUSY_SEED, tmp_path).breaches
    assert any("which was acknowledged before" in breach for breach in breaches)

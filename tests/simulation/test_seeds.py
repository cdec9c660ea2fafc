"""The seeds that every test run has, and the evidence that runs repeat and can fail."""

import asyncio
import math
import multiprocessing
import os
from concurrent.futures import ProcessPoolExecutor

import pytest

from sharedlogkv_replica.core.repair import audit
from sharedlogkv_replica.core.repair.rules import RULES, Drop, Fact, May
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.replica import Replica
from tests.simulation.faults import cut_log, kill
from tests.simulation.fixed_seeds import CHOOSE_COMMAND, read_seeds
from tests.simulation.rare_states import GOALS
from tests.simulation.run import simulate, simulate_all
from tests.simulation.settings import Closure, Feature, Loss
from tests.simulation.world.world import World

pytestmark = pytest.mark.timeout(1800)  # the time of a run depends on the machine, but its result does not

SMALL = {
    "write_mode": WriteMode.LEADER,
    "replicas": 2,
    "features": (),
    "closure": Closure.NONE,
    "faults": (kill,),
    "losses": (),
    "fault_seconds": 0,
    "lease_seconds": 1,
    "slowdown": 16,
    "append_seconds": 0,
    "is_encrypted": False,
    "far_seconds": 0,
    "has_one_keeper": False,
}


def test_the_fixed_seeds_break_no_promise_and_reach_every_rare_state(tmp_path):
    outcomes = list(simulate_all(read_seeds(), 2, tmp_path))
    failures = [f"`{each.command}`: {each.breaches[0]}" for each in outcomes if each.breaches]
    assert not failures, "\n".join(failures)
    missed = [str(goal) for goal in GOALS if not any(goal in each.counts for each in outcomes)]
    assert not missed, f"no seed reaches {missed}; if the replica still can, run `{CHOOSE_COMMAND}`"


def test_a_seed_gives_the_same_trace_in_a_new_process_with_another_hash_seed(tmp_path, monkeypatch):
    mix = SMALL | {"features": tuple(Feature), "closure": Closure.FILE, "losses": (Loss.TAIL,), "fault_seconds": 3}
    mix["is_encrypted"] = True
    monkeypatch.setenv("PYTHONHASHSEED", "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1")
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        other = pool.submit(simulate, 1, tmp_path / "other", **mix)
        outcome = simulate(1, tmp_path, **mix)
    assert outcome.breaches == []
    assert other.result().trace == outcome.trace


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
    mix = SMALL | {"faults": (cut_log,), "fault_seconds": 20, "nemeses": 1, "slowdown": 4}
    assert any("which was acknowledged before" in breach for breach in simulate(1, tmp_path, **mix).breaches)


@pytest.mark.parametrize("loss", [Loss.OLD_DISK, Loss.COMPACTED_TAIL])
def test_the_checks_find_a_replica_that_gives_up_any_tail(loss, tmp_path, monkeypatch):
    monkeypatch.setattr(audit, "find_start_of_loss", lambda *_: math.inf)
    assert "the last copy of" in "".join(simulate(1, tmp_path, **SMALL | {"losses": (loss,), "replicas": 1}).breaches)


@pytest.mark.parametrize(
    ("fact", "mistake", "loss", "breach"),
    [
        (Fact.TOPIC_LOST, {"drop": Drop.ACCEPTED}, Loss.DELETED, "the last copy of"),
        (Fact.INCOMPLETE, {"serve": May.YES, "lead": May.YES}, Loss.BEGINNING, "leads beside the complete"),
        (Fact.TOPIC_LOST, {"warning": "LogDamaged"}, Loss.DELETED, "false alarm: LogDamaged"),
    ],
)
def test_the_checks_find_a_wrong_rule_of_the_repair(fact, mistake, loss, breach, tmp_path, monkeypatch):
    monkeypatch.setitem(RULES, fact, RULES[fact]._replace(**mistake))
    assert breach in "".join(simulate(1, tmp_path, **SMALL | {"losses": (loss,), "replicas": 1}).breaches)

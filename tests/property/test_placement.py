"""The policy for the leader's zone, in a model of a store that advances by seconds. The election always succeeds."""

import itertools
import math
import random

import pytest

from sharedlogkv_replica.core.control_records import Claim, Placement, ProducerIdentity, Resignation
from sharedlogkv_replica.core.control_records import ResignationCause as Cause
from sharedlogkv_replica.core.placement.policy import PlacementPolicy, Situation


def build_claim(name):
    return Claim(ProducerIdentity(1, 1), name, "", 3000)


class Model:
    """The first letter of a replica's name is its zone. The first replica leads.

    Attributes:
        faults: by replica, `silent`, `ineligible` or `lags`.
        old: the replicas that report no zone.
        moves: time and successor of each move that the policy has asked for.
    """

    def __init__(self, *names, rack="a"):
        self.now, self.rack = 0, rack
        self.log, self.moves, self.policies, self.faults, self.old = [], [], {}, {}, set()
        self.is_healthy = True
        for name in names:
            self.start(name)
        self.elect(names[0])

    def start(self, name):
        """Start a new process, which replays a compacted log."""
        policy = self.policies[name] = PlacementPolicy(name, name[0])
        for at in sorted({isinstance(record, Placement): at for at, record in enumerate(self.log)}.values()):
            policy.apply(self.log[at], self.now, is_replay=True)

    def append(self, record):
        self.log.append(record)
        for policy in self.policies.values():
            policy.apply(record, self.now, is_replay=False)

    def elect(self, name):
        self.leader, self.term = name, len(self.log)
        self.append(build_claim(name))

    def transfer(self, successor, cause):
        if successor == self.leader:
            self.policies[successor].choice.choose(successor)
        else:
            self.append(Resignation(self.term, build_claim(self.leader), successor, cause))
            self.elect(successor)

    def run(self, seconds):
        """Return the leader after this time."""
        for _ in range(seconds):
            self.now += 1
            leader = self.policies[self.leader]
            for name, policy in self.policies.items():
                follows, fault = policy is not leader, self.faults.get(name)
                term = self.term if self.is_healthy and not follows else None
                situation = Situation(broker_zone=self.rack, position=self.now, healthy_term=term, follows_peer=follows)
                policy.observe(situation, self.now)
                if follows and fault != "silent":
                    zone, position = "" if name in self.old else name[0], self.now - 2 * (fault == "lags")
                    leader.note_report(name, self.now, zone=zone, position=position, is_eligible=fault != "ineligible")
            if record := leader.find_missing_record():
                self.append(record)
            if successor := leader.find_move(self.now):
                self.moves.append((self.now, successor))
                leader.note_move(self.term, successor, self.now)
                self.transfer(successor, Cause.ZONE)
        return self.leader

    @property
    def preferred(self):
        return self.policies[self.leader].find_preferred(self.now)


@pytest.mark.parametrize("seed", range(8))
def test_moves_are_rare_and_justified_and_end_in_the_right_zone(seed):
    chance, names = random.Random(seed), ["b1", "a1", "a2", "c1"]
    model, chosen, moved_at = Model(*names), None, -math.inf
    model.run(1)
    for _ in range(30):
        name = chance.choice(names)
        match chance.choice(["rack", "fault", "heal", "failover", "failover", "new term", "choice"]):
            case "rack":
                rack = chance.choice([each for each in "abcx" if each != model.rack])
                model.rack, moved_at = rack, model.now
            case "fault":
                model.faults[name] = chance.choice(["silent", "ineligible", "lags"])
            case "heal":
                model.faults.clear()
            case "failover":
                model.elect(name)
                chosen = chosen if name == chosen else None
            case "new term":
                model.elect(model.leader)
            case "choice":
                model.transfer(chosen := name, Cause.CHOSEN)
        known, former = len(model.moves), model.leader
        model.run(chance.choice([1, 5, 12, 12, 40, 620]))
        for at, successor in model.moves[known:]:
            assert chosen is None
            assert successor[0] == model.rack != former[0]
            assert successor not in model.faults
            assert at >= moved_at + 600
    assert all(later - earlier >= 300 for (earlier, _), (later, _) in itertools.pairwise(model.moves))
    model.rack, model.faults = "a", {}
    model.start("d1")
    model.elect("d1")
    assert model.run(602)[0] == "a"


def test_a_new_store_settles_after_ten_seconds():
    model = Model("b1", "a1", "c1")
    assert (model.run(10), model.run(1)) == ("b1", "a1")


@pytest.mark.parametrize("rack", ["", "x"])
def test_nothing_happens_without_a_matching_rack(rack):
    model = Model("b1", "a1", rack=rack)
    model.old.add("a1")
    model.run(700)
    assert (model.log, model.preferred) == ([build_claim("b1")], None)


def test_even_new_processes_follow_a_moved_partition_only_after_ten_minutes():
    model = Model("a1", "b1")
    model.run(20)
    model.rack = "b"
    model.start("a1")
    model.start("b1")
    assert (model.run(600), model.preferred, model.run(1)) == ("a1", None, "b1")


def test_a_partition_that_moves_to_and_fro_is_not_followed():
    model = Model("a1", "b1", "c1")
    for rack in "abcbab":
        model.rack = rack
        model.run(400)
    assert model.moves == []


def test_failing_successors_take_turns_ever_more_rarely():
    model = Model("b1", "a1", "a2", "c1")
    others = itertools.cycle(["c1", "b1"])
    for _ in range(2200):
        if model.run(1)[0] == "a":
            model.start(model.leader)
            model.elect(next(others))
    assert [at for at, _ in model.moves] == [11, 311, 911, 2111]
    assert all(first != second for (_, first), (_, second) in itertools.pairwise(model.moves))


@pytest.mark.parametrize("fault", ["silent", "ineligible", "lags"])
def test_a_peer_with_recurring_faults_is_no_successor(fault):
    model = Model("b1", "a1")
    for _ in range(5):
        model.faults = {}
        assert (model.run(8), model.preferred) == ("b1", "a1")
        model.faults = {"a1": fault}
        assert (model.run(2), model.preferred) == ("b1", None)


def test_the_leader_waits_for_the_end_of_its_trouble_and_of_a_rollout():
    model = Model("b1", "a1")
    model.is_healthy = False
    assert model.run(30) == "b1"
    model.is_healthy = True
    for name in ("c2", "a2", "b2"):
        model.start(name)
        assert model.run(8) == "b1"
    assert model.run(3) == "a2"


def test_a_leader_that_was_unreachable_is_not_brought_back_soon():
    model = Model("a1", "b1")
    model.transfer("b1", Cause.UNREACHABLE)
    assert (model.run(299), model.preferred) == ("b1", None)


def test_a_choice_outlasts_late_records_and_a_restart_but_not_another_leader():
    model = Model("b1", "a1", "c1")
    model.transfer("b1", Cause.CHOSEN)
    model.append(Placement("a", ""))
    assert model.run(30) == "b1"
    model.start("b1")
    model.elect("b1")
    assert model.run(30) == "b1"
    model.elect("a1")
    model.run(11)
    model.elect("b1")
    assert model.run(11) == "a1"


@pytest.mark.parametrize(
    ("fault", "is_upgraded", "leader"),
    [(None, False, "b1"), ("silent", False, "b1"), ("ineligible", False, "a1"), (None, True, "a1")],
)
def test_the_successor_of_an_earlier_release_is_chosen_unless_that_leader_has_stopped(fault, is_upgraded, leader):
    model = Model("c1", "b1", "a1")
    model.faults, model.old = {"c1": fault}, set() if is_upgraded else {"c1"}
    model.transfer("b1", Cause.UNKNOWN)
    model.run(2)
    model.faults = {"c1": "silent" if fault else "ineligible"}
    assert model.run(30) == leader

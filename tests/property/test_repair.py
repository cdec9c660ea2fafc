"""The invariants of `core/repair/turns.py`, on a model of a store.

A map is one number, and a digest is the leader's number. Replicas read the log late, their appends fail, they die
during their turn, and other programs forge reports.
"""

from random import Random

import pytest

from sharedlogkv_replica.core.control_records import DifferenceEnd, DifferenceReport, RepairStage, Term
from sharedlogkv_replica.core.digests import Digest, Sums
from sharedlogkv_replica.core.repair.difference_reports import DifferenceReports
from sharedlogkv_replica.core.repair.digest_check import DigestCheck, DigestState
from sharedlogkv_replica.core.repair.turns import MAX_ATTEMPTS, DropMap, HandOver, Repair, Situation

STEP_SECONDS = 1.0
TRUE_MAP = 0


class Node:
    """One replica. A replay gives it the map `replayed`, which is wrong if the replica has a bug."""

    def __init__(self, name: str, *, replayed: int = TRUE_MAP, has_doubt: bool = False) -> None:
        self.name, self.replayed, self.has_doubt = name, replayed, has_doubt
        self.map = replayed
        self.reports, self.check = DifferenceReports(), DigestCheck()
        self.repair = Repair(name, self.reports)
        self.is_alive = True
        self.replays_until: float | None = None
        self.replayed_at: float | None = None
        self.position = self.drops = self.hand_overs = 0
        self.term, self.leader, self.leader_wrote_at = Term(0), None, None

    @property
    def serves(self) -> bool:
        return self.is_alive and self.replays_until is None

    def read(self, log: list, end: int, now: float) -> None:
        for offset in range(self.position, end):
            match log[offset]:
                case Node() as claimer:
                    self.term, self.leader, self.leader_wrote_at = Term(offset), claimer, None
                    self.check.forget_comparisons()
                case Digest() as digest:
                    self.leader_wrote_at = None if self.leader is self else offset
                    self.check.compare(offset, digest, Sums(self.map, 0, 0), log_id="log", is_complete=self.serves)
                case report:
                    self.reports.apply(offset, report, now)
        self.position = max(self.position, end)

    def observe(self, now: float, leader: "Node") -> Situation:
        difference = self.check.difference
        return Situation(
            now=now,
            map_number=self.drops if self.serves else None,
            replayed_at=None if self.check.has_matched_complete_map else self.replayed_at,
            found_by=difference and difference.found_by,
            is_matching=self.check.state is DigestState.MATCHES,
            has_doubt=self.has_doubt,
            term=self.term,
            is_leader=self is leader is self.leader,
            leader_wrote_at=self.leader_wrote_at,
        )


class Model:
    """Replicas and their log. Each step checks the invariants."""

    def __init__(self, seed: int, nodes: list[Node]) -> None:
        self.random, self.nodes, self.leader = Random(seed), nodes, nodes[0]
        self.log: list = [self.leader]
        self.now = 0.0
        self.run(5)

    def run(self, seconds: int) -> None:
        for _ in range(seconds):
            self.now += STEP_SECONDS
            if self.leader.serves:
                self.log.append(Digest("log", len(self.log), Sums(self.leader.map, 0, 0)))
            for node in self.random.sample(self.nodes, len(self.nodes)):
                if node.is_alive:
                    self._step(node)

    def _step(self, node: Node) -> None:
        if node.replays_until is not None and self.now >= node.replays_until:
            node.read(self.log, len(self.log), self.now)
            node.replays_until, node.replayed_at = None, self.now
        if node.serves and self.random.random() < 0.8:
            node.read(self.log, len(self.log) - self.random.choice((0, 0, 1, 3)), self.now)
        match action := node.repair.plan(node.observe(self.now, self.leader)):
            case DifferenceReport() | DifferenceEnd():
                self._append(node, action)
            case DropMap():
                self._drop(node)
            case HandOver(successor):
                self._hand_over(node, successor)

    def _append(self, node: Node, record: DifferenceReport | DifferenceEnd) -> None:
        node.repair.note_sending(record, self.now)
        outcome = self.random.choices(("acknowledged", "unknown", "lost"), (8, 1, 1))[0]
        if outcome != "lost":
            self.log.append(record)
        if outcome == "acknowledged":
            node.repair.note_sent(record, len(self.log) - 1)

    def _drop(self, node: Node) -> None:
        assert not node.has_doubt
        assert node is not self.leader
        assert any(other.serves for other in self.nodes if other is not node), "another replica stays in service"
        assert all(other.serves for other in self.nodes if other.is_alive), "one replica replays at a time"
        node.repair.note_drop(self.now)
        node.map, node.drops, node.replays_until = node.replayed, node.drops + 1, self.now + self.random.choice((2, 90))
        node.check.clear()
        node.reports.clear()

    def _hand_over(self, node: Node, successor: str) -> None:
        assert not node.has_doubt
        standbys = [each for each in self.nodes if each is not node and each.serves and successor in ("", each.name)]
        if standbys:
            node.repair.note_hand_over(self.now)
            node.hand_overs += 1
            self.leader = self.random.choice(standbys)
            self.leader.read(self.log, len(self.log), self.now)
            self.log.append(self.leader)


def build_nodes(count: int) -> list[Node]:
    return [Node(f"replica{number}") for number in range(count)]


SEEDS = range(3)


@pytest.mark.parametrize("count", [2, 4])
def test_every_wrong_map_is_replaced_and_no_report_remains(count: int) -> None:
    for seed in SEEDS:
        model = Model(seed, build_nodes(count))
        for node in model.random.sample(model.nodes, model.random.randint(1, count)):
            node.map = 1 + model.nodes.index(node)
            if model.random.random() < 0.4:
                node.check.note_damage("keys")
        model.run(200 * count)
        assert [(node.map, node.repair.is_at_rest) for node in model.nodes] == [(TRUE_MAP, True)] * count, seed


def test_if_all_followers_differ_from_the_leader_only_one_of_them_replays() -> None:
    for seed in SEEDS:
        model = Model(seed, build_nodes(4))
        leader, *followers = model.nodes
        leader.map = 1
        model.run(300)
        assert (leader.map, leader.hand_overs, leader.drops) == (TRUE_MAP, 1, 1), seed
        assert sum(follower.drops for follower in followers) == 1, seed


def test_a_difference_that_no_replay_removes_comes_to_rest() -> None:
    for seed in SEEDS:
        model = Model(seed, [Node(f"replica{number}", replayed=number) for number in range(3)])
        model.run(500)
        assert max(node.drops for node in model.nodes) == 1, seed
        assert sum(node.hand_overs for node in model.nodes) == 1, seed
        assert sum(node.check.difference is not None for node in model.nodes) == 2, seed


def test_the_turn_of_a_dead_replica_expires() -> None:
    for seed in SEEDS:
        model = Model(seed, build_nodes(3))
        model.nodes[1].map, model.nodes[2].map = 1, 2
        while all(node.serves for node in model.nodes):
            model.run(1)
        dead, waiting = sorted(model.nodes[1:], key=lambda node: node.serves)
        dead.is_alive = False
        model.run(700)
        assert (waiting.map, waiting.repair.is_at_rest) == (TRUE_MAP, True), seed


def test_a_lone_replica_and_the_only_copy_keep_their_maps() -> None:
    for nodes in ([Node("alone")], [Node("a", has_doubt=True), Node("b", has_doubt=True)]):
        model = Model(0, nodes)
        for node in nodes:
            node.check.note_damage("keys")
        model.run(200)
        assert [(node.drops, node.hand_overs) for node in nodes] == [(0, 0)] * len(nodes)


def test_no_replica_drops_its_map_after_the_leader_has_died() -> None:
    model = Model(0, build_nodes(2))
    model.leader.is_alive = False
    model.nodes[1].check.note_damage("keys")
    model.run(200)
    assert model.nodes[1].drops == 0


def test_forged_reports_and_recurring_damage_cause_a_limited_number_of_attempts() -> None:
    model = Model(0, build_nodes(3))
    for _ in range(100):
        term = model.leader.term
        model.log.append(DifferenceReport(model.random.choice(model.nodes).name, RepairStage.CONFIRMED, term))
        if model.nodes[2].serves:
            model.nodes[2].check.note_damage("keys")
        model.run(20)
    assert max(node.hand_overs for node in model.nodes) == MAX_ATTEMPTS
    assert [node.drops for node in model.nodes] == [0, 0, MAX_ATTEMPTS]

"""The invariants of `core/repair/turns.py`, on a model of a store.

A map is one number. Replicas read the log late, their appends fail, and they die during their turn.
"""

from random import Random

import pytest

from sharedlogkv_replica.core.control_records import DifferenceEnd, DifferenceReport, RepairStage
from sharedlogkv_replica.core.repair.difference_reports import DifferenceReports
from sharedlogkv_replica.core.repair.turns import MAX_REPLAYS, DropMap, Situation, Turns

STEP_SECONDS = 1.0
TRUE_MAP = 0


class Node:
    """One replica. A replay gives it the map `replayed`, which is wrong if the replica has a bug."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.map = self.replayed = TRUE_MAP
        self.reports = DifferenceReports()
        self.turns = Turns(name, self.reports)
        self.is_alive = True
        self.replays_until: float | None = None
        self.position = self.drops = 0
        self.leader_wrote_at = None

    @property
    def serves(self) -> bool:
        return self.is_alive and self.replays_until is None

    def read(self, log: list, end: int, now: float) -> None:
        for offset in range(self.position, end):
            if isinstance(log[offset], Node):  # a heartbeat
                self.leader_wrote_at = None if log[offset] is self else offset
            else:
                self.reports.apply(offset, log[offset], now)
        self.position = max(self.position, end)

    def observe(self, now: float, leader: "Node") -> Situation:
        is_wrong = self.serves and self.map != TRUE_MAP
        return Situation(
            now=now,
            map_number=self.drops if self.serves else None,
            report=DifferenceReport(self.name, RepairStage.DIFFERS) if is_wrong else None,
            wants_replay=is_wrong,
            is_matching=not is_wrong,
            is_leader=self is leader,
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
                self.log.append(self.leader)
            for node in self.random.sample(self.nodes, len(self.nodes)):
                if node.is_alive:
                    self._step(node)

    def _step(self, node: Node) -> None:
        if node.replays_until is not None and self.now >= node.replays_until:
            node.read(self.log, len(self.log), self.now)
            node.replays_until = None
        if node.serves and self.random.random() < 0.8:
            node.read(self.log, len(self.log) - self.random.choice((0, 0, 1, 3)), self.now)
        match action := node.turns.plan(node.observe(self.now, self.leader)):
            case DifferenceReport() | DifferenceEnd():
                self._append(node, action)
            case DropMap():
                self._drop(node)

    def _append(self, node: Node, record: DifferenceReport | DifferenceEnd) -> None:
        node.turns.note_sending(record, self.now)
        outcome = self.random.choices(("acknowledged", "unknown", "lost"), (8, 1, 1))[0]
        if outcome != "lost":
            self.log.append(record)
        if outcome == "acknowledged":
            node.turns.note_sent(record, len(self.log) - 1)

    def _drop(self, node: Node) -> None:
        assert node is not self.leader
        assert any(other.serves for other in self.nodes if other is not node), "another replica stays in service"
        assert all(other.serves for other in self.nodes if other.is_alive), "one replica replays at a time"
        node.turns.note_drop(self.now)
        node.map, node.drops, node.replays_until = node.replayed, node.drops + 1, self.now + self.random.choice((2, 90))
        node.reports.clear()


def build_nodes(count: int) -> list[Node]:
    return [Node(f"replica{number}") for number in range(count)]


SEEDS = range(3)


@pytest.mark.parametrize("count", [2, 4])
def test_every_wrong_map_is_replaced_and_no_report_remains(count: int) -> None:
    for seed in SEEDS:
        model = Model(seed, build_nodes(count))
        for node in model.random.sample(model.nodes[1:], model.random.randint(1, count - 1)):
            node.map = 1 + model.nodes.index(node)
        model.run(200 * count)
        assert [(node.map, node.turns.is_at_rest) for node in model.nodes] == [(TRUE_MAP, True)] * count, seed


def test_the_turn_of_a_dead_replica_expires() -> None:
    for seed in SEEDS:
        model = Model(seed, build_nodes(3))
        model.nodes[1].map, model.nodes[2].map = 1, 2
        while all(node.serves for node in model.nodes):
            model.run(1)
        dead, waiting = sorted(model.nodes[1:], key=lambda node: node.serves)
        dead.is_alive = False
        model.run(700)
        assert (waiting.map, waiting.turns.is_at_rest) == (TRUE_MAP, True), seed


def test_a_leader_keeps_its_map() -> None:
    model = Model(0, build_nodes(1))
    model.leader.map = 1
    model.run(200)
    assert model.leader.drops == 0


def test_no_replica_drops_its_map_after_the_leader_has_died() -> None:
    model = Model(0, build_nodes(2))
    model.leader.is_alive = False
    model.nodes[1].map = 1
    model.run(200)
    assert model.nodes[1].drops == 0


def test_a_difference_that_no_replay_removes_causes_a_limited_number_of_replays() -> None:
    model = Model(0, build_nodes(3))
    model.nodes[2].map = model.nodes[2].replayed = 1
    model.run(2000)
    assert [node.drops for node in model.nodes] == [0, 0, MAX_REPLAYS]

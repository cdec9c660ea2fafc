"""A move or a rescue loses no write and misses no read, wherever it is interrupted, and it ends (ADR 60).

`ModelCluster` asserts the invariants throughout. The tests here choose the faults, and judge the end.
"""

import functools
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

import pytest

from tests.support import virtual_time
from tests.support.operator.fakes import Manifest
from tests.support.operator.model_cluster import (
    ENCRYPTION,
    NEW_SERVERS,
    OLD_SERVERS,
    STEPS,
    TOPIC,
    Fault,
    ModelCluster,
)
from tests.support.virtual_time import in_virtual_time

FIRST_ID = "id-1"
ON_LOSS = {"topic": {"onLoss": "Rescue"}}
TO_NEW_KAFKA = {"kafka": {"bootstrapServers": NEW_SERVERS}, "topic": {"moveFrom": FIRST_ID}}
ENDS_OLD_POD = {Fault.OLD_POD_RESTARTS, Fault.OLD_POD_IS_DELETED}
EACH_FAULT = pytest.mark.parametrize("fault", Fault, ids=lambda fault: fault.name.lower())


def lose_topic(cluster: ModelCluster) -> None:
    cluster.kafkas[OLD_SERVERS].lose_topic(TOPIC)


def replace_topic(cluster: ModelCluster) -> None:
    kafka = cluster.kafkas[OLD_SERVERS]
    config = kafka.topics[TOPIC].config
    kafka.lose_topic(TOPIC)
    kafka.add_topic(TOPIC, replication_factor=3, config=config)


@dataclass(frozen=True)
class Case:
    """A reason to leave a topic: an accident or none, a delay, and a commit. `spec` is the store's first spec."""

    commit: Manifest
    accident: Callable[[ModelCluster], None] | None = None
    spec: Manifest = field(default_factory=dict)
    delay_seconds: int = 0


CASES = {
    "name": Case({"topic": {"name": "demo.second", "moveFrom": FIRST_ID}}),
    "kafka": Case(TO_NEW_KAFKA),
    "encryption": Case({"encryption": ENCRYPTION, "topic": {"moveFrom": FIRST_ID}}),
    "lost-topic": Case({"topic": {"moveFrom": FIRST_ID}}, lose_topic),
    "empty-topic": Case({"topic": {"moveFrom": FIRST_ID}}, replace_topic),
    "on-loss": Case({}, lose_topic, ON_LOSS),
    "lost-kafka": Case(TO_NEW_KAFKA, lambda cluster: cluster.end_kafka(OLD_SERVERS), delay_seconds=60),
}


def has_ended(cluster: ModelCluster, case: Case) -> bool:
    """Return True if the store is where the faults that have struck allow it to stay."""
    struck, has_moved = set(cluster.struck), cluster.topic_id not in (None, FIRST_ID)
    is_reverted = Fault.COMMIT_IS_REVERTED in struck and bool(case.commit)
    if cluster.is_settled:
        return has_moved or is_reverted
    # Without its pods, a new resource has only its manifest. It waits for a person if that does not lead to the data.
    lacks_old_data = all(each.state is None for each in cluster.replicas.values() if each.topic_id == FIRST_ID)
    has_lost_pods = cluster.were_pods_deleted or (case.accident is not None and lacks_old_data and not has_moved)
    if Fault.RESOURCE_IS_DELETED in struck and has_lost_pods:
        is_advised = cluster.has_condition("Stalled") or f"the id {FIRST_ID} still has the data" in str(cluster.status)
        return is_advised or (case.accident is not None and not cluster.has_condition("Ready"))
    if case.accident is None:
        return False
    if not cluster.has_copy:
        return not cluster.has_condition("Ready")
    if is_reverted and case.delay_seconds and cluster.step == "Switching":  # The lost Kafka may have the record.
        return "may have recorded the switch" in cluster.problem
    if is_reverted:
        return not has_moved and cluster.step in (None, "Cancelled") and cluster.has_one_deployment
    # Without all its pods, a rescue waits for a person.
    is_reported = cluster.has_condition("RescueWithheld") or bool(cluster.problem)
    return case.spec == ON_LOSS and bool(struck & ENDS_OLD_POD) and is_reported


def asks_for_consent(cluster: ModelCluster, case: Case) -> bool:
    """Return True if a requested rescue has lost an old pod, and waits until a person accepts the risk."""
    is_risky = case.accident is not None and bool(case.commit) and not ENDS_OLD_POD.isdisjoint(cluster.struck)
    return is_risky and "the last leader is not among the pods" in cluster.problem


def play(name: str, faults: Mapping[int, Fault], seed: int = 0) -> ModelCluster:
    """Run a case to its end, with these faults by the number of their moment."""
    case, cluster = CASES[name], ModelCluster(seed)

    async def scenario() -> None:
        async with cluster.run(**case.spec):
            cluster.transcript.append(f"play({name!r}, {describe(faults)}, {seed})")
            cluster.arm({})
            if case.accident is not None:
                case.accident(cluster)
            await cluster.wait(case.delay_seconds)
            cluster.arm(faults)
            cluster.commit(**case.commit)
            await cluster.wait_until(lambda: has_ended(cluster, case) or asks_for_consent(cluster, case), "an end")
            cluster.disarm()
            if asks_for_consent(cluster, case):
                cluster.commit(topic={**case.commit["topic"], "allowDataLoss": True})
            await cluster.wait(10)
            await cluster.wait_until(lambda: has_ended(cluster, case), "the end of the move")

    virtual_time.run(scenario())
    return cluster


def describe(faults: Mapping[int, Fault]) -> str:
    return "{" + ", ".join(f"{number}: {fault}" for number, fault in faults.items()) + "}"


@functools.cache
def list_moments(name: str) -> list[str]:
    """Return the moments of a case without faults."""
    return play(name, {}).moments


def list_step_moments(name: str) -> list[int]:
    """Return the numbers of the moments just before and after the calls that change something or carry data."""
    return [number for number, moment in enumerate(list_moments(name)) if moment.split()[1] in STEPS]


def play_random_faults(name: str, seed: int) -> None:
    """Run a case with two to five faults. The first strikes at a step, and the others at any later call."""
    chance = random.Random(f"{name} {seed}")
    first = chance.choice(list_step_moments(name))
    numbers = [first, *(first + 1 + int(chance.expovariate(1 / 100)) for _ in range(chance.randint(1, 4)))]
    play(name, {number: chance.choice(list(Fault)) for number in sorted(numbers)}, seed)


@pytest.mark.parametrize("name", CASES)
def test_a_move_without_faults_creates_one_topic_and_serves_from_it(name: str) -> None:
    cluster = play(name, {})
    assert cluster.step == "Done"
    assert cluster.served_topics == [FIRST_ID, cluster.topic_id]
    assert sum(len(kafka.topics) for kafka in cluster.kafkas.values()) == (
        1 if "topic" in name or "loss" in name else 2
    )


@EACH_FAULT
@pytest.mark.parametrize(
    ("name", "moment"), [("kafka", "before leave"), ("name", "after leave"), ("lost-topic", "before leave")]
)
def test_a_move_survives_one_fault_at_the_switch(name: str, moment: str, fault: Fault) -> None:
    play(name, {list_moments(name).index(moment): fault})


@pytest.mark.parametrize("name", ["name", "lost-topic"])
def test_a_resource_that_is_deleted_at_the_commit_does_not_start_empty(name: str) -> None:
    cluster = play(name, {0: Fault.RESOURCE_IS_DELETED})
    assert cluster.were_pods_deleted
    assert cluster.served_topics == [FIRST_ID]


@pytest.mark.parametrize("name", CASES)
def test_a_move_survives_several_faults(name: str) -> None:
    for seed in range(4):
        play_random_faults(name, seed)


@pytest.mark.slow
@EACH_FAULT
@pytest.mark.parametrize("name", ["kafka", "on-loss"])
def test_a_move_survives_one_fault_at_each_step(name: str, fault: Fault) -> None:
    for number in list_step_moments(name):
        play(name, {number: fault}, seed=number)


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_a_move_survives_many_combinations_of_faults(name: str) -> None:
    for seed in range(4, 100):
        play_random_faults(name, seed)


@in_virtual_time
async def test_a_mistyped_address_creates_no_topic() -> None:
    cluster = ModelCluster()
    async with cluster.run(**ON_LOSS):
        cluster.arm({})
        cluster.commit(kafka={"bootstrapServers": NEW_SERVERS})
        await cluster.wait(300)
        assert (cluster.topic_id, cluster.takes_writes) == (FIRST_ID, True)
        cluster.commit(kafka={"bootstrapServers": OLD_SERVERS})
        await cluster.wait_until(lambda: cluster.is_settled, "the corrected address")
        assert "before create_topic" not in cluster.moments


@in_virtual_time
async def test_a_topic_that_is_deleted_again_and_again_ends_in_a_condition() -> None:
    cluster = ModelCluster()
    async with cluster.run(**ON_LOSS):
        cluster.arm({})
        for _ in range(10):
            lose_topic(cluster)
            await cluster.wait(60)
            await cluster.wait_until(lambda: cluster.is_settled or cluster.has_condition("RescueWithheld"), "an end")
            if not cluster.is_settled:
                break
        assert len(cluster.served_topics) > 1
        await cluster.wait(300)
        assert cluster.has_condition("RescueWithheld")
        assert cluster.has_one_deployment
        assert not cluster.kafkas[OLD_SERVERS].topics

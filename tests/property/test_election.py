"""Under any faults of replicas, network and clocks, leaders' commits never interleave, and no read misses a write.

A simulated cluster of old and new replicas goes through random faults, with true and false hints about the leader.
After the faults end, it must elect one leader and keep it.
"""

import enum
from collections.abc import Sequence
from dataclasses import dataclass, replace
from random import Random
from typing import assert_never

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.leadership.election_events import ElectionConfig, Hint
from tests.support.replica.election_cluster import Cluster
from tests.support.replica.election_network import CalmNetwork, RandomNetwork, RequestFate, ScriptedNetwork
from tests.support.replica.election_replica import OldConfig, SimulatedReplica

CALM_SECONDS = 25.0
"""Within which there is a leader once all is well: the deadline of a request of before, a pause after it, a silence, a
question and a lease to wait out, each by the slowest clock; together 22 s."""

SILENT_SECONDS = 1.2
"""Time after which the peers of a sleeping leader get a hint."""


class Kind(enum.Enum):
    """Kinds of faults of a replica or of the coordinator."""

    SLEEP = "sleeps"
    KILL = "is killed"
    STOP = "is asked to stop"
    HAND_OVER = "is asked to hand over"
    PREPARE = "prepares for a handover that may never come"
    SUCCEED = "prepares, and is handed the leadership"
    UNFIT = "is not fit"
    READ_LATE = "reads late"
    HEAR_LATE = "hears late of what it wrote"
    STALL = "hears late of what it wrote, and tells its peers"
    CUT_OFF = "is cut off from its peers"
    EXPIRY = "sees its producer id expire"
    FALSE_REFUSAL = "is refused by a leader that may be alive"
    FALSE_SILENCE = "gets no answer from a leader that may be alive"


@dataclass(frozen=True)
class Fault:
    """A fault with its target, its delay after the previous fault, and its duration. Times are in seconds."""

    kind: Kind
    replica: int
    pause: float
    duration: float


def fault_lists(kinds: Sequence[Kind]) -> st.SearchStrategy[list[Fault]]:
    """Return a strategy for faults of these kinds."""
    fault = st.builds(
        Fault,
        kind=st.sampled_from(kinds),
        replica=st.integers(0, 4),
        pause=st.sampled_from([0.0, 0.01, 0.05, 0.5, 1.0, 3.0, 3.3, 4.0]),
        duration=st.sampled_from([0.02, 0.2, 1.0, 3.0, 3.5, 7.0, 20.0]),
    )
    return st.lists(fault, max_size=14)


FAULT_LISTS = fault_lists(list(Kind))


@dataclass(frozen=True)
class Conditions:
    """The conditions of a run: loss rate, longest delay of a message, differences between clocks, and releases.

    Attributes:
        old: names of the replicas that run an earlier release.
        fences_at_once: see `FencedPartition`.
    """

    size: int
    loss: float
    delay_seconds: float
    drift: float
    compacts: bool = False
    old: frozenset[str] = frozenset()
    fences_at_once: bool = False


CONDITIONS = st.builds(
    Conditions,
    size=st.integers(1, 5),
    loss=st.sampled_from([0.0, 0.05, 0.3]),
    delay_seconds=st.sampled_from([0.01, 0.3, 2.0]),
    drift=st.sampled_from([0.05, 0.5]),
    compacts=st.booleans(),
    old=st.frozensets(st.sampled_from("abcde"), max_size=3),
    fences_at_once=st.booleans(),
)


def build_cluster(random: Random, conditions: Conditions) -> Cluster:
    """Return a cluster with the largest permitted clock drift."""
    network = RandomNetwork(random, loss=conditions.loss, delay_seconds=conditions.delay_seconds)
    cluster = Cluster(random, network, compacts=conditions.compacts)
    cluster.partition.fences_at_once = conditions.fences_at_once
    deviation = conditions.drift / (2 + conditions.drift)  # the slowest and the fastest differ by the drift
    for name in "abcde"[: conditions.size]:
        build_config = OldConfig if name in conditions.old else ElectionConfig
        config = build_config(name, name, jitter=random.random(), drift=conditions.drift)
        cluster.add(config, rate=1 + random.choice([-1, 0, 1]) * deviation, offset=random.uniform(0, 1e6))
    return cluster


def write_on(cluster: Cluster, *, writes_per_second: float = 2) -> None:
    """Write continuously to every replica that accepts writes."""
    for replica in list(cluster.replicas.values()):
        replica.write()
    cluster.after(
        cluster.random.expovariate(writes_per_second), lambda: write_on(cluster, writes_per_second=writes_per_second)
    )


def hint_about(cluster: Cluster, leader: SimulatedReplica, hint: Hint) -> None:
    """Give a hint to the replicas that follow `leader`."""
    for replica in list(cluster.replicas.values()):
        if replica is not leader and replica.election.view.name == leader.name:
            replica.hint(hint)


def inflict(cluster: Cluster, fault: Fault) -> None:
    """Start `fault`, and schedule its end."""
    names = list(cluster.replicas)
    replica = cluster.replicas[names[fault.replica % len(names)]]
    cluster.note(replica.name, f"{fault.kind.value}, for {fault.duration:g} s")
    match fault.kind:
        case Kind.SLEEP:
            replica.sleep()
            cluster.after(fault.duration, replica.wake)
            if fault.duration > SILENT_SECONDS:
                cluster.after(SILENT_SECONDS, lambda: hint_about(cluster, replica, Hint.SILENT))
                cluster.after(fault.duration, lambda: hint_about(cluster, replica, Hint.ALIVE))
        case Kind.KILL:
            replica.kill()
            hint_about(cluster, replica, Hint.REFUSED)
            cluster.after(fault.duration, lambda: restart(cluster, replica))
        case Kind.STOP:
            replica.stop()
            cluster.after(fault.duration, lambda: restart(cluster, replica))
        case Kind.HAND_OVER:
            replica.transfer(cluster.random.choice(["", *names]))
        case Kind.PREPARE:
            replica.prepare()
        case Kind.SUCCEED:
            replica.prepare()
            if leader := cluster.leader():
                cluster.after(min(fault.duration, 1.0), lambda: leader.transfer(replica.name))
        case Kind.UNFIT:
            replica.set_eligible(False)
            cluster.after(fault.duration, lambda: replica.set_eligible(True))
        case Kind.READ_LATE:
            replica.reading_seconds = fault.duration
            cluster.after(3 * fault.duration, lambda: setattr(replica, "reading_seconds", 0.0))
        case Kind.HEAR_LATE:
            replica.hearing_seconds = fault.duration
            cluster.after(3 * fault.duration, lambda: setattr(replica, "hearing_seconds", 0.0))
        case Kind.STALL:
            inflict(cluster, replace(fault, kind=Kind.HEAR_LATE))
            for ping in range(1, 5):
                cluster.after(0.4 * ping, lambda: hint_about(cluster, replica, Hint.STALLED))
        case Kind.CUT_OFF:
            replica.reachable = False
            cluster.after(fault.duration, lambda: setattr(replica, "reachable", True))
        case Kind.EXPIRY:
            cluster.expire_producer()
        case Kind.FALSE_REFUSAL:
            replica.hint(Hint.REFUSED)
        case Kind.FALSE_SILENCE:
            replica.hint(Hint.SILENT)
        case _:
            assert_never(fault.kind)


def restart(cluster: Cluster, replica: SimulatedReplica) -> None:
    """Replace a replica by a new process with the same name, unless it was replaced already."""
    if cluster.replicas[replica.name] is replica:
        replica.kill()
        cluster.add(replica.config, rate=replica.rate, offset=replica.offset)


def mend(cluster: Cluster) -> None:
    """End all faults. Messages in flight may still arrive late."""
    cluster.network = CalmNetwork()
    for replica in list(cluster.replicas.values()):
        if replica.stopping or not replica.alive:
            restart(cluster, replica)
        replica.reading_seconds = replica.hearing_seconds = 0.0
        replica.reachable = True
        replica.set_eligible(True)
        replica.wake()


def go_through(faults: list[Fault], seed: int, conditions: Conditions) -> Cluster:
    """Run a cluster with writing clients through these faults and a period without faults, and return it."""
    cluster = build_cluster(Random(seed), conditions)
    write_on(cluster)
    for fault in faults:
        cluster.run(fault.pause)
        inflict(cluster, fault)
    cluster.run(5)
    mend(cluster)
    cluster.run(CALM_SECONDS)
    return cluster


@settings(max_examples=60)
@given(seed=st.integers(0, 2**32), conditions=CONDITIONS, faults=FAULT_LISTS)
def test_no_fault_makes_two_leaders_and_a_calm_cluster_has_one(
    seed: int, conditions: Conditions, faults: list[Fault]
) -> None:
    cluster = go_through(faults, seed, conditions)
    story = "\n".join(cluster.trace)
    leader = cluster.leader()
    assert leader is not None, story
    changes, acknowledged = len(cluster.leads), cluster.acknowledged
    cluster.run(20)
    assert cluster.leader() is leader, story
    assert len(cluster.leads) == changes, story
    assert cluster.acknowledged > acknowledged, story
    assert cluster.breaches() == [], story


@settings(max_examples=25)
@given(
    seed=st.integers(0, 2**32),
    conditions=CONDITIONS.map(lambda conditions: replace(conditions, size=3, delay_seconds=0.05)),
    faults=fault_lists([Kind.SUCCEED, Kind.PREPARE, Kind.HAND_OVER, Kind.EXPIRY, Kind.SLEEP, Kind.KILL]),
)
def test_no_series_of_prepared_handovers_makes_two_leaders_or_none(
    seed: int, conditions: Conditions, faults: list[Fault]
) -> None:
    cluster = go_through([Fault(Kind.SUCCEED, seed, pause=1.0, duration=0.2), *faults], seed, conditions)
    assert cluster.leader() is not None, "\n".join(cluster.trace)
    assert cluster.breaches() == [], "\n".join(cluster.trace)


def test_an_epoch_that_was_prepared_in_an_earlier_term_does_not_fence_the_next_producer_id() -> None:
    cluster = build_cluster(Random(1), Conditions(size=3, loss=0.0, delay_seconds=0.01, drift=0.05))
    cluster.run(2)
    first, second, third = sorted(cluster.replicas.values(), key=lambda replica: replica is not cluster.leader())
    third.prepare()
    cluster.run(0.1)
    cluster.expire_producer()
    for leader, successor in ((first, second), (second, third), (third, first)):
        leader.transfer(successor.name)
        cluster.run(0.3)
        assert cluster.leader() is successor, "\n".join(cluster.trace)


@settings(max_examples=100)
@given(
    seed=st.integers(0, 2**32),
    reads=st.booleans(),
    is_late=st.booleans(),
    late_seconds=st.sampled_from([1.0, 5.0, 30.0]),
    dies_after=st.sampled_from([0.0, 0.02, 0.5, 30.0]),
    succeeds_after=st.sampled_from([0.0, 1.0, 6.0]),
    hears_after=st.sampled_from([0.0, 0.5]),
)
def test_a_leader_of_whom_a_candidate_did_not_know_writes_nothing_behind_the_next_leader(
    *,
    seed: int,
    reads: bool,
    is_late: bool,
    late_seconds: float,
    dies_after: float,
    succeeds_after: float,
    hears_after: float,
) -> None:
    """The log assigned another producer id, so the candidate's claim alone did not fence the leader."""
    network = ScriptedNetwork()
    network.late_seconds = late_seconds
    cluster = Cluster(Random(seed), network, compacts=True)
    candidate = cluster.add(ElectionConfig("candidate", "candidate", jitter=0.9))
    leader = cluster.add(ElectionConfig("leader", "leader", jitter=0.0))
    candidate.reading_seconds = 0.6
    cluster.run(1, until=lambda: len(cluster.partition.claims()) == 1)
    cluster.expire_producer()
    network.fates.extend([RequestFate.LATE] if is_late else [])
    cluster.run(0.05)
    leader.reading_seconds = 0.0 if reads else 1000.0
    cluster.run(1, until=lambda: len(cluster.partition.claims()) == 2)
    cluster.run(dies_after)
    candidate.kill()
    cluster.run(succeeds_after)
    write_on(cluster)
    leader.hearing_seconds = hears_after
    successor = cluster.add(ElectionConfig("successor", "successor", jitter=0.0))
    cluster.run(20)
    leader.kill()
    cluster.run(40)
    assert cluster.breaches() == [], "\n".join(cluster.trace)
    assert successor.holds_long_lease(), "\n".join(cluster.trace)


@settings(max_examples=30)
@given(
    seed=st.integers(0, 2**32),
    faults=FAULT_LISTS.map(
        lambda faults: [fault for fault in faults if fault.kind in (Kind.SLEEP, Kind.KILL, Kind.UNFIT, Kind.READ_LATE)]
    ),
)
def test_a_healthy_leader_stays_whatever_happens_to_the_others(seed: int, faults: list[Fault]) -> None:
    cluster = build_cluster(Random(seed), Conditions(size=5, loss=0.0, delay_seconds=0.2, drift=0.05))
    write_on(cluster)
    cluster.run(CALM_SECONDS)
    leader = cluster.leader()
    assert leader is not None
    changes = len(cluster.leads)
    for fault in faults:
        cluster.run(fault.pause)
        if list(cluster.replicas.values())[fault.replica] is not leader:
            inflict(cluster, fault)
    cluster.run(70)
    assert len(cluster.leads) == changes, "\n".join(cluster.trace)


@settings(max_examples=20)
@given(seed=st.integers(0, 2**32), leases=st.permutations([3.0, 3.0, 10.0, 20.0]), old=st.sampled_from("abcde"))
def test_no_read_is_stale_if_a_false_refusal_deposes_a_stalled_leader(seed: int, leases: list[float], old: str) -> None:
    """A stalled leader does not learn of the next claim, so only the wait for the lease in its claim protects reads."""
    random = Random(seed)
    cluster = Cluster(random, CalmNetwork())
    for name, lease_seconds in zip("abcd", leases, strict=True):
        build_config = OldConfig if name == old else ElectionConfig
        cluster.add(build_config(name, name, jitter=random.random(), lease_seconds=lease_seconds))
    write_on(cluster, writes_per_second=10)
    for _ in range(3):
        cluster.run(1)
        cluster.run(60, until=lambda: cluster.leader() is not None)
        leader, changes = cluster.leader(), len(cluster.leads)
        assert leader is not None, "\n".join(cluster.trace)
        leader.sleep()
        hint_about(cluster, leader, Hint.REFUSED)
        cluster.run(60, until=lambda changes=changes: len(cluster.leads) > changes)
        assert len(cluster.leads) > changes, "\n".join(cluster.trace)
        cluster.run(1)
        leader.wake()
    assert cluster.breaches() == [], "\n".join(cluster.trace)


@settings(max_examples=30)
@given(seed=st.integers(0, 2**32), pauses=st.lists(st.floats(0, 3), max_size=5), hint=st.sampled_from(Hint))
def test_an_idle_leader_that_loses_its_peers_refutes_their_hints(seed: int, pauses: list[float], hint: Hint) -> None:
    cluster = build_cluster(Random(seed), Conditions(size=3, loss=0.0, delay_seconds=0.02, drift=0.05))
    cluster.run(CALM_SECONDS)
    leader, changes = cluster.leader(), len(cluster.leads)
    assert leader is not None
    leader.reachable = False
    for pause in pauses:
        cluster.run(pause)
        leader.lose_peer()
        cluster.run(0.05)
        hint_about(cluster, leader, hint)
    cluster.run(10)
    assert len(cluster.leads) == changes, "\n".join(cluster.trace)


@settings(max_examples=20)
@given(seed=st.integers(0, 2**32), append_seconds=st.sampled_from([0.3, 0.7, 4.0]))
def test_a_stalled_leader_hands_over_only_if_its_append_does_not_end(seed: int, append_seconds: float) -> None:
    cluster = build_cluster(Random(seed), Conditions(size=3, loss=0.0, delay_seconds=0.01, drift=0.05))
    cluster.run(5)
    leader, changes = cluster.leader(), len(cluster.leads)
    assert leader is not None
    leader.hearing_seconds = append_seconds
    leader.write()
    write_on(cluster, writes_per_second=10)
    for _ in range(5):
        cluster.run(0.4)
        hint_about(cluster, leader, Hint.STALLED)
    assert len(cluster.leads) == changes + (append_seconds > 1), "\n".join(cluster.trace)
    cluster.run(5)
    assert cluster.breaches() == [], "\n".join(cluster.trace)

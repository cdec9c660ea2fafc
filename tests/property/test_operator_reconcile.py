"""After any sequence of faults, the data is safe and the store converges to its spec."""

import asyncio
import contextlib

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_operator.core.errors import (
    KafkaBusy,
    KafkaRefused,
    KafkaUnavailable,
    KubeRefused,
    KubeUnavailable,
    OperatorError,
)
from sharedlogkv_operator.core.model.conditions import ConditionStatus
from tests.support import virtual_time
from tests.support.operator.world import World

KAFKA_CALLS = (
    "borrow",
    "describe_topic",
    "describe_topic_defaults",
    "count_brokers",
    "create_topic",
    "alter_topic",
    "delete_topic",
)
GENERATED_ENTRIES = ("ca.crt", "ca.key", "tls.key", "SLKV_TOKEN", "operator-token", "monitor-token", "peer-secret")
KAFKA_ERRORS = (KafkaUnavailable, KafkaRefused)
KUBE_ERRORS = (KubeUnavailable, KubeRefused, asyncio.CancelledError)


class Faults:
    """Fails the chosen calls, either before they act or afterwards, as if the response were lost."""

    def __init__(self, world: World, turns: dict[int, int]) -> None:
        self._world = world
        self._turns = turns
        self._moments = 0
        self._generated: dict[str, bytes] = {}

    def __call__(self, moment: str) -> None:
        self.check()
        self._moments += 1
        choice = self._turns.get(self._moments)
        if choice is None:
            return
        call = moment.split()[1]
        if call == "borrow":
            raise KafkaBusy("busy")
        errors = KAFKA_ERRORS if call in KAFKA_CALLS else KUBE_ERRORS
        raise errors[choice % len(errors)](f"fault at {moment}")

    def check(self) -> None:
        """Assert the invariants."""
        world = self._world
        # Each key and token is generated once, even if a response is lost.
        for name in ("store-operator", "store-admin", "store-replica"):
            for key, value in world.read_secret(name).items():
                if value and key in GENERATED_ENTRIES:
                    assert self._generated.setdefault(key, value) == value
        # A topic is created at most once, even if a response is lost.
        assert world.kafka.created <= 1
        if world.is_gone() or "topic" not in world.body.get("status", {}):
            # No replica runs on a topic that is not in the status.
            assert world.is_gone() or world.deployment is None
            return
        assert world.status["topic"]["id"] == "id-1"
        if world.deployment is not None:
            environment = world.deployment["spec"]["template"]["spec"]["containers"][0]["env"]
            assert {"name": "SLKV_REPLICA_TOPIC_ID", "value": "id-1"} in environment


async def pass_over(world: World) -> None:
    with contextlib.suppress(OperatorError, asyncio.CancelledError):
        await world.reconcile()


# Which calls fail, by their turn, and how.
TURNS = st.dictionaries(st.integers(1, 100), st.integers(0, 5), max_size=12)


@settings(deadline=None)
@given(turns=TURNS, policy=st.sampled_from(["Retain", "Delete"]), mode=st.sampled_from(["Leader", "Leaderless"]))
def test_a_resource_becomes_ready_after_any_faults(turns: dict[int, int], policy: str, mode: str) -> None:
    async def scenario() -> None:
        world = World()
        world.create(spec={"topic": {"reclaimPolicy": policy, "allowDataLoss": True}, "writeMode": mode})
        faults = Faults(world, turns)
        world.kube.interfere = world.kafka.interfere = faults
        for _ in range(5):
            await pass_over(world)
        world.kube.interfere = world.kafka.interfere = lambda _: None
        await world.reconcile()
        world.serve()
        await world.reconcile()
        faults.check()
        assert world.condition("Ready").status is ConditionStatus.TRUE
        assert len(world.kube.children) == 4
        assert len(world.kube.secrets) == 3
        version = world.body["metadata"]["resourceVersion"]
        await world.reconcile()
        assert world.body["metadata"]["resourceVersion"] == version

    virtual_time.run(scenario())


@settings(deadline=None)
@given(turns=TURNS)
def test_a_deletion_ends_after_any_faults_and_never_deletes_another_topic(turns: dict[int, int]) -> None:
    async def scenario() -> None:
        world = World()
        world.create(spec={"topic": {"reclaimPolicy": "Delete", "allowDataLoss": True}})
        await world.reconcile()
        world.report_owner()
        world.kube.delete("demo", "store")
        world.kube.interfere = world.kafka.interfere = Faults(world, turns)
        for _ in range(5):
            await pass_over(world)
        world.kube.interfere = world.kafka.interfere = lambda _: None
        await world.reconcile()
        assert world.is_gone()
        assert "demo.store" not in world.kafka.topics

    virtual_time.run(scenario())


@settings(deadline=None)
@given(turns=TURNS, drop=st.booleans())
def test_a_topic_that_is_lost_or_replaced_is_neither_recreated_nor_followed_whatever_else_fails(
    turns: dict[int, int], drop: bool
) -> None:
    async def scenario() -> None:
        world = World()
        world.create()
        await world.reconcile()
        await world.kafka.delete_topic("demo.store")
        if not drop:
            world.kafka.add_topic("demo.store")
        made = world.kafka.created

        world.kube.interfere = world.kafka.interfere = Faults(World(), turns)
        for _ in range(5):
            await pass_over(world)
        world.kube.interfere = world.kafka.interfere = lambda _: None
        await world.confirm_loss()
        assert world.kafka.created == made
        assert world.status["topic"]["id"] == "id-1"
        assert world.condition("Stalled").status is ConditionStatus.TRUE
        assert world.deployment is not None

    virtual_time.run(scenario())


@settings(deadline=None)
@given(turns=TURNS, is_replaced=st.booleans())
def test_an_accepted_loss_ends_with_one_other_topic_after_any_faults(turns: dict[int, int], is_replaced: bool) -> None:
    async def scenario() -> None:
        world = World()
        world.create(spec={"topic": {"allowDataLoss": True}})
        await world.reconcile()
        config = world.kafka.topics["demo.store"].config
        await world.kafka.delete_topic("demo.store")
        if is_replaced:
            world.kafka.add_topic("demo.store", replication_factor=3, config=config)
        world.annotate({"sharedlog.dev/accept-topic-loss": "id-1"})
        world.kube.interfere = world.kafka.interfere = Faults(World(), turns)
        for _ in range(5):
            await pass_over(world)
        world.kube.interfere = world.kafka.interfere = lambda _: None
        await world.reconcile()
        assert world.status["topic"]["id"] == "id-2"
        assert world.kafka.created == 2
        assert "id-2" in str(world.deployment)
        assert world.requests == {}
        assert world.condition("Stalled").status is ConditionStatus.FALSE

    virtual_time.run(scenario())


@settings(deadline=None)
@given(turns=TURNS, annotation=st.sampled_from(["paused", "plan"]), is_bound=st.booleans())
def test_a_paused_store_stays_unchanged_under_faults(turns: dict[int, int], annotation: str, is_bound: bool) -> None:
    async def scenario() -> None:
        world = World()
        world.create()
        if is_bound:
            await world.reconcile()
        world.annotate({f"sharedlog.dev/{annotation}": "true"})
        world.kube.change_spec("demo", "store", replicas=1, image="other:2")
        world.take_writes()
        world.kube.interfere = world.kafka.interfere = Faults(World(), turns)
        for _ in range(5):
            await pass_over(world)
        assert set(world.take_writes()) <= {"write_status", "post_event"}

    virtual_time.run(scenario())

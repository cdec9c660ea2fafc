"""A healthy store posts no Warning, and a fault with the reason of a normal change posts one."""

from datetime import datetime
from typing import Any

import pytest

from sharedlogkv.api.names import TRANSFER_ANNOTATION, Feature
from sharedlogkv_operator.core.model.conditions import ConditionStatus, format_time
from sharedlogkv_operator.reconcile.schedule import Result
from tests.support.operator.statuses import parse_replica_status
from tests.support.operator.world import World

pytestmark = pytest.mark.asyncio

DAY = 86400


class Store(World):
    """A store with pods that go through each state of a start. A pass follows each step."""

    def __init__(self, **spec: Any) -> None:
        super().__init__()
        self.create(spec={"writeMode": "Leader", "replicas": 2, **spec})
        self.leader: str | None = None
        self.reasons: dict[str, str] = {}  # by pod; a pod without a reason does not answer
        self.created = 0
        self.serving_since: dict[str, datetime] = {}  # by pod

    @property
    def pods(self) -> dict[str, dict[str, Any]]:
        return {pod["metadata"]["name"]: pod for pod in self.kube.pods}

    @property
    def warnings(self) -> list[tuple[str, int]]:
        return [(each["reason"], each["count"]) for each in self.kube.events.values() if each["type"] == "Warning"]

    async def run(self, seconds: int = 1) -> Result:
        """Let time pass, with two passes at its beginning and two at its end."""
        for pause in (0, 0, seconds, 0):
            self.wait(pause)
            self._publish()
            result = await self.reconcile()
        return result

    def _publish(self) -> None:
        """Show the state of the pods in the Deployment's status, and in their own `/status`."""
        if self.deployment is None:
            return
        pods, template = self.pods, self.deployment["spec"]["template"]["spec"]
        ready = sum(pod["status"]["conditions"][0]["status"] == "True" for pod in pods.values())
        self.deployment["status"] = {
            "observedGeneration": self.deployment["metadata"]["generation"],
            "replicas": len(pods),
            "updatedReplicas": sum(pod["spec"] == template for pod in pods.values()),
            **dict.fromkeys(("readyReplicas", "availableReplicas"), ready),
        }
        self.replicas.statuses.clear()
        for name, reason in self.reasons.items():
            role, term = "leader" if name == self.leader else "follower", self.leader and 7
            leader = {"role": role, "leaseHolds": role == "leader", "name": self.leader, "term": term, "refusal": None}
            readiness = {"ready": reason == "Serving", "reason": reason, "message": "m", "log": {"lagSeconds": 0}}
            abilities = {"apis": ["http", "etcd"], "features": [feature.value for feature in Feature]}
            document = {**readiness, **abilities, "leader": leader}
            if reason == "Serving":
                seconds = (self.now - self.serving_since.setdefault(name, self.now)).total_seconds()
                document["start"] = {"source": "log", "phase": "done", "seconds": 500}
                document["load"] = {"uptimeSeconds": 500 + seconds}
            self.replicas.statuses[pods[name]["status"]["podIP"]] = parse_replica_status(document)

    def create_pod(self) -> str:
        self.created += 1
        name = f"store-1-{self.created}"
        self.add_pod(name, ip=f"10.0.0.{self.created}", is_ready=False)
        self.pods[name]["metadata"]["creationTimestamp"] = format_time(self.now)
        return name

    def probe(self, name: str, *, is_ready: bool) -> None:
        condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": format_time(self.now)}
        self.pods[name]["status"]["conditions"] = [condition]

    async def start_pods(self, count: int, *, replay_seconds: int = 2) -> list[str]:
        await self.run()
        names = [self.create_pod() for _ in range(count)]
        await self.run(60)  # the nodes pull the image
        self.reasons |= dict.fromkeys(names, "Replaying")
        await self.run(replay_seconds)
        self.reasons |= dict.fromkeys(names, "Serving")
        await self.run()
        for name in names:
            self.probe(name, is_ready=True)
        await self.run()
        return names

    async def elect(self, name: str | None) -> Result:
        self.leader = name
        return await self.run()

    async def stop_pod(self, name: str) -> None:
        if name == self.leader:
            await self.elect(None)
        self.kube.pods.remove(self.pods[name])
        self.reasons.pop(name, None)
        await self.run()

    async def replace_pods(self) -> None:
        for old in list(self.pods):
            (new,) = await self.start_pods(1)
            await self.stop_pod(old)
            await self.elect(self.leader or new)

    async def suspend(self) -> None:
        self.kube.change_spec("demo", "store", suspend=True)
        await self.run()
        for name in list(self.pods):
            await self.stop_pod(name)
        await self.run(DAY)

    def assert_healthy(self, *, after: set[str]) -> None:
        """Assert that the store is Ready, has passed through these reasons, and has posted no Warning."""
        assert self.condition("Ready").status is ConditionStatus.TRUE
        assert after <= set(self.event_reasons)
        assert self.warnings == []


async def running(**spec: Any) -> Store:
    """Return a store that has served for a day, without its events."""
    store = Store(**spec)
    first, _ = await store.start_pods(2)
    await store.elect(first)
    await store.run(DAY)
    store.kube.events.clear()
    return store


@pytest.mark.parametrize("replay_seconds", [2, 400])
async def test_a_creation_posts_no_warning(replay_seconds: int) -> None:
    store = Store()
    first, _ = await store.start_pods(2, replay_seconds=replay_seconds)
    await store.elect(first)
    store.assert_healthy(after={"ReplicasNotReady", "NoLeader", "Elected", "Serving"})


@pytest.mark.parametrize("replay_seconds", [2, 400])
async def test_a_scale_up_posts_no_warning(replay_seconds: int) -> None:
    store = await running()
    store.kube.change_spec("demo", "store", replicas=3)
    await store.start_pods(1, replay_seconds=replay_seconds)
    store.assert_healthy(after={"ReplicasNotReady"})


async def test_a_scale_down_posts_no_warning_even_if_the_leader_goes() -> None:
    store = await running()
    store.kube.change_spec("demo", "store", replicas=1)
    await store.stop_pod("store-1-1")
    await store.elect("store-1-2")
    store.assert_healthy(after={"NoLeader"})


async def test_a_rollout_after_an_edit_posts_no_warning() -> None:
    store = await running()
    store.kube.change_spec("demo", "store", image="image:own")
    await store.replace_pods()
    store.assert_healthy(after={"RollingOut", "NoLeader"})


async def test_an_upgrade_posts_no_warning() -> None:
    store = await running()
    store.restart_operator(replica_image="image:2")
    await store.run(60)
    await store.replace_pods()
    assert {pod["spec"]["containers"][0]["image"] for pod in store.pods.values()} == {"image:2"}
    store.assert_healthy(after={"RollingOut", "NoLeader"})


async def test_a_suspension_and_its_end_post_no_warning() -> None:
    store = await running()
    await store.suspend()
    store.kube.change_spec("demo", "store", suspend=False)
    first, _ = await store.start_pods(2)
    await store.elect(first)
    store.assert_healthy(after={"ScalingDown", "Suspended", "ReplicasNotReady", "NoLeader"})


async def test_a_leader_transfer_posts_no_warning() -> None:
    store = await running()
    store.annotate({TRANSFER_ANNOTATION: "store-1-2"})
    await store.run()
    await store.elect(None)
    await store.elect("store-1-2")
    store.assert_healthy(after={"NoLeader", "LeaderTransferred"})


async def test_a_restart_of_the_operator_posts_no_event() -> None:
    store = await running()
    store.restart_operator()
    await store.run(DAY)
    assert store.event_reasons == []


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
async def test_a_deletion_posts_no_warning(policy: str) -> None:
    store = await running(topic={"reclaimPolicy": policy, "allowDataLoss": True})
    store.report_owner()
    await store.reconcile()
    store.kube.delete("demo", "store", now=format_time(store.now))
    await store.reconcile()
    store.kube.pods.clear()
    await store.reconcile()
    assert store.is_gone()
    assert ("TopicDeleted" in store.event_reasons, store.warnings) == (policy == "Delete", [])


async def test_the_time_of_an_earlier_problem_does_not_count() -> None:
    store = Store(topic={"replicationFactor": 3})
    store.kafka.brokers = 1
    await store.run(DAY)
    store.kafka.brokers = 3
    await store.start_pods(2)
    assert store.warnings == [("NotEnoughBrokers", 1)]


async def test_a_store_that_gets_no_leader_warns_once_also_across_a_restart_of_the_operator() -> None:
    store = Store()
    await store.start_pods(2)
    await store.run(28)
    assert store.warnings == []
    await store.run(1)
    assert store.warnings == [("NoLeader", 1)]
    assert store.last_event["message"].startswith("needs attention: no replica leads")
    store.restart_operator()
    await store.run(DAY)
    assert store.warnings == [("NoLeader", 1)]


async def test_each_lasting_loss_of_the_leader_warns_and_gets_its_passes() -> None:
    store = await running()
    for count in (1, 2):
        result = await store.elect(None)
        assert (store.condition("Ready").reason, result.after_seconds) == ("Serving", 5)
        await store.run(30)
        assert store.warnings == [("NoLeader", count)]
        await store.elect("store-1-2")
        assert not store.condition("LeaderElected").is_fault


@pytest.mark.parametrize("pods", [0, 1])
async def test_a_replica_that_never_serves_warns_once_although_another_one_starts(pods: int) -> None:
    store = await running()
    store.kube.change_spec("demo", "store", replicas=3)
    await store.run(0)
    for _ in range(pods):
        store.create_pod()
    await store.run(119)
    assert store.warnings == []
    await store.run(1)
    assert store.warnings == [("ReplicasNotReady", 1)]
    store.kube.change_spec("demo", "store", replicas=4)
    await store.start_pods(1)
    await store.run(200)
    assert store.warnings == [("ReplicasNotReady", 1)]


async def test_a_pod_that_stays_unready_although_its_replica_serves_warns() -> None:
    store = await running()
    store.probe("store-1-2", is_ready=False)  # as for a sidecar
    await store.run(119)
    assert store.warnings == []
    await store.run(1)
    assert store.warnings == [("ReplicasNotReady", 1)]


async def test_pods_that_never_start_warn_although_they_are_replaced_each_minute() -> None:
    store = await running()
    await store.stop_pod("store-1-2")
    for _ in range(2):
        name = store.create_pod()
        await store.run(60)
        store.kube.pods.remove(store.pods[name])
    assert store.warnings == [("ReplicasNotReady", 1)]


async def test_the_loss_of_all_replicas_warns_at_once() -> None:
    store = await running()
    for name in store.pods:
        store.probe(name, is_ready=False)
    await store.run()
    assert store.warnings == [("ReplicasNotReady", 1)]


async def test_a_pod_that_its_own_scheduler_ignores_is_named_in_the_warning() -> None:
    store = Store(podTemplate={"schedulerName": "typo"})
    await store.run()
    name = store.create_pod()
    store.pods[name]["status"] = {"conditions": [{"type": "Ready", "status": "False"}]}
    await store.run(120)
    assert store.warnings == [("ReplicasNotReady", 1)]
    assert "waits for the scheduler typo" in store.last_event["message"]


async def test_a_crash_warns_at_once_and_not_again_when_it_lasts() -> None:
    store = await running()
    store.probe("store-1-2", is_ready=False)
    store.pods["store-1-2"]["status"]["containerStatuses"][0]["restartCount"] = 1
    del store.reasons["store-1-2"]
    await store.run()
    assert store.warnings == [("ReplicasNotReady", 1)]
    await store.run(200)
    assert store.warnings == [("ReplicasNotReady", 1)]

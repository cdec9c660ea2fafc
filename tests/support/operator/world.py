"""A reconciler with fake clients, for tests of whole passes."""

import base64
import copy
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

from msgspec import structs

from sharedlogkv.api.status import OwnershipStatus, ReplicaStatus
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.access.access_file import Entries
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from sharedlogkv_operator.core.children.scaling import ScalingRegistry
from sharedlogkv_operator.core.children.write_mode import parse_template_mode
from sharedlogkv_operator.core.model import saved_spec
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus, parse_conditions
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from sharedlogkv_operator.reconcile.schedule import Result
from sharedlogkv_replica.replication.status import FEATURES
from tests.support.operator.fakes import FakeKafka, FakeKube, FakeReplicas, Interfere, never
from tests.support.operator.objects import build_resource_body
from tests.support.operator.statuses import build_replica_status, leads

Manifest = dict[str, Any]

START = datetime(2026, 1, 1, tzinfo=UTC)
WRITES = frozenset(
    {"apply_child", "write_secret", "delete_child", "write_status", "write_finalizers", "post_event"}
    | {"annotate_pod", "merge_patch", "remove_annotation", "scale_deployment"}
    | {"create_topic", "alter_topic", "delete_topic"}
)
LEADER, LEADER_IP = "store-0-leader", "10.0.9.1"


def build_leader_status(name: str) -> ReplicaStatus:
    """Return the status of a healthy replica of this release that has won the election."""
    return build_replica_status(leader=leads(name, 1), apis=("http", "etcd"), features=FEATURES)


class World:
    """A Kubernetes cluster, a Kafka cluster and replicas, all fake, and a reconciler between them."""

    def __init__(self, *, brokers: int = 3, interfere: Interfere = never) -> None:
        self.kube = FakeKube(interfere)
        self.kafka = FakeKafka(brokers=brokers, interfere=interfere)
        # One list for both, so that the order between them shows.
        self.kafka.calls = self.kube.calls
        self.replicas = FakeReplicas()
        self.scaling_registry = ScalingRegistry()
        self.now = START
        self.enqueued: list[str] = []  # the stores that a pass has woken
        self.config = Config("image:1")
        self.reconciler = self.build_reconciler()

    def build_reconciler(self) -> Reconciler:
        """Return a new reconciler, as after a restart of the operator."""
        return Reconciler(
            self.kube,
            self.kafka,
            replica_client=self.replicas,
            config=self.config,
            scaling_registry=self.scaling_registry,
            instance="operator-1",
            now=lambda: self.now,
            enqueue=self.enqueued.append,
        )

    def restart_operator(self, **settings: Any) -> None:
        """Replace the operator by a new process, and change these fields of its `Config`."""
        self.config = replace(self.config, **settings)
        self.reconciler = self.build_reconciler()

    def create(self, **arguments: Any) -> None:
        """Creates the resource `demo/store`; arguments as for `build_resource_body`."""
        self.kube.put(build_resource_body(**arguments))

    async def reconcile(self) -> Result:
        """Run one pass of the store."""
        return await self.reconciler.reconcile("demo", "store")

    async def confirm_loss(self) -> Result:
        """Run two passes, far enough apart that a missing topic counts as lost."""
        await self.reconcile()
        self.wait(10)
        return await self.reconcile()

    @property
    def body(self) -> Manifest:
        """The stored resource."""
        return self.kube.resources["demo", "store"]

    @property
    def status(self) -> Manifest:
        """The store's status."""
        found: Manifest = self.body["status"]
        return found

    def is_gone(self) -> bool:
        """Return True if the store no longer exists."""
        return ("demo", "store") not in self.kube.resources

    def condition(self, type_: str) -> Condition:
        """Return a condition of the store."""
        return parse_conditions(self.body)[type_]

    @property
    def deployment(self) -> Manifest | None:
        """The store's Deployment, or None."""
        return self.kube.children.get(("Deployment", "demo", "store"))

    @property
    def write_mode(self) -> str | None:
        """The write mode in which the Deployment makes its pods."""
        return None if self.deployment is None else parse_template_mode(self.deployment)

    def serve(self) -> None:
        """Mark all replicas of the Deployment as ready. Unless the test runs pods itself, they elect a leader."""
        deployment = self.deployment
        assert deployment is not None
        count = deployment["spec"]["replicas"]
        deployment["status"] = {
            "observedGeneration": deployment["metadata"]["generation"],
            **dict.fromkeys(("replicas", "updatedReplicas", "readyReplicas", "availableReplicas"), count),
        }
        self.stop_leader()
        if count and self.write_mode == "Leader" and not self.kube.pods:
            self.add_pod(LEADER, ip=LEADER_IP, is_ready=True)
            self.replicas.statuses[LEADER_IP] = build_leader_status(LEADER)

    def stop_leader(self) -> None:
        """Remove the leader that `serve` has started."""
        if any(pod["metadata"]["name"] == LEADER for pod in self.kube.pods):
            self.kube.pods = [pod for pod in self.kube.pods if pod["metadata"]["name"] != LEADER]
            self.replicas.statuses.pop(LEADER_IP, None)

    def add_pod(self, name: str, *, ip: str, is_ready: bool) -> None:
        """Add a running pod of the Deployment, in its present template. It replaces the leader of `serve`."""
        self.stop_leader()
        deployment = self.deployment
        assert deployment is not None
        metadata = {
            "namespace": "demo",
            "name": name,
            "labels": dict(deployment["spec"]["template"]["metadata"]["labels"]),
            "ownerReferences": [{"kind": "ReplicaSet", "name": name.rpartition("-")[0]}],
        }
        status = {
            "podIP": ip,
            "conditions": [{"type": "Ready", "status": str(is_ready)}],
            "containerStatuses": [{"state": {"running": {}}}],
        }
        spec = copy.deepcopy(deployment["spec"]["template"]["spec"])
        self.kube.pods.append({"metadata": metadata, "spec": spec, "status": status})

    def report_owner(self, owner: str | None = "cluster/demo/store") -> None:
        """Run one replica, which has read this owner in the log."""
        if "10.0.1.1" not in self.replicas.statuses:
            self.add_pod("store-1-owner", ip="10.0.1.1", is_ready=True)
        found = OwnershipStatus(owner, owner and self.status["topic"]["id"], owner and "s1")
        self.replicas.statuses["10.0.1.1"] = structs.replace(build_leader_status("store-1-owner"), ownership=found)

    def annotate(self, annotations: dict[str, str]) -> None:
        """Annotates the resource, as a user would."""
        self.body["metadata"].setdefault("annotations", {}).update(annotations)

    @property
    def requests(self) -> dict[str, str]:
        """The resource's annotations, without the operator's copy of the spec."""
        annotations = self.body["metadata"].get("annotations", {})
        return {name: value for name, value in annotations.items() if name != saved_spec.ANNOTATION}

    def read_secret(self, name: str) -> Entries:
        """Return the entries of a Secret, or none if it is missing."""
        return parse_entries(self.kube.secrets.get(("demo", name)))

    def change_secret(self, name: str, entries: Entries) -> None:
        """Set entries of a Secret, as a user would. A missing Secret is created."""
        secret = self.kube.secrets.get(("demo", name), {"metadata": {"namespace": "demo", "name": name}, "data": {}})
        data = {key: base64.b64encode(value).decode() for key, value in entries.items()}
        self.kube.put_secret({**secret, "data": secret["data"] | data})

    @property
    def operator_token(self) -> str:
        """The token with which the operator logs in to the replicas."""
        return self.read_secret("store-operator")["operator-token"].decode()

    @property
    def last_event(self) -> Manifest:
        """The event that was posted last."""
        return list(self.kube.events.values())[-1]

    @property
    def event_reasons(self) -> list[str]:
        """The reasons of the events posted so far."""
        return [event["reason"] for event in self.kube.events.values()]

    def take_writes(self) -> list[str]:
        """Return the attempted writes, and clear the recorded calls."""
        writes = [call for call in self.kube.calls if call in WRITES]
        self.kube.calls.clear()
        return writes

    def wait(self, seconds: float) -> None:
        """Advance the clock."""
        self.now += timedelta(seconds=seconds)


async def settled(**arguments: object) -> World:
    """Return a world with a ready store."""
    world = World()
    world.create(**arguments)
    await world.reconcile()
    world.serve()
    await world.reconcile()
    assert world.condition("Ready").status is ConditionStatus.TRUE
    assert world.body["spec"]["suspend"] or world.condition("Available").status is ConditionStatus.TRUE
    world.take_writes()
    return world


def failing(call: str, error: Exception) -> Interfere:
    """Return a fault that fails every call of this name."""

    def interfere(moment: str) -> None:
        if moment == f"before {call}":
            raise error

    return interfere


def set_interference(world: World, interfere: Interfere) -> None:
    """Inject this fault into all later calls."""
    world.kube.interfere = world.kafka.interfere = interfere

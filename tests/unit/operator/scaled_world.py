"""The autoscaling loop and the reconciler on fakes, with replicas that report a load."""

from typing import Any

from sharedlogkv.api.status import LoadStatus, LogStatus
from sharedlogkv_operator.core.autoscaler.model import IDLE_CPU
from sharedlogkv_operator.manager.autoscaling import AutoscalingLoop
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.report import Reporter
from tests.support.operator.objects import build_autoscaling
from tests.support.operator.statuses import build_replica_status, view_election
from tests.support.operator.world import World

Manifest = dict[str, Any]
KEY = "demo/store"
SECONDS = 5


class ScaledWorld(World):
    """An autoscaled store with a simulated Deployment controller.

    Attributes:
        offered: requests per second to all replicas together. Each takes 200 µs.
        appended: records per second. Each takes 100 µs.
        unreachable: the pods that do not answer.
        leader: the leader's pod; by default the first pod.
        unresumable_streams: what each replica reports; None for replicas of 0.4.0.
    """

    def __init__(self, **autoscaling: Any) -> None:
        super().__init__()
        self.offered, self.appended = 1_000.0, 2_000.0
        self.unreachable: set[str] = set()
        self.leader = ""
        self.unresumable_streams = 0
        self.enqueued: list[str] = []
        self.work: dict[str, list[float]] = {}
        self.end = 0.0
        self.made = 0
        behavior = {
            "scaleUp": {"stabilizationWindowSeconds": 0},
            "scaleDown": {"stabilizationWindowSeconds": 30, "periodSeconds": 10},
        }
        wanted = build_autoscaling(**{"mode": "BuiltIn", "behavior": behavior, **autoscaling})
        self.create(spec={"autoscaling": wanted, "replicas": 2})
        self.restart()

    def restart(self) -> None:
        """Replaces the operator with a new process."""
        registry = type(self.scaling_registry)()
        self.scaling_registry = registry
        self.reconciler = self.build_reconciler()
        reporter = Reporter(self.kube, scaling_registry=registry, instance="operator-1", now=lambda: self.now)
        self.metrics = Metrics()
        self.loop = AutoscalingLoop(
            self.kube,
            self.replicas,
            registry=registry,
            reporter=reporter,
            metrics=self.metrics,
            enqueue=self.enqueued.append,
            now=lambda: self.now,
        )

    @property
    def count(self) -> int:
        """The Deployment's replica count."""
        assert self.deployment is not None
        found: int = self.deployment["spec"]["replicas"]
        return found

    async def sync(self, times: int = 1) -> None:
        """Runs `times` sync periods, and the passes that they queue."""
        for _ in range(times):
            self.wait(SECONDS)
            self.advance_pods()
            await self.loop.sync(KEY)
            while self.enqueued:
                self.enqueued.pop()
                self.serve()
                await self.reconcile()

    def advance_pods(self) -> None:
        """Adds or removes pods like a ReplicaSet, and advances their counters by one period."""
        self.stop_leader()
        self.end += self.appended * SECONDS

        def cost(pod: Manifest) -> int:
            return int(pod["metadata"].get("annotations", {}).get("controller.kubernetes.io/pod-deletion-cost", "0"))

        while len(self.kube.pods) > self.count:
            self.kube.pods.remove(min(self.kube.pods, key=cost))
        while len(self.kube.pods) < self.count:
            self.made += 1
            self.kube.pods.append(self._build_pod(f"store-abc-{self.made}", f"10.0.0.{self.made}"))
        share = self.offered / len(self.kube.pods)
        for pod in self.kube.pods:
            self._work(pod["metadata"]["name"], pod["status"]["podIP"], share)

    def _work(self, name: str, ip: str, share: float) -> None:
        applied, served, uptime = self.work.get(name, [0.0, 0.0, 0.0])
        applied, served, uptime = applied + self.appended * SECONDS, served + share * SECONDS, uptime + SECONDS
        self.work[name] = [applied, served, uptime]
        load = LoadStatus(
            uptime_seconds=uptime,
            apply_cpu_seconds=applied * 100e-6,
            applied_records=int(applied),
            applied_bytes=int(applied) * 100,
            serve_cpu_seconds=served * 200e-6 + uptime * IDLE_CPU,
            served_requests=int(served),
            shed_requests=0,
            cpu_limit=1.0,
            connections=20 if share else 0,
            unresumable_streams=self.unresumable_streams,
        )
        log = LogStatus(position=int(self.end), end=int(self.end), lag_seconds=0.0)
        status = build_replica_status(
            leader=view_election(name, self.leader or self.kube.pods[0]["metadata"]["name"], 1), log=log, load=load
        )
        if name in self.unreachable:
            self.replicas.statuses.pop(ip, None)
        else:
            self.replicas.statuses[ip] = status

    def _build_pod(self, name: str, ip: str) -> Manifest:
        labels = {"app.kubernetes.io/component": "replica", "sharedlog.dev/store": "store"}
        return {
            "metadata": {
                "name": name,
                "namespace": "demo",
                "labels": labels,
                "creationTimestamp": "2025-12-31T00:00:00Z",
                "ownerReferences": [{"kind": "ReplicaSet", "name": "store-abc"}],
            },
            "status": {
                "podIP": ip,
                "conditions": [{"type": "Ready", "status": "True"}],
                "containerStatuses": [{"state": {"running": {}}}],
            },
        }


async def begin(**autoscaling: Any) -> ScaledWorld:
    """Returns a store that is past the autoscaler's warm-up."""
    world = ScaledWorld(**autoscaling)
    await world.reconcile()
    world.serve()
    await world.reconcile()
    await world.sync(6)
    return world

"""A store's objects at one moment, and the rules that several operations share."""

from collections.abc import Sequence
from dataclasses import dataclass

from sharedlogkv.api.names import PAUSED_ANNOTATION, PLAN_ANNOTATION
from sharedlogkv.api.reasons import Reason
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.kubectl import Manifest
from sharedlogkv.cli.plugin.report import build_report, find_condition, is_ready, is_reconciled
from sharedlogkv.cli.plugin.rescue.progress import Progress


@dataclass(frozen=True, slots=True)
class StoreState:
    """The resource and its children. The `require_` methods raise `CommandFailed`.

    Attributes:
        resource: the SharedLogKV.
        deployment: empty if the store has none, or if the operation needs none.
        pods: the replicas' pods, including terminating pods.
    """

    resource: Manifest
    deployment: Manifest
    pods: Sequence[Manifest]

    @property
    def name(self) -> str:
        """The name of the store."""
        return str(self.resource["metadata"]["name"])

    @property
    def status(self) -> Manifest:
        """The status of the resource."""
        return dict(self.resource.get("status", {}))

    @property
    def annotations(self) -> dict[str, str]:
        """The annotations of the resource."""
        return dict(self.resource["metadata"].get("annotations", {}))

    @property
    def is_suspended(self) -> bool:
        """The value of `spec.suspend`. Pods may still run."""
        return bool(self.resource["spec"].get("suspend"))

    @property
    def needs_leader(self) -> bool:
        """True with the write mode `Leader`."""
        return bool(self.resource["spec"].get("writeMode", "Leader").lower() == "leader")

    @property
    def leader(self) -> str | None:
        """The pod that leads, according to the operator."""
        return self.status.get("leader", {}).get("name") or None

    @property
    def wanted(self) -> int:
        """The Deployment's number of replicas. With autoscaling, it differs from the spec."""
        return int(self.deployment.get("spec", {}).get("replicas", 0))

    @property
    def ready_pods(self) -> list[str]:
        """The names of the ready pods, the oldest first."""
        ready = (pod["metadata"] for pod in self.pods if is_ready(pod))
        return [name for _, name in sorted((each["creationTimestamp"], each["name"]) for each in ready)]

    def find_condition(self, type_: str) -> Manifest:
        """Return a condition of the resource; empty if it is missing."""
        return find_condition(self.resource, type_)

    def describe_condition(self, type_: str) -> str:
        """Return the reason and the message of a condition that exists."""
        return "{reason}: {message}".format_map(self.find_condition(type_))

    def find_stall(self) -> str | None:
        """Return the reason for which a person must act; None if the present spec has no such problem."""
        stalled = self.find_condition("Stalled")
        if not is_reconciled(self.resource) or stalled.get("status") != "True":
            return None
        may_grow = "maxMemory" in self.resource["spec"].get("autoscaling", {})
        will_grow = stalled["reason"] == Reason.MEMORY_TOO_LOW and may_grow and not self.find_condition("MemoryLimited")
        return None if will_grow else str(stalled["reason"])

    def describe_trouble(self) -> str:
        """Return the state of a pod that can't start, as a suffix for a message."""
        replicas = build_report(self.resource, pods=self.pods, statuses={}, events=None, gaps=()).replicas or ()
        usual = ("Pending", "ContainerCreating", "PodInitializing", "Running", "Terminating")
        return next((f"; {each.name}: {each.state}" for each in replicas if each.state not in usual), "")

    def build_refusal(self, predicate: str, status: ExitStatus = ExitStatus.CONDITION_FAILED) -> CommandFailed:
        """Return the error `the store NAME PREDICATE`."""
        return CommandFailed(f"the store {self.name} {predicate}", status)

    def build_stall_failure(self) -> CommandFailed:
        """Return the error for the result of `find_stall`."""
        return self.build_refusal(f"is stalled ({self.describe_condition('Stalled')})", ExitStatus.FAILED)

    def require_unpaused(self) -> None:
        """Refuse a paused store. A request would take effect unexpectedly, at the end of the pause."""
        for annotation in (PAUSED_ANNOTATION, PLAN_ANNOTATION):
            if self.annotations.get(annotation) == "true":
                raise self.build_refusal(f"is paused; remove its annotation {annotation} first")

    def require_no_last_copy(self) -> None:
        """Refuse a store with pods that must stay."""
        if not self.pods:
            return
        if self.find_condition("LastCopy").get("status") == "True":
            raise self.build_refusal(f"must keep its pods ({self.describe_condition('LastCopy')})")
        topic = self.status.get("topic", {})
        # Earlier operators lack the condition.
        is_lost = self.find_condition("TopicReady").get("reason") in (
            Reason.TOPIC_LOST,
            Reason.TOPIC_REPLACED,
            Reason.BEGINNING_LOST,
        )
        if topic.get("lastCopy") or (is_lost and self.ready_pods):
            raise self.build_refusal("must keep its pods, which may have the last copy; see `kubectl slkv rescue`")
        if Progress(self.resource).request is not None:
            raise self.build_refusal("is being rescued; finish or cancel this with `kubectl slkv rescue`")

    def require_reachable_topic(self, *, override: str) -> None:
        """Refuse to stop ready replicas while it is unknown whether the topic can rebuild them."""
        problems = {
            "TopicReady": self.find_condition("TopicReady").get("status") == "Unknown",
            "Available": self.find_condition("Available").get("reason") == Reason.LOG_UNAVAILABLE,
        }
        for type_, has_problem in problems.items():
            if has_problem and self.ready_pods:
                risk = f"may have its last copy in the pods ({self.describe_condition(type_)})"
                raise self.build_refusal(f"{risk}; to stop them anyway, {override}", ExitStatus.UNAVAILABLE)

"""The controllers of Deployments and ReplicaSets, their garbage collector, and a Service's endpoints, on `FakeKube`.

The test supplies the kubelet. It runs the pods, reports them with `report_pod`, and removes those that have ended.
"""

import copy
import itertools
import math
from collections.abc import Callable
from datetime import datetime, timedelta

from sharedlogkv.api import names
from sharedlogkv_operator.core.children.manifests import TERMINATION_GRACE_SECONDS, compute_digest
from tests.support.operator.fakes import FakeKube, Manifest


class DeploymentController:
    """Creates and deletes pods by the rules of Kubernetes' `pkg/controller/deployment`.

    Attributes:
        find_refusal: returns the message with which admission refuses a pod's template; None admits it.
    """

    def __init__(self, kube: FakeKube, now: Callable[[], datetime]) -> None:
        self.find_refusal: Callable[[Manifest], str | None] = lambda _: None
        self._kube = kube
        self._now = now
        self._numbers = itertools.count(1)

    def sync(self) -> None:
        """Collect the objects whose owners are gone, and take one step for each Deployment."""
        self._collect_garbage()
        deployments = {each["metadata"]["uid"]: each for each in list_deployments(self._kube)}
        for replica_set in [each for each in self._kube.replica_sets if _get_owner(each) not in deployments]:
            for pod in self._list_pods(replica_set):
                self.delete_pod(pod)
            self._kube.replica_sets.remove(replica_set)
        for deployment in deployments.values():
            self._sync_deployment(deployment)

    def delete_pod(self, pod: Manifest) -> None:
        """Begin the pod's termination."""
        deadline = self._now() + timedelta(seconds=TERMINATION_GRACE_SECONDS)
        pod["metadata"].setdefault("deletionTimestamp", deadline.isoformat())

    def _collect_garbage(self) -> None:
        """Drop the references to deleted owners. A pass may have written them after the deletion."""
        kube = self._kube
        uids = {each["metadata"].get("uid") for each in (*kube.resources.values(), *kube.secrets.values())}
        for child in [*kube.children.values(), *kube.secrets.values()]:
            owners = child["metadata"].get("ownerReferences", [])
            existing = [owner for owner in owners if owner["uid"] in uids]
            if owners and not existing:
                kube.remove(child, orphan=False)
            elif existing != owners:
                child["metadata"]["ownerReferences"] = existing

    def _sync_deployment(self, deployment: Manifest) -> None:
        spec, metadata = deployment["spec"], deployment["metadata"]
        owned = [each for each in self._kube.replica_sets if _get_owner(each) == metadata["uid"]]
        new = next((each for each in owned if each["spec"]["template"] == spec["template"]), None)
        if new is None and not spec.get("paused"):
            owned.append(new := self._create_replica_set(deployment))
        old = [each for each in owned if each is not new]
        if not spec["replicas"]:
            for replica_set in owned:
                replica_set["spec"]["replicas"] = 0
        elif not spec.get("paused"):
            (self._recreate if spec["strategy"]["type"] == "Recreate" else self._roll)(spec, new, old)
        refusals = [refusal for each in owned if (refusal := self._sync_replica_set(each))]
        pods = [pod for each in owned for pod in self._list_active_pods(each)]
        failure = {"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate"}
        deployment["status"] = {
            "observedGeneration": metadata["generation"],
            "replicas": len(pods),
            "updatedReplicas": len(self._list_active_pods(new)) if new else 0,
            **dict.fromkeys(("readyReplicas", "availableReplicas"), sum(map(is_ready, pods))),
            "conditions": [{**failure, "message": refusal} for refusal in refusals[:1]],
        }

    def _recreate(self, spec: Manifest, new: Manifest, old: list[Manifest]) -> None:
        for replica_set in old:
            replica_set["spec"]["replicas"] = 0
        if not any(self._list_pods(each) for each in old):
            new["spec"]["replicas"] = spec["replicas"]

    def _roll(self, spec: Manifest, new: Manifest, old: list[Manifest]) -> None:
        wanted, limits = spec["replicas"], spec["strategy"]["rollingUpdate"]
        surge = math.ceil(_resolve(limits["maxSurge"], wanted))
        needed = wanted - math.floor(_resolve(limits["maxUnavailable"], wanted))
        old_count = sum(each["spec"]["replicas"] for each in old)
        new["spec"]["replicas"] = min(wanted, max(new["spec"]["replicas"], wanted + surge - old_count))
        removable = old_count + self._count_ready(new) - needed
        spare = sum(map(self._count_ready, (new, *old))) - needed
        for replica_set in old:
            ready = self._count_ready(replica_set)
            unready = max(0, replica_set["spec"]["replicas"] - ready)
            removed = max(0, min(removable, unready + max(0, min(ready, spare))))
            replica_set["spec"]["replicas"] -= removed
            removable -= removed
            spare -= max(0, removed - unready)

    def _sync_replica_set(self, replica_set: Manifest) -> str | None:
        """Create or delete pods, and return the reason why a pod is refused."""
        spec, pods = replica_set["spec"], self._list_active_pods(replica_set)
        for pod in sorted(pods, key=_rank_for_keeping, reverse=True)[spec["replicas"] :]:
            self.delete_pod(pod)
        for _ in range(spec["replicas"] - len(pods)):
            if refusal := self.find_refusal(spec["template"]):
                return refusal
            pod = copy.deepcopy(spec["template"])
            pod["metadata"] |= self._build_metadata("ReplicaSet", replica_set, f"{next(self._numbers):05}")
            self._kube.pods.append({**pod, "status": {"phase": "Pending"}})
        return None

    def _create_replica_set(self, deployment: Manifest) -> Manifest:
        template = copy.deepcopy(deployment["spec"]["template"])
        metadata = self._build_metadata("Deployment", deployment, compute_digest(template)[:8])
        metadata["labels"] = dict(template["metadata"]["labels"])
        replica_set = {"metadata": metadata, "spec": {"replicas": 0, "template": template}}
        self._kube.replica_sets.append(replica_set)
        return replica_set

    def _build_metadata(self, kind: str, owner: Manifest, suffix: str) -> Manifest:
        name, namespace, uid = (owner["metadata"][field] for field in ("name", "namespace", "uid"))
        return {
            "name": f"{name}-{suffix}",
            "namespace": namespace,
            "uid": f"workload-{next(self._numbers)}",
            "creationTimestamp": self._now().isoformat(),
            "ownerReferences": [{"kind": kind, "name": name, "uid": uid, "controller": True}],
        }

    def _list_pods(self, replica_set: Manifest) -> list[Manifest]:
        return [pod for pod in self._kube.pods if _get_owner(pod) == replica_set["metadata"]["uid"]]

    def _list_active_pods(self, replica_set: Manifest) -> list[Manifest]:
        return [pod for pod in self._list_pods(replica_set) if not is_terminating(pod)]

    def _count_ready(self, replica_set: Manifest) -> int:
        return sum(map(is_ready, self._list_active_pods(replica_set)))


def list_deployments(kube: FakeKube) -> list[Manifest]:
    """Return the stored Deployments."""
    return [child for (kind, _, _), child in kube.children.items() if kind == "Deployment"]


def list_endpoints(kube: FakeKube, namespace: str, name: str) -> list[Manifest]:
    """Return the pods to which a Service sends new connections; none if it does not exist."""
    if (service := kube.children.get(("Service", namespace, name))) is None:
        return []
    selector = service["spec"]["selector"].items()
    selected = [pod for pod in kube.pods if selector <= pod["metadata"]["labels"].items()]
    return [pod for pod in selected if is_ready(pod) and not is_terminating(pod)]


def report_pod(pod: Manifest, address: str, *, is_passing: bool, waits_for: str = "") -> None:
    """Write the status of a pod with this result of its readiness probe. `waits_for` is why no container runs."""
    state = {"waiting": {"reason": waits_for}} if waits_for else {"running": {}}
    pod["status"] = {
        "phase": "Pending" if waits_for else "Running",
        "podIP": address,
        "conditions": [{"type": "Ready", "status": str(is_passing)}],
        "containerStatuses": [{"name": names.CONTAINER, "state": state}],
    }


def is_ready(pod: Manifest) -> bool:
    """Return True if the pod has passed its last readiness probe."""
    return {"type": "Ready", "status": "True"} in pod["status"].get("conditions", ())


def is_terminating(pod: Manifest) -> bool:
    """Return True if the pod is deleted, and its kubelet has not removed it yet."""
    return "deletionTimestamp" in pod["metadata"]


def _get_owner(dependent: Manifest) -> str:
    return dependent["metadata"]["ownerReferences"][0]["uid"]


def _rank_for_keeping(pod: Manifest) -> tuple[bool, int]:
    cost = pod["metadata"].get("annotations", {}).get("controller.kubernetes.io/pod-deletion-cost", 0)
    return is_ready(pod), int(cost)


def _resolve(limit: int | str, replicas: int) -> float:
    return limit if isinstance(limit, int) else replicas * int(limit.removesuffix("%")) / 100

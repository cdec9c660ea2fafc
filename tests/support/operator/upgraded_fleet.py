"""Several stores under one operator, with a model of the Deployment controller and the kubelet."""

import copy

from sharedlogkv_operator.core.children.manifests import compute_digest
from sharedlogkv_operator.core.children.upgrade import read_image
from sharedlogkv_operator.core.model.conditions import parse_conditions
from tests.support.operator.jobs import BACKUP
from tests.support.operator.world import World, build_leader_status

FRAGILE = {"rollout": {"maxSurge": 0, "maxUnavailable": 1}}


def waiting(reason, message=""):
    return {"containerStatuses": [{"state": {"waiting": {"reason": reason, "message": message}}}]}


POD_STATES = {
    "typo": waiting("ImagePullBackOff"),
    "crash": waiting("CrashLoopBackOff"),
    "hang": {"podIP": "10.0.0.9", "containerStatuses": [{"state": {"running": {}}}]},
    "no node": {"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]},
    "no scheduler": {"phase": "Pending"},
    "no volume": waiting("ContainerCreating"),
    "no sidecar": {"containerStatuses": [{"name": "proxy", "state": {"waiting": {"reason": "ErrImagePull"}}}]},
    "no secret": waiting("CreateContainerConfigError", 'secret "x" not found'),
}
REFUSALS = {"no quota": "pods is forbidden: exceeded quota: memory", "unsigned": "admission webhook denied the request"}


class UpgradedFleet(World):
    """The fate of a new pod is in `fates` under its store or its image. Otherwise the image's tag names it."""

    def __init__(self):
        super().__init__()
        self.fates = {}
        self.restarting = set()  # stores whose pods have always just restarted
        self._serving = {}  # by store: the digest of the template that serves
        self._created = {}  # by store: the digest of the latest template, and its time

    @classmethod
    async def start(cls, names="abc", **specs):
        fleet = cls()
        for name in names:
            fleet.add(name, **specs.get(name, {}))
        await fleet.run(2)
        return fleet

    @property
    def names(self):
        return [name for _, name in self.kube.resources]

    def add(self, name, **spec):
        self.create(metadata={"name": name, "uid": name}, spec={"replicas": 1, "backup": BACKUP, **spec})

    def remove(self, name):
        del self.kube.resources["demo", name]
        self.kube.children = {key: child for key, child in self.kube.children.items() if key[2] != name}

    def change(self, name, **spec):
        self.kube.change_spec("demo", name, **spec)

    def label(self, name, canary):
        self.kube.resources["demo", name]["metadata"]["labels"] = {"sharedlog.dev/canary": canary}

    def lose_pods(self, name, fate):
        self.fates[name] = fate
        self._serving.pop(name, None)
        self.roll(name)

    def deployed(self, name):
        return self.kube.children["Deployment", "demo", name]["spec"]

    def conditions(self, name):
        return parse_conditions(self.kube.resources["demo", name])

    def reached(self, text=None):
        """Return the stores with a child that has this text, by default the operator's image."""
        text = text or self.config.replica_image
        return "".join(sorted({key[2][0] for key, child in self.kube.children.items() if text in str(child["spec"])}))

    def halted(self):
        return "".join(name for name in self.names if "UpgradeHalted" in self.conditions(name))

    async def upgrade(self, tag, *, rounds=1, **settings):
        self.restart_operator(replica_image=f"image:{tag}", **settings)
        return await self.run(rounds)

    async def run(self, rounds=1, *, seconds=500, names=None):
        """Run rounds of one pass of each store, and return `reached`. Two default rounds outlast the timeout."""
        for _ in range(rounds):
            for name in names or self.names:
                await self.reconciler.reconcile("demo", name)
            for name in self.names:
                self.roll(name)
            self.wait(seconds)
        return self.reached()

    def roll(self, name, *, fate=None):
        """Bring the store's rollout to its end, by default with the fate in `fates`."""
        if (deployment := self.kube.children.get(("Deployment", "demo", name))) is None:
            return
        spec, image = deployment["spec"], read_image(deployment)
        count, digest = spec["replicas"], compute_digest(spec["template"])
        if self._created.get(name, [None])[0] != digest:
            self._created[name] = digest, self.now.isoformat()
        since = self._created[name][1]
        fate = fate or self.fates.get(name) or self.fates.get(image) or image.partition(":")[2]
        if count == 0 or (spec["strategy"]["rollingUpdate"]["maxUnavailable"] and self._serving.get(name) != digest):
            self._serving.pop(name, None)
        if count and fate not in POD_STATES | REFUSALS:
            self._serving[name] = digest
        is_done, ready = self._serving.get(name) == digest, count * (name in self._serving)
        failing = int(count > 0 and not is_done and fate in POD_STATES)
        conditions = [{"type": "Progressing", "reason": "NewReplicaSetAvailable", "lastUpdateTime": since}] * is_done
        if not is_done and fate in REFUSALS:
            conditions = [{"type": "ReplicaFailure", "status": "True", "message": REFUSALS[fate]}]
        deployment["status"] = {
            "observedGeneration": deployment["metadata"]["generation"],
            "replicas": ready + failing,
            "updatedReplicas": count if is_done else failing,
            "readyReplicas": ready,
            "availableReplicas": ready,
            "conditions": conditions,
        }
        earlier = next((pod for pod in self.kube.pods if pod["metadata"]["name"] == f"{name}-1-new"), None)
        self.kube.pods = [pod for pod in self.kube.pods if pod is not earlier]
        if failing or is_done:
            self._add_new_pod(name, since, POD_STATES[fate] if failing else self._build_ready_status(name), earlier)

    def _build_ready_status(self, name):
        ip = f"10.1.0.{self.names.index(name)}"
        self.replicas.statuses[ip] = build_leader_status(f"{name}-1-new")
        return {
            "podIP": ip,
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": self.now.isoformat()}],
            "containerStatuses": [{"state": {"running": {}}, "restartCount": int(name in self.restarting)}],
        }

    def _add_new_pod(self, name, created, status, earlier):
        pod = copy.deepcopy(self.deployed(name)["template"])
        pod["metadata"] |= {
            "namespace": "demo",
            "name": f"{name}-1-new",
            "creationTimestamp": created,
            "ownerReferences": [{"kind": "ReplicaSet", "name": f"{name}-1"}],
        }
        if earlier is not None and earlier["spec"] == pod["spec"]:  # It is the same pod, with the operator's marks.
            pod["metadata"]["annotations"] = earlier["metadata"].get("annotations", {})
        self.kube.pods.append({**pod, "status": status})

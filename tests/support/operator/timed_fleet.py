"""Stores in virtual time, with rollouts that take a while, and without regular passes.

A store gets a pass only if one of its objects changes, if its last pass has asked for one, or if another pass wakes it.
"""

from collections import Counter, defaultdict
from datetime import timedelta

from sharedlogkv.api.names import STORE_LABEL
from sharedlogkv_operator.core.children.manifests import compute_digest
from sharedlogkv_operator.core.children.upgrade import TRIAL_LABEL, read_image, read_label
from tests.support.operator.fakes import FakeKube, select
from tests.support.operator.upgraded_fleet import UpgradedFleet

BACK_OFF_SECONDS = 30
READS = ("get_resource", "get_child", "list_pods")


class _IndexedKube(FakeKube):
    """Finds a store's pods without a search through all pods. The index lasts until the list of pods is replaced."""

    _indexed = None

    async def list_pods(self, namespace, selector, *, fresh=False):
        if self._indexed is not self.pods:
            self._indexed, self._by_store = self.pods, defaultdict(list)
            for pod in self.pods:
                self._by_store[pod["metadata"]["labels"][STORE_LABEL]].append(pod)
        store = dict(term.split("=") for term in selector.split(","))[STORE_LABEL]
        with self._read("list_pods", fresh=fresh):
            return select(self._by_store[store], namespace, selector)


class TimedFleet(UpgradedFleet):
    """`on_start` is called with each store whose Deployment has just got the operator's image."""

    def __init__(self):
        super().__init__()
        self.kube = _IndexedKube()
        self.kafka.calls, self.reconciler = self.kube.calls, self.build_reconciler()
        self.rollout_seconds = {}  # by store; the default is 60
        self.on_start = lambda name: None
        self.work = Counter()  # passes, and read objects
        self._due = {}
        self._rollout_ends = {}

    @classmethod
    async def create_stores(cls, count):
        fleet = cls()
        for number in range(count):
            fleet.add(f"s{number}", backup=None)
        await fleet.run(2)
        fleet.kube.calls.clear()
        return fleet

    def restart_operator(self, **settings):
        super().restart_operator(**settings)
        self._due.clear()
        self.enqueued[:] = [f"demo/{name}" for name in self.names]

    def image(self, name):
        return read_image(self.kube.children["Deployment", "demo", name])

    def list_upgraded(self):
        return [name for name in self.names if self.image(name) == self.config.replica_image]

    def list_trials(self):
        """Return the stores that try the operator's image."""
        deployments = {name: self.kube.children["Deployment", "demo", name] for name in self.list_upgraded()}
        return [name for name, deployment in deployments.items() if read_label(deployment, TRIAL_LABEL)]

    def set_fate(self, name, fate):
        """Change the fate of the store's new pods now. None stands for the fate of their image."""
        self.fates[name] = fate
        if name not in self._rollout_ends:
            self._end_rollout(name)

    async def advance(self, seconds):
        """Let time pass until nothing is left to do, at most `seconds`. Return the time that has passed."""
        start, end = self.now, self.now + timedelta(seconds=seconds)
        while True:
            for name in _take_due(self._rollout_ends, self.now):
                self._end_rollout(name)
            self.enqueued += [f"demo/{name}" for name in _take_due(self._due, self.now)]
            while self.enqueued:
                key = self.enqueued[0]
                self.enqueued[:] = [each for each in self.enqueued if each != key]
                await self._run_pass(key.removeprefix("demo/"))
            following = min([*self._due.values(), *self._rollout_ends.values()], default=self.now)
            if self.now in (following, end):
                return (self.now - start).total_seconds()
            self.now = min(following, end)

    async def _run_pass(self, name):
        before = self._describe_deployment(name)
        result = await self.reconciler.reconcile("demo", name)
        self._count_work()
        self._due.pop(name, None)
        if seconds := BACK_OFF_SECONDS if result.backs_off else result.after_seconds:
            self._due[name] = self.now + timedelta(seconds=seconds)
        after = self._describe_deployment(name)
        if after != before:
            self.enqueued.append(f"demo/{name}")
        if after and after[1:] != (before and before[1:]):
            self._begin_rollout(name)
            if after[2] == self.config.replica_image:
                self.on_start(name)

    def _count_work(self):
        calls = self.kube.calls
        self.work["passes"] += 1
        self.work["reads"] += sum(map(calls.count, READS)) + calls.count("list_resources") * len(self.kube.resources)
        calls.clear()

    def _describe_deployment(self, name):
        live = self.kube.children.get(("Deployment", "demo", name))
        return live and (
            live["metadata"]["resourceVersion"],
            compute_digest(live["spec"]["template"]),
            self.image(name),
        )

    def _begin_rollout(self, name):
        self.roll(name, fate="hang")
        self._rollout_ends[name] = self.now + timedelta(seconds=self.rollout_seconds.get(name, 60))

    def _end_rollout(self, name):
        self.roll(name)
        for condition in self.kube.children["Deployment", "demo", name]["status"]["conditions"]:
            condition["lastUpdateTime"] = self.now.isoformat()
        self.enqueued.append(f"demo/{name}")


async def measure_upgrade(count):
    """Upgrade this many stores by default settings. Return the seconds, and the passes and reads of each store."""
    fleet = await TimedFleet.create_stores(count)
    fleet.restart_operator(replica_image="image:2")
    seconds = await fleet.advance(86400)
    assert (fleet.list_upgraded(), fleet.list_trials()) == (fleet.names, [])
    return seconds, {name: total / count for name, total in fleet.work.items()}


def _take_due(times, now):
    due = [name for name, time in times.items() if time <= now]
    for name in due:
        del times[name]
    return due

"""A rescue saves the data while a rollout ends and starts pods."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from msgspec import structs

from sharedlogkv.cli.backup.age_keys import NO_KEYS
from sharedlogkv.cli.errors import CommandFailed
from sharedlogkv.cli.plugin.rescue import cluster
from sharedlogkv.cli.plugin.rescue.plan import Destination, RescueFile, RescuePlan
from sharedlogkv.cli.plugin.rescue.saving import RETRIES, save_data
from sharedlogkv.client.backups import Content, Present
from tests.support.rescue_states import replica

pytestmark = pytest.mark.asyncio

RUNNING = {"containerStatuses": [{"name": "replica", "state": {"running": {}}}]}


async def no_pages():
    for page in ():
        yield page


class EmptyReplica:
    """A backup source with the revision of `status`, and no keys."""

    def __init__(self, name, status):
        store = {"id": status.store.id, "name": "orders"}
        self.document = {
            "revision": status.store.revision,
            "keys": 0,
            "replica": name,
            "store": store,
            "time": "2026-01-01T00:00:00Z",
        }

    async def ask(self, level, accounts=None):
        return Present(self.document, level, "log:1")

    async def has_key(self, key):
        return False

    def read_memory(self, present):
        return Content(self.document["revision"], 0, no_pages(), no_pages())


class Pods:
    """`on_connect` runs at the first connection to a pod. A pod in `ending` is listed once more, as being deleted."""

    kubectl = SimpleNamespace(timeout_seconds=600)

    def __init__(self, on_connect, **statuses):
        self.statuses, self.ending, self._events = statuses, set(), [on_connect]

    async def list_running_pods(self):
        return list(self.statuses)

    async def list_pods(self):
        pods = [{"name": name} for name in self.statuses]
        pods += [{"name": name, "deletionTimestamp": "now"} for name in self.ending]
        self.ending.clear()
        return [{"metadata": pod, "status": RUNNING} for pod in pods]

    async def fetch_statuses(self, names, credentials, *, after_post):
        if after_post == "/writes/stop":
            self.statuses = {name: structs.replace(status, writes="Stopped") for name, status in self.statuses.items()}
        return dict(self.statuses), {}

    @asynccontextmanager
    async def connect(self, name):
        if self._events:
            self._events.pop()(self)
        yield EmptyReplica(name, self.statuses[name])


def end_pod_a(pods):
    del pods.statuses["a"]
    pods.ending.add("a")
    raise CommandFailed("pod not found")


@pytest.fixture
def save(monkeypatch, tmp_path):
    monkeypatch.setattr(cluster, "fetch_statuses", Pods.fetch_statuses)
    monkeypatch.setattr(cluster, "POLL_SECONDS", 0)

    async def save(pods):
        store = cluster.RescuedStore(pods, None, None, pods.connect)
        source = (await store.observe()).choose_source(None)
        plan = RescuePlan(RescueFile(str(tmp_path / "rescue.slkv.gz")), source, Destination("k", "t"), switches=True)
        return await save_data(store, plan, NO_KEYS, allows_data_loss=False)

    return save


async def test_the_next_replica_is_saved_if_the_chosen_one_ends(save):
    header = await save(Pods(end_pod_a, a=replica(), b=replica()))
    assert header.eventual.replica == "b"


async def test_a_new_pod_is_stopped_and_its_write_gets_into_the_file(save, tmp_path):
    pods = Pods(lambda pods: pods.statuses.update(b=replica(8, writes="Accepted")), a=replica(7))
    assert (await save(pods)).revision == 8
    assert pods.statuses["b"].writes == "Stopped"
    assert [path.name for path in tmp_path.iterdir()] == ["rescue.slkv.gz"]


async def test_the_next_replica_must_have_the_planned_data(save):
    with pytest.raises(CommandFailed, match="less data"):
        await save(Pods(end_pod_a, a=replica(7), b=replica(6)))


async def test_saving_is_not_retried_without_the_log(save):
    with pytest.raises(CommandFailed, match="pod not found"):
        await save(Pods(end_pod_a, a=replica(detached=True), b=replica(detached=True)))


async def test_a_failure_with_unchanged_pods_is_not_repeated(save):
    def refuse(pods):
        raise CommandFailed("forbidden")

    with pytest.raises(CommandFailed, match="forbidden"):
        await save(Pods(refuse, a=replica(), b=replica()))


async def test_a_file_that_another_store_has_saved_since_the_plan_is_kept(save, tmp_path):
    await save(Pods(lambda pods: None, a=replica(store={"id": "other", "revision": 1, "keys": 0})))
    before = (tmp_path / "rescue.slkv.gz").read_bytes()
    with pytest.raises(CommandFailed, match="another store"):
        await save(Pods(end_pod_a, a=replica(), b=replica()))
    assert (tmp_path / "rescue.slkv.gz").read_bytes() == before


async def test_the_first_file_is_refused_if_all_pods_end_after_a_later_write(save):
    class EndingPods(Pods):
        async def list_pods(self):
            self.statuses.clear()
            return []

    with pytest.raises(CommandFailed, match="no replica confirms"):
        await save(EndingPods(lambda pods: pods.statuses.update(b=replica(8, writes="Accepted")), a=replica(7)))


async def test_pods_that_keep_changing_end_the_rescue(save):
    class CrashingPods(Pods):
        def connect(self, name):
            self.statuses = {str(int(name) + 1): replica()}
            raise CommandFailed(f"pod {name} not found")

    with pytest.raises(CommandFailed, match=f"pod {RETRIES} not found"):
        await save(CrashingPods(None, **{"0": replica()}))

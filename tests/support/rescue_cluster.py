"""A cluster for `kubectl slkv rescue`, in virtual time. Only a test's steps act for the operator."""

import asyncio
import copy
import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

from msgspec import structs

from sharedlogkv.api.names import ENV_TOPIC_ID, MOVE_LABEL
from sharedlogkv.cli.arguments import parse_arguments
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.plugin.discovery import StoreResource
from sharedlogkv.cli.plugin.rescue import cluster, command, in_place, move, saving
from sharedlogkv.cli.plugin.rescue.patches import apply_patch
from sharedlogkv.client.backups import Content, Present
from tests.support import virtual_time
from tests.support.rescue_states import build_progress, replica

STEP_SECONDS = 5


async def _no_pages():
    for page in ():
        yield page


class EmptyReplica:
    """A backup source with the revision of `status`, and no keys."""

    def __init__(self, name, status):
        store = {"id": status.store.id, "name": "shop/orders"}
        self.document = {"revision": status.store.revision, "keys": 0, "replica": name, "store": store}
        self.document["time"] = "2026-01-01T00:00:00Z"

    async def ask(self, level, accounts=None):
        return Present(self.document, level, "log:1")

    async def has_key(self, key):
        return False

    def read_memory(self, present):
        return Content(self.document["revision"], 0, _no_pages(), _no_pages())


def build_pod(name, *, topic_id="old", servers="old:9092", is_moving_in=False):
    variables = {ENV_TOPIC_ID: topic_id, "SLKV_REPLICA_LOG": f"kafka://{servers}/shop.orders"}
    return {
        "metadata": {"name": name, "labels": {MOVE_LABEL: "hash"} if is_moving_in else {}},
        "spec": {"containers": [{"name": "replica", "env": [{"name": k, "value": v} for k, v in variables.items()]}]},
        "status": {"containerStatuses": [{"name": "replica", "state": {"running": {}}}]},
    }


class ScriptedStore:
    """The store shop/orders with the healthy pod `a`. It also plays kubectl.

    Attributes:
        statuses: the `/status` of each pod that answers.
        patches: the patches that the command has made.
        posts: the pod and the path of each POST to an admin port.
        refuse: returns the API server's error for a patch, or None.
        on_connect: runs before a pod is saved.
    """

    def __init__(self, monkeypatch, folder):
        self.resource = build_progress().manifest
        self.resource["metadata"] |= {"uid": "1", "resourceVersion": 1}
        self.pods, self.statuses = [build_pod("a")], {"a": replica(writes="Accepted")}
        self.patches, self.posts, self.folder = [], [], folder
        self.refuse, self.on_connect = lambda patch: None, lambda: None
        monkeypatch.chdir(folder)
        monkeypatch.setattr(command, "find_store", self._find_store)
        monkeypatch.setattr(cluster, "fetch_statuses", self._fetch_statuses)
        monkeypatch.setattr(saving, "connect_to_pod", self._connect)
        for module in (cluster, move, in_place):
            monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: asyncio.get_running_loop().time()))

    @property
    def spec(self):
        return self.resource["spec"]

    @property
    def annotations(self):
        return {name: json.loads(text) for name, text in self.resource["metadata"]["annotations"].items()}

    def edit(self, **spec):
        """Change the spec, as git does."""
        self._change({"spec": spec})

    def report(self, *, ready="False", topic_reason="Verified", **status):
        """Write the status for the present spec."""
        seen = {"observedGeneration": self.resource["metadata"]["generation"]}
        conditions = [
            {"type": "Ready", "status": ready, **seen},
            {"type": "TopicReady", "reason": topic_reason, **seen},
        ]
        self._change({"status": {**status, "conditions": conditions}})

    def report_move(self, step, **fields):
        """Write `status.move`, with the topic that is bound at this step."""
        place = {"fromTopicId": "old", "topic": "shop.next", "bootstrapServers": "old:9092"}
        bound = {"topic": {"id": "new", "name": "shop.next"}} if step in ("Replacing", "Done") else {}
        self.report(ready=str(step == "Done"), move={"step": step, "problem": None, **place, **fields}, **bound)

    def hold(self):
        self.report(rescue={"topicId": "old", "state": "Holding"})

    def lose_topic(self):
        self.statuses = {"a": replica(detached=True, writes="Accepted")}
        self.report(topic_reason="TopicLost")

    def run(self, *words, steps=()):
        """Return `STATUS MESSAGE` of the command, which must last until the last step."""
        arguments = parse_arguments(["rescue", "orders", "--yes", "--output=json", *words], {}, is_plugin=True)

        async def run_all():
            task = asyncio.create_task(command.rescue_store(arguments))
            for step in steps:
                await asyncio.sleep(STEP_SECONDS)
                assert not task.done(), task.result()
                step()
            await task

        try:
            virtual_time.run(run_all())
        except CommandFailed as error:
            return f"{error.status} {error}"
        return "0"

    async def get(self, name, *_):
        if name.startswith("secret/"):
            return {"data": {"SLKV_TOKEN": "dA==", "ca.crt": "Y2E="}}
        return copy.deepcopy({"items": self.pods} if name == "pods" else self.resource)

    async def patch(self, _, patch, *, is_dry_run=False):
        if error := self.refuse(patch):
            raise CommandFailed(error, ExitStatus.USAGE if "unknown field" in error else ExitStatus.ACCESS_DENIED)
        if is_dry_run:
            return True
        if patch["metadata"]["resourceVersion"] != self.resource["metadata"]["resourceVersion"]:
            return False
        self.patches.append(patch)
        self._change(patch)
        return True

    def _change(self, patch):
        before, self.resource = self.spec, apply_patch(self.resource, patch)
        metadata = self.resource["metadata"]
        counters = {"resourceVersion": metadata["resourceVersion"] + 1}
        self.resource["metadata"] = metadata | counters | {"generation": metadata["generation"] + (before != self.spec)}

    async def _find_store(self, _):
        return StoreResource(copy.deepcopy(self.resource), self)

    async def _fetch_statuses(self, store, pods, credentials, *, after_post):
        for pod in self.statuses.keys() & pods if after_post else ():
            self.posts.append((pod, after_post))
            if after_post == "/writes/stop" or not self.statuses[pod].map.detached:
                writes = "Stopped" if after_post == "/writes/stop" else "Accepted"
                self.statuses[pod] = structs.replace(self.statuses[pod], writes=writes)
        errors = {pod: CommandFailed("timeout") for pod in pods if pod not in self.statuses}
        return {pod: self.statuses[pod] for pod in pods if pod not in errors}, errors

    @asynccontextmanager
    async def _connect(self, store, arguments, pod):
        self.on_connect()
        yield EmptyReplica(pod, self.statuses[pod])

"""The filter of store events, and real kopf watches against a fake API server."""

import asyncio
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from kubernetes.aio.client import Configuration

from sharedlogkv.api.names import STORE_LABEL
from sharedlogkv_operator.clients.cache import Cache, ObjectKey, parse_metadata
from sharedlogkv_operator.manager.watch import ChangeFilter, WatchEnded, Watcher
from sharedlogkv_operator.metrics import Metrics
from tests.support.cluster.kubernetes import until

Manifest = dict[str, Any]

RESOURCES = [
    {"name": "pods", "singularName": "", "kind": "Pod", "namespaced": True, "verbs": ["list", "watch", "patch"]},
    {"name": "secrets", "singularName": "", "kind": "Secret", "namespaced": True, "verbs": ["list", "watch", "patch"]},
    {"name": "namespaces", "singularName": "", "kind": "Namespace", "namespaced": False, "verbs": []},
]
DISCOVERY = {"/api": {"versions": ["v1"]}, "/apis": {"groups": []}, "/api/v1": {"resources": RESOURCES}}
SELECTOR = f"{STORE_LABEL}=store"
META = {"uid": "u", "generation": 1}


def test_a_resource_is_new_when_first_seen_and_then_only_when_its_spec_changes() -> None:
    changes = ChangeFilter()
    assert changes.is_new("a/b", None, META)
    assert not changes.is_new("a/b", "MODIFIED", {**META, "resourceVersion": "2"})
    assert changes.is_new("a/b", "MODIFIED", {**META, "generation": 2})


def test_deletion_finalizers_and_another_object_of_the_name_count() -> None:
    changes = ChangeFilter()
    changes.is_new("a/b", None, META)
    assert changes.is_new("a/b", "MODIFIED", {**META, "finalizers": ["x"]})
    assert changes.is_new("a/b", "MODIFIED", {**META, "finalizers": ["x"], "deletionTimestamp": "t"})
    assert changes.is_new("a/b", "MODIFIED", {**META, "uid": "v"})


def test_only_annotations_with_our_prefix_count() -> None:
    changes = ChangeFilter()
    changes.is_new("a/b", None, META)
    assert not changes.is_new("a/b", "MODIFIED", {**META, "annotations": {"kubectl.kubernetes.io/x": "y"}})
    assert changes.is_new("a/b", "MODIFIED", {**META, "annotations": {"sharedlog.dev/transfer-leader": "pod"}})
    assert changes.is_new("a/b", "MODIFIED", META)


def test_of_the_labels_only_the_canary_label_counts() -> None:
    changes = ChangeFilter()
    changes.is_new("a/b", None, META)
    assert not changes.is_new("a/b", "MODIFIED", {**META, "labels": {"team": "x"}})
    assert changes.is_new("a/b", "MODIFIED", {**META, "labels": {"sharedlog.dev/canary": "ignore"}})


def test_a_deleted_resource_counts_and_is_forgotten() -> None:
    changes = ChangeFilter()
    changes.is_new("a/b", None, META)
    assert changes.is_new("a/b", "DELETED", META)
    assert changes.is_new("a/b", "ADDED", META)


class FakeApiServer:
    """Serves discovery, lists and watches of pods and Secrets. The namespace `forbidden` refuses access."""

    def __init__(self) -> None:
        self.pods = [build_pod("one"), build_pod("two")]
        self.events: asyncio.Queue[Manifest | None] = asyncio.Queue()
        self.secret_events: asyncio.Queue[Manifest | None] = asyncio.Queue()
        self.requests: list[web.BaseRequest] = []
        self.status = 200

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        self.requests.append(request)
        if request.path in DISCOVERY:
            return web.json_response(DISCOVERY[request.path])
        status = 403 if "forbidden" in request.path else self.status
        if status != 200:
            return web.json_response({}, status=status)
        if "fieldSelector" in request.query:
            return web.json_response({"metadata": {"resourceVersion": "1"}, "items": []})
        if "watch" not in request.query:
            # One pod per page.
            start = int(request.query.get("continue", 0))
            metadata = {"resourceVersion": "1", "continue": str(start + 1) if self.pods[start + 1 :] else ""}
            return web.json_response({"metadata": metadata, "items": self.pods[start : start + 1]})
        response = web.StreamResponse()
        await response.prepare(request)
        events = self.secret_events if request.url.name == "secrets" else self.events
        while (event := await events.get()) is not None:
            await response.write(json.dumps(event).encode() + b"\n")
            if event["type"] == "ERROR":
                break
        return response


@dataclass
class Watched:
    """A running watch of the pods in the namespace `demo`."""

    server: FakeApiServer
    cache: Cache
    keys: list[str]
    task: asyncio.Task[None]

    async def wait_for_pods(self, names: list[str] | None) -> None:
        """Wait until the cache has these pods. None stands for a cache that does not answer."""

        async def has_pods() -> bool:
            pods = self.cache.list_labelled("Pod", "demo", SELECTOR)
            return names == (None if pods is None else sorted(parse_metadata(pod).name for pod in pods))

        await until(has_pods, what=f"the pods {names}", every_seconds=0.01)


def build_pod(name: str) -> Manifest:
    metadata = {"namespace": "demo", "name": name, "uid": name, "resourceVersion": "1", "managedFields": [{}]}
    return {"metadata": {**metadata, "labels": {STORE_LABEL: "store"}}}


@pytest_asyncio.fixture
async def watched(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Watched]:
    """A synced watch. A second watch runs in a namespace that refuses access, and must not block the first."""
    monkeypatch.setattr("sharedlogkv_operator.manager.watch.RETRY_SECONDS", 0.05)
    server, cache, keys = FakeApiServer(), Cache(), list[str]()
    async with RawTestServer(server.answer) as http:

        async def load() -> Configuration:
            return Configuration(host=str(http.make_url("")))

        watcher = Watcher(
            ("demo", "forbidden"), cache=cache, enqueue=keys.append, load_configuration=load, metrics=Metrics()
        )
        task = asyncio.create_task(watcher.run(restore_signal_handlers=lambda: None))
        watched = Watched(server, cache, keys, task)
        await watched.wait_for_pods(["one", "two"])
        yield watched
        task.cancel()
        await asyncio.wait({task})


@pytest.mark.asyncio
async def test_events_update_the_cache_and_request_a_pass(watched: Watched) -> None:
    watched.server.events.put_nowait({"type": "ADDED", "object": build_pod("three")})
    watched.server.events.put_nowait({"type": "DELETED", "object": build_pod("one")})
    await watched.wait_for_pods(["three", "two"])

    async def has_all_keys() -> bool:
        return watched.keys == ["demo/store"] * 4

    await until(has_all_keys, what="one key for each event")
    assert "managedFields" not in str(watched.cache.list_labelled("Pod", "demo", SELECTOR))


@pytest.mark.asyncio
async def test_kopf_only_reads_and_the_server_selects_by_label(watched: Watched) -> None:
    requests = watched.server.requests
    assert {request.method for request in requests} == {"GET"}
    assert {request.query["labelSelector"] for request in requests if request.url.name == "pods"} == {STORE_LABEL}


@pytest.mark.asyncio
@pytest.mark.parametrize("remaining", [["two"], []])
async def test_objects_deleted_during_a_gap_in_the_watch_leave_the_cache(
    watched: Watched, remaining: list[str]
) -> None:
    watched.server.pods = [build_pod(name) for name in remaining]
    watched.server.events.put_nowait({"type": "ERROR", "object": {"code": 410}})
    await watched.wait_for_pods(remaining)


@pytest.mark.asyncio
@pytest.mark.parametrize("status", [401, 403, 503])
async def test_the_cache_does_not_answer_while_the_watch_is_down(watched: Watched, status: int) -> None:
    watched.server.status = status
    count = len(watched.server.requests)
    watched.server.events.put_nowait(None)

    async def has_retried() -> bool:
        return sum("demo/pods" in request.path for request in watched.server.requests[count:]) >= 2

    await until(has_retried, what="a second attempt")
    assert watched.cache.list_labelled("Pod", "demo", SELECTOR) is None
    watched.server.status = 200
    await watched.wait_for_pods(["one", "two"])


@pytest.mark.asyncio
async def test_a_fatal_error_ends_all_watches_and_no_other_task(watched: Watched) -> None:
    other = asyncio.create_task(asyncio.Event().wait())
    watched.server.events.put_nowait({"type": "ERROR", "object": {"code": 500}})
    with pytest.raises(WatchEnded, match="500"):
        await watched.task
    assert other.cancel(), "the task was still running"
    assert not [task for task in asyncio.all_tasks() if "/kopf/" in task.get_stack()[0].f_code.co_filename]


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "event",
    [
        {"type": "MODIFIED", "object": {"metadata": {"namespace": "demo", "name": "login", "uid": "u"}}},
        {"type": "ERROR", "object": {"code": 410}},
    ],
    ids=["change", "gap"],
)
async def test_the_watch_of_secrets_invalidates_them_and_asks_for_no_data(watched: Watched, event: Manifest) -> None:
    key, fetches = ObjectKey("Secret", "demo", "login"), list[ObjectKey]()

    async def fetch(fetched: ObjectKey) -> None:
        fetches.append(fetched)

    async def needs_fetches(count: int) -> bool:
        fetches.clear()
        await watched.cache.get(key, fetch)
        return len(fetches) == count

    await until(lambda: needs_fetches(0), what="a cached Secret", every_seconds=0.01)
    watched.server.secret_events.put_nowait(event)
    await until(lambda: needs_fetches(1), what="a new read")
    for request in watched.server.requests:
        if request.url.name == "secrets":
            assert "fieldSelector" in request.query or "as=PartialObjectMetadata" in request.headers["Accept"]


@pytest.mark.parametrize("events", range(1, 9))
def test_a_stop_in_the_middle_of_events_logs_no_problem(events: int, caplog: pytest.LogCaptureFixture) -> None:
    async def stop_after_the_events() -> None:
        server, keys = FakeApiServer(), list[str]()
        server.pods = []
        for number in range(100):
            server.events.put_nowait({"type": "ADDED", "object": build_pod(f"pod-{number}")})

        def enqueue(key: str) -> None:
            keys.append(key)
            if len(keys) == events:
                task.cancel()

        async with RawTestServer(server.answer) as http:

            async def load() -> Configuration:
                return Configuration(host=str(http.make_url("")))

            watcher = Watcher(("demo",), cache=Cache(), enqueue=enqueue, load_configuration=load, metrics=Metrics())
            task = asyncio.create_task(watcher.run(restore_signal_handlers=lambda: None))
            await asyncio.wait({task})
            assert task.cancelled()

    asyncio.run(stop_after_the_events())  # closes the generators that are left, as in the operator
    expected = "Unresolved resources"  # the fake server has only some of the kinds
    assert [message for message in caplog.messages if not message.startswith(expected)] == []

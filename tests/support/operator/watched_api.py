"""A small API server with watches that can stall or refuse, and the operator's real client, cache and watches."""

import asyncio
import itertools
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web
from aiohttp.test_utils import RawTestServer
from kubernetes.aio.client import Configuration

from sharedlogkv_operator.clients.cache import Cache
from sharedlogkv_operator.clients.kube import KINDS, ApiServer
from sharedlogkv_operator.manager.watch import WATCHED_KINDS, Watcher
from sharedlogkv_operator.metrics import Metrics
from tests.support.cluster.kubernetes import until

Manifest = dict[str, Any]

KINDS_BY_PLURAL = {KINDS[kind][1]: kind for kind in WATCHED_KINDS}


class WatchedApi:
    """Serves lists, watches, single objects and status writes.

    Attributes:
        is_stalled: the watches stay connected, and report nothing.
        unwatched: the namespaces whose watches are refused.
        forbidden: the namespaces in which all requests are refused.
        loses_responses: a write happens, and gets an error.
        served: the names of the objects that lists and single reads have returned.
        enqueued: the stores for which the watches have requested a pass.
    """

    def __init__(self) -> None:
        self.objects: dict[tuple[str, str, str], Manifest] = {}
        self.is_stalled = self.loses_responses = False
        self.unwatched: set[str] = set()
        self.forbidden: set[str] = set()
        self.served: list[str] = []
        self.enqueued: list[str] = []
        self.cache = Cache()
        self._watches: dict[tuple[str, str | None], asyncio.Queue[Manifest]] = {}
        self._versions = itertools.count(1)

    def put(self, kind: str, body: Manifest) -> None:
        metadata = body["metadata"]
        metadata["resourceVersion"] = str(next(self._versions))
        self.objects[kind, metadata["namespace"], metadata["name"]] = body
        self._send(kind, metadata["namespace"], {"type": "MODIFIED", "object": body})

    def delete(self, kind: str, namespace: str, name: str) -> None:
        self._send(kind, namespace, {"type": "DELETED", "object": self.objects.pop((kind, namespace, name))})

    def expire(self, kind: str, namespace: str | None = None) -> None:
        """End a watch, so that its objects are listed again."""
        self._watches[kind, namespace].put_nowait({"type": "ERROR", "object": {"code": 410}})

    @asynccontextmanager
    async def connect(self, namespaces: Sequence[str] = ()) -> AsyncIterator[ApiServer]:
        """Start the watches, wait until those that may run are synced, and yield the client."""
        async with RawTestServer(self._answer) as http:

            async def load() -> Configuration:
                return Configuration(host=str(http.make_url("")))

            metrics, enqueue = Metrics(), self.enqueued.append
            watcher = Watcher(namespaces, cache=self.cache, enqueue=enqueue, load_configuration=load, metrics=metrics)
            task = asyncio.create_task(watcher.run(restore_signal_handlers=lambda: None))
            kube = ApiServer(await load(), metrics=metrics, cache=self.cache, namespaces=namespaces)
            scopes = [each for each in namespaces or [None] if each not in self.unwatched | self.forbidden]

            async def is_synced() -> bool:
                return all(self.cache.find_stores(kind, each, ["-"]) == [] for kind in WATCHED_KINDS for each in scopes)

            try:
                await until(is_synced, what="synced watches", every_seconds=0.01)
                self.served.clear()
                yield kube
            finally:
                task.cancel()
                await asyncio.wait({task})
                await kube.close()

    def _send(self, kind: str, namespace: str, event: Manifest) -> None:
        queue = self._watches.get((kind, namespace)) or self._watches.get((kind, None))
        if queue is not None and not self.is_stalled:
            queue.put_nowait(json.loads(json.dumps(event)))

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        parts = request.path.split("/")
        position = next((number for number, part in enumerate(parts) if part in KINDS_BY_PLURAL), None)
        if position is None:
            return web.json_response(_discover(request.path))
        kind, is_watch = KINDS_BY_PLURAL[parts[position]], "watch" in request.query
        namespace = parts[position - 1] if "namespaces" in parts else None
        if namespace in self.forbidden or (is_watch and namespace in self.unwatched):
            return web.json_response({"message": f"forbidden in {namespace}"}, status=403)
        if is_watch:
            return await self._watch(request, kind, namespace)
        if not parts[position + 1 :]:
            return web.json_response(self._list(request, kind, namespace))
        if (body := self.objects.get((kind, namespace, parts[position + 1]))) is None:
            return web.json_response({}, status=404)
        if request.method == "PATCH":
            body["status"] = (await request.json())[1]["value"]
            self.put(kind, body)
            return web.json_response(body, status=504 if self.loses_responses else 200)
        self.served.append(body["metadata"]["name"])
        return web.json_response(body)

    def _list(self, request: web.BaseRequest, kind: str, namespace: str | None) -> Manifest:
        wanted = dict(term.split("=") for term in request.query.get("labelSelector", "").split(",") if "=" in term)
        found = [
            body
            for key, body in self.objects.items()
            if key[0] == kind and namespace in (None, key[1]) and "fieldSelector" not in request.query
            if wanted.items() <= body["metadata"].get("labels", {}).items()
        ]
        start = int(request.query.get("continue", 0))
        end = start + int(request.query["limit"])
        self.served += [body["metadata"]["name"] for body in found[start:end]]
        metadata = {"resourceVersion": str(next(self._versions)), "continue": str(end) if found[end:] else ""}
        return {"metadata": metadata, "items": found[start:end]}

    async def _watch(self, request: web.BaseRequest, kind: str, namespace: str | None) -> web.StreamResponse:
        queue = self._watches[kind, namespace] = asyncio.Queue()
        response = web.StreamResponse()
        await response.prepare(request)
        while True:
            event = await queue.get()
            await response.write(json.dumps(event).encode() + b"\n")
            if event["type"] == "ERROR":
                return response


def _discover(path: str) -> Manifest:
    if path == "/api":
        return {"versions": ["v1"]}
    if path == "/apis":
        groups = [each.split("/") for each in {KINDS[kind][0] for kind in WATCHED_KINDS} - {"v1"}]
        return {
            "groups": [{"name": g, "preferredVersion": {"version": v}, "versions": [{"version": v}]} for g, v in groups]
        }
    common = {"singularName": "", "namespaced": True, "verbs": ["list", "watch", "patch"]}
    resources = [
        {"name": plural, "kind": kind, **common}
        for plural, kind in KINDS_BY_PLURAL.items()
        if path.split("/", 2)[-1] == KINDS[kind][0]
    ]
    namespaces = {**common, "name": "namespaces", "kind": "Namespace", "namespaced": False, "verbs": []}
    return {"resources": [*resources, namespaces] if path == "/api/v1" else resources}

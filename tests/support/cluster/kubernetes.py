"""A thin Kubernetes API client for tests. It uses none of the operator's code."""

import asyncio
import json
import time
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Any

import aiohttp
from kubernetes.aio import client as kubernetes_client
from kubernetes.aio import config as kubernetes_config

Manifest = dict[str, Any]

RESOURCES = "/apis/sharedlog.dev/v1alpha1/namespaces/{namespace}/sharedlogkvs"
KINDS = {
    "Deployment": "/apis/apps/v1/namespaces/{namespace}/deployments",
    "CronJob": "/apis/batch/v1/namespaces/{namespace}/cronjobs",
    "Service": "/api/v1/namespaces/{namespace}/services",
    "PodDisruptionBudget": "/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets",
    "NetworkPolicy": "/apis/networking.k8s.io/v1/namespaces/{namespace}/networkpolicies",
    "Secret": "/api/v1/namespaces/{namespace}/secrets",
    "Event": "/api/v1/namespaces/{namespace}/events",
    "Pod": "/api/v1/namespaces/{namespace}/pods",
    "SharedLogKV": RESOURCES,
}
MERGE = "application/merge-patch+json"


async def load_configuration(kubeconfig: str) -> kubernetes_client.Configuration:
    """Returns the client configuration from a kubeconfig."""
    configuration = kubernetes_client.Configuration()
    await kubernetes_config.load_kube_config(  # type: ignore[no-untyped-call]  # the client is typed in part
        config_file=kubeconfig, client_configuration=configuration
    )
    return configuration


class KubeApi:
    """The API server, with the permissions of the tests' kubeconfig."""

    def __init__(self, configuration: kubernetes_client.Configuration) -> None:
        self._client = kubernetes_client.ApiClient(configuration)

    async def request(
        self, method: str, path: str, *, body: object = None, content_type: str = "application/json", **query: str
    ) -> tuple[int, Manifest]:
        """The HTTP status and the JSON answer."""
        status, text = await self._exchange(method, path, body=body, content_type=content_type, query=query)
        return status, json.loads(text)

    async def _exchange(
        self, method: str, path: str, *, body: object, content_type: str, query: Mapping[str, str]
    ) -> tuple[int, bytes]:
        response = await self._send(method, path, body=body, content_type=content_type, query=query, timeout_seconds=20)
        text: bytes = await response.read()  # type: ignore[no-untyped-call]  # the client is typed in part
        return response.status, text

    async def _send(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, str],
        timeout_seconds: float | None,
        body: object = None,
        content_type: str = "application/json",
    ) -> Any:
        serialized = await self._client.param_serialize(
            method,
            path,
            query_params=list(query.items()),
            header_params={"Accept": "application/json", "Content-Type": content_type},
            body=body,
            auth_settings=["BearerToken"],
        )
        return await self._client.call_api(*serialized, _request_timeout=aiohttp.ClientTimeout(total=timeout_seconds))

    async def call(self, method: str, path: str, **arguments: Any) -> Manifest:
        """The answer to a request that must succeed."""
        status, answer = await self.request(method, path, **arguments)
        assert status < 300, f"{method} {path}: {status} {answer.get('message')}"
        return answer

    async def create(self, kind: str, manifest: Manifest, **query: str) -> Manifest:
        """Creates the object and returns it."""
        path = KINDS[kind].format(namespace=manifest["metadata"]["namespace"])
        return await self.call("POST", path, body=manifest, **query)

    async def get(self, kind: str, namespace: str, name: str) -> Manifest | None:
        """The object; None when there is none."""
        status, answer = await self.request("GET", f"{KINDS[kind].format(namespace=namespace)}/{name}")
        assert status in (200, 404), answer
        return answer if status == 200 else None

    async def versions_after(self, kind: str, namespace: str, name: str, resource_version: str) -> list[Manifest]:
        """Returns every version of an object after `resource_version`, in order, up to its deletion."""
        query = {"watch": "true", "resourceVersion": resource_version, "timeoutSeconds": "1"}
        query["fieldSelector"] = f"metadata.name={name}"
        path = KINDS[kind].format(namespace=namespace)
        status, text = await self._exchange("GET", path, body=None, content_type="application/json", query=query)
        assert status == 200, text
        return [json.loads(line)["object"] for line in text.splitlines()]

    async def watch(self, kind: str, namespace: str) -> AsyncIterator[tuple[str, Manifest]]:
        """Yields `ADDED` with each present object, and then each change: `ADDED`, `MODIFIED` or `DELETED`."""
        path = KINDS[kind].format(namespace=namespace)
        listed = await self.call("GET", path)
        for item in listed["items"]:
            yield "ADDED", item
        query = {
            "watch": "true",
            "allowWatchBookmarks": "true",
            "resourceVersion": listed["metadata"]["resourceVersion"],
        }
        while True:  # The API server ends old and slow watches.
            async with (await self._send("GET", path, query=query, timeout_seconds=None)).response as response:
                assert response.status == 200, await response.text()
                async for line in response.content:
                    event = json.loads(line)
                    assert event["type"] != "ERROR", event
                    query["resourceVersion"] = event["object"]["metadata"]["resourceVersion"]
                    if event["type"] != "BOOKMARK":
                        yield event["type"], event["object"]

    async def list(self, kind: str, namespace: str) -> "list[Manifest]":
        """All objects of that kind."""
        items: list[Manifest] = (await self.call("GET", KINDS[kind].format(namespace=namespace)))["items"]
        return items

    async def patch(self, kind: str, namespace: str, name: str, change: Manifest, *, part: str = "") -> Manifest:
        """The object after a merge patch; `part` may be `/status` or `/scale`."""
        path = f"{KINDS[kind].format(namespace=namespace)}/{name}{part}"
        return await self.call("PATCH", path, body=change, content_type=MERGE)

    async def delete(self, kind: str, namespace: str, name: str, **options: object) -> None:
        """Deletes the object; `options` as in DeleteOptions."""
        path = f"{KINDS[kind].format(namespace=namespace)}/{name}"
        await self.call("DELETE", path, body={"kind": "DeleteOptions", "apiVersion": "v1", **options})

    async def close(self) -> None:
        """Ends the session."""
        await self._client.close()  # type: ignore[no-untyped-call]  # the client is typed in part


@asynccontextmanager
async def connect(kubeconfig: str) -> AsyncIterator[KubeApi]:
    """Yields a client for this kubeconfig."""
    api = KubeApi(await load_configuration(kubeconfig))
    try:
        yield api
    finally:
        await api.close()


def build_store(namespace: str, name: str = "store", *, servers: str = "kafka:9092", **spec: Any) -> Manifest:
    """A SharedLogKV for one broker; `spec` overrides whole fields of the spec."""
    topic = {"replicationFactor": 1, "minInSyncReplicas": 1}
    return {
        "apiVersion": "sharedlog.dev/v1alpha1",
        "kind": "SharedLogKV",
        "metadata": {"namespace": namespace, "name": name},
        "spec": {"kafka": {"bootstrapServers": servers}, "topic": topic, **spec},
    }


def unique(prefix: str) -> str:
    """Returns a unique name."""
    return f"{prefix}-{uuid.uuid4().hex[:8]}"


async def until(
    probe: Callable[[], Awaitable[object]], *, what: str, timeout_seconds: float = 20, every_seconds: float = 0.05
) -> Any:
    """Calls `probe` until its result is true, and returns the result.

    Raises:
        AssertionError: the timeout passed.
    """
    deadline = time.monotonic() + timeout_seconds
    while True:
        result = await probe()
        if result:
            return result
        assert time.monotonic() < deadline, f"not within {timeout_seconds} s: {what}"
        await asyncio.sleep(every_seconds)


def condition(body: Mapping[str, Any] | None, type_: str) -> Manifest:
    """A condition in an object's status; empty when it has none."""
    conditions = ((body or {}).get("status") or {}).get("conditions", [])
    return next((dict(item) for item in conditions if item["type"] == type_), {})

"""Stores with a real operator, whose replicas are processes on this machine."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from sharedlogkv.api import names
from tests.support.cluster.kubernetes import KubeApi, condition, until
from tests.support.cluster.local_pods import local_pods, read_admin_credentials
from tests.support.operator.process import running
from tests.support.replica.client import ReplicaClient
from tools.environment import Environment

Manifest = dict[str, Any]

START_SECONDS = 60


@dataclass(frozen=True, slots=True)
class LocalStores:
    """The stores in the namespace of one test. `folder` gets the replicas' logs."""

    environment: Environment
    api: KubeApi
    namespace: str
    folder: Path

    @asynccontextmanager
    async def run(self) -> AsyncIterator[None]:
        """Run the operator and the pods."""
        async with (
            running(self.environment.kubeconfig, namespaces=self.namespace, resync_seconds=1),
            local_pods(self.api, self.namespace, self.folder),
        ):
            yield

    async def get(self, name: str) -> Manifest:
        """Return the resource of a store."""
        body = await self.api.get("SharedLogKV", self.namespace, name)
        assert body is not None
        return body

    async def find_address(self, name: str) -> str:
        """Return the address of the store's only pod."""
        pods = await self.api.list("Pod", self.namespace)
        (pod,) = [pod for pod in pods if pod["metadata"]["name"].startswith(f"{name}-")]
        return str(pod["status"]["podIP"])

    async def connect(self, name: str) -> ReplicaClient:
        """Return a client of the store's only pod, with the admin's credentials."""
        credentials = await read_admin_credentials(self.api, self.namespace, name)
        return ReplicaClient(await self.find_address(name), names.HTTP_PORT, credentials)

    async def await_condition(self, name: str, type_: str, reason: str) -> None:
        """Wait until the condition of the store has this reason."""

        async def has_reason() -> bool:
            body = await self.get(name)
            found = condition(body, type_)
            return (found.get("observedGeneration"), found.get("reason")) == (body["metadata"]["generation"], reason)

        await until(has_reason, what=f"{type_} of {name} with the reason {reason}", timeout_seconds=START_SECONDS)

"""Runs the pods of a `FakeKube` as processes, each at a loopback address of its own."""

import asyncio
import socket
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

import aiohttp

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.access.store_secrets import parse_entries
from tests.support.certificates import mount_secret
from tests.support.cluster.local_pods import LocalPod, start_pod
from tests.support.operator.deployments import is_terminating, report_pod
from tests.support.operator.fakes import FakeKube, Manifest
from tools.replica_program import replica_program

MISSING_IMAGE: Final = "missing:1"
"""A pod with this image never starts."""

PORT_VARIABLES: Final = {
    names.HTTP_PORT: "SLKV_REPLICA_HTTP_PORT",
    names.ADMIN_PORT: "SLKV_REPLICA_ADMIN_PORT",
    constants.PEER_PORT: "SLKV_REPLICA_PEER_PORT",
}


class Kubelet:
    """Starts, probes and stops the pods.

    Attributes:
        ports: the free port that replaces each port of a pod.
        requests: held during a request through the Service. No pod ends meanwhile, as if it drained its connections.
    """

    def __init__(self, kube: FakeKube, folder: Path) -> None:
        self._kube = kube
        self._folder = folder
        self._running: dict[str, LocalPod] = {}
        self._dead: set[str] = set()
        self._reservations = ExitStack()
        self.ports = {port: self._reserve_port() for port in PORT_VARIABLES}
        self.requests = asyncio.Lock()

    async def sync(self) -> None:
        """Take one step for each pod."""
        for name in self._running.keys() - {pod["metadata"]["name"] for pod in self._kube.pods}:
            await self._stop(name)
        for pod in [pod for pod in self._kube.pods if pod["metadata"]["name"] not in self._dead]:
            name = pod["metadata"]["name"]
            if is_terminating(pod):
                await self._stop(name)
                self._kube.remove(pod, orphan=False)
            elif pod["spec"]["containers"][0]["image"] == MISSING_IMAGE:
                report_pod(pod, "", is_passing=False, waits_for="ImagePullBackOff")
            elif name in self._running:
                await self._probe(pod, self._running[name])
            else:
                await self._start(pod)

    async def fail_node(self, pod: Manifest) -> None:
        """End the pod's process. The pod is not ready from now on, and its deletion never ends."""
        async with self.requests:
            self._dead.add(pod["metadata"]["name"])
            local = self._running.pop(pod["metadata"]["name"])
            report_pod(pod, local.address, is_passing=False)
        local.process.kill()
        await local.process.wait()

    async def close(self) -> None:
        """Kill all processes."""
        for local in self._running.values():
            with suppress(ProcessLookupError):
                local.process.kill()
            await local.process.wait()
        self._reservations.close()

    def _reserve_port(self) -> int:
        """Return a port that no other test gets. It stays free at the addresses of the pods."""
        reservation = self._reservations.enter_context(socket.socket())
        reservation.bind(("127.0.0.1", 0))
        return reservation.getsockname()[1]

    async def _start(self, pod: Manifest) -> None:
        name, namespace = pod["metadata"]["name"], pod["metadata"]["namespace"]
        volumes = {each["name"]: (namespace, each["secret"]["secretName"]) for each in pod["spec"]["volumes"]}
        if not self._kube.secrets.keys() >= set(volumes.values()):
            report_pod(pod, "", is_passing=False, waits_for="ContainerCreating")
            return
        (self._folder / name).mkdir()
        for volume, key in volumes.items():
            mount_secret(self._folder / name / volume, parse_entries(self._kube.secrets[key]))
        ports = {variable: str(self.ports[port]) for port, variable in PORT_VARIABLES.items()}
        self._running[name] = await start_pod(pod, self._folder, replica_program(), **ports)

    async def _probe(self, pod: Manifest, local: LocalPod) -> None:
        """Report the readiness. Without a short timeout, a busy machine takes no pod from the Service."""
        name, is_passing = pod["metadata"]["name"], False
        assert local.process.returncode is None, (self._folder / f"{name}.log").read_text()
        url = f"https://{local.address}:{self.ports[names.ADMIN_PORT]}/readyz"
        with suppress(aiohttp.ClientConnectionError):
            async with aiohttp.request("GET", url, ssl=False) as response:
                is_passing = response.ok
        if name not in self._dead:
            report_pod(pod, local.address, is_passing=is_passing)

    async def _stop(self, name: str) -> None:
        if (local := self._running.get(name)) is None:
            return
        async with self.requests:
            local.process.terminate()
        await local.process.wait()
        del self._running[name]

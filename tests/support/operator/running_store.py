"""A store without a Kubernetes cluster: the real reconciler and a real replica in this process, on a real Kafka.

Only the API server is a fake. The replica gets the variables and the Secrets of the operator's pod template.
"""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import aiohttp

from sharedlogkv.api import names
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.clients.kafka_pool import KafkaPool
from sharedlogkv_operator.clients.replicas import HttpReplicaClient
from sharedlogkv_operator.core.children.manifests import MOUNT_ROOT
from sharedlogkv_operator.core.model.conditions import Condition
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_replica.app import App
from sharedlogkv_replica.config import parse_config
from tests.support.background import in_background
from tests.support.certificates import mount_secret
from tests.support.cluster.local_pods import read_environment
from tests.support.credentials import Credentials
from tests.support.operator.world import Manifest, World
from tests.support.replica.accounts import build_quick_hasher
from tests.support.replica.meter import FixedMeter

LIFETIME_SECONDS: Final = 90.0
PASS_PAUSE_SECONDS: Final = 0.1
POD: Final = "store-1-replica"


class RunningStore:
    """A store with one replica. The operator works only in `reconcile`. Create it with `run_store`."""

    def __init__(self, world: World, folder: Path, stack: AsyncExitStack) -> None:
        self._world = world
        self._folder = folder
        self._stack = stack
        self._address = "127." + ".".join(str(1 + secrets.randbelow(254)) for _ in range(3))
        self._app: App | None = None
        self._deadline = time.monotonic() + LIFETIME_SECONDS

    @property
    def has_replica(self) -> bool:
        """True once the operator has made the Deployment."""
        return self._app is not None

    @property
    def topic_ready(self) -> Condition:
        """The condition `TopicReady` after the last pass."""
        return self._world.condition("TopicReady")

    async def reconcile(self) -> Condition:
        """Do the kubelet's work, run a pass, and return the condition `Ready`.

        Raises:
            AssertionError: the store has run for `LIFETIME_SECONDS`. This ends a test that waits for another condition.
        """
        if self._app is None and self._world.deployment is not None:
            await self._start_replica()
        await asyncio.sleep(PASS_PAUSE_SECONDS)
        self._report_pod()
        self._world.now = datetime.now(UTC)
        await self._world.reconcile()
        ready = self._world.condition("Ready")
        assert time.monotonic() < self._deadline, f"{self._world.body['spec']['writeMode']}: {ready}"
        return ready

    async def request(self, method: str, key: str, value: bytes | None = None) -> tuple[int, str]:
        """Send a request for a key as the store's administrator, and return the status and the body."""
        credentials = Credentials.from_admin_secret(self._world.kube.secrets["demo", "store-admin"])
        async with aiohttp.request(
            method,
            f"https://{self._address}:{names.HTTP_PORT}/v1/kv/{key}",
            data=value,
            headers={"Authorization": f"Bearer {credentials.token}"},
            ssl=credentials.tls_context(),
            server_hostname=credentials.server_name,
        ) as response:
            return response.status, await response.text()

    async def _start_replica(self) -> None:
        self._world.add_pod(POD, ip=self._address, is_ready=False)
        [pod] = self._world.kube.pods
        self._folder.mkdir()
        for volume in pod["spec"]["volumes"]:
            entries = self._world.read_secret(volume["secret"]["secretName"])
            mount_secret(self._folder / volume["name"], {name: data.decode() for name, data in entries.items()})
        variables = read_environment(pod, self._address)
        variables = {name: value.replace(MOUNT_ROOT, str(self._folder)) for name, value in variables.items()}
        config = parse_config([f"--host={self._address}", "--drain-seconds=0"], variables)
        self._app = App(config, meter=FixedMeter(), hasher=build_quick_hasher())
        await self._stack.enter_async_context(in_background(self._app.run))
        await asyncio.wait_for(self._app.started.wait(), LIFETIME_SECONDS)

    def _report_pod(self) -> None:
        if self._app is None:
            return
        is_ready = self._app.replica.readiness.ready
        self._world.kube.pods[0]["status"]["conditions"] = [{"type": "Ready", "status": str(is_ready)}]
        self._world.serve()
        self._world.deployment["status"] |= dict.fromkeys(("readyReplicas", "availableReplicas"), int(is_ready))


@asynccontextmanager
async def run_store(spec: Manifest, folder: Path) -> AsyncIterator[RunningStore]:
    """Yield a store that has this spec, with the defaults of the CRD. Its Secrets are mounted in `folder`."""
    world, metrics = World(), Metrics()
    async with AsyncExitStack() as stack:
        world.kafka = KafkaPool(
            lambda servers, login: ConfluentAdmin(servers, metrics=metrics, login=login), borrowers_limit=1
        )
        stack.push_async_callback(world.kafka.close)
        world.replicas = HttpReplicaClient()
        stack.push_async_callback(world.replicas.close)
        world.restart_operator()
        world.create(spec={**spec, "replicas": 1})
        yield RunningStore(world, folder, stack)

"""A store whose manifest comes from git. The plugin, the reconciler, the replicas and Kafka are real.

The API server is `FakeKube`, which lacks the CRD's validation rules. Each store has a namespace of its own.
"""

import asyncio
import copy
import functools
import os
import secrets
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, NamedTuple

import aiohttp

from sharedlogkv.api import names
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.clients.kafka_pool import KafkaPool
from sharedlogkv_operator.clients.replicas import HttpReplicaClient
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.topic.topic import build_topic_config
from sharedlogkv_operator.metrics import Metrics
from tests.integration.gitops.kubectl import FakeKubectl
from tests.integration.gitops.kubelet import Kubelet
from tests.support.background import in_background
from tests.support.cluster.kubernetes import condition
from tests.support.credentials import Credentials
from tests.support.environ import inherit_environ
from tests.support.log.kafka import KafkaCluster
from tests.support.operator.crd import fill_defaults
from tests.support.operator.deployments import DeploymentController, list_deployments, list_endpoints
from tests.support.operator.fakes import Manifest
from tests.support.operator.objects import build_resource, build_resource_body
from tests.support.operator.world import World
from tests.support.waiting import HANG_SECONDS

NAME: Final = "store"
KEY, FIRST_VALUE = "colour", "red"
PAUSE_SECONDS: Final = 0.1
DEADLINE_SECONDS: Final = 2 * HANG_SECONDS


class Answer(NamedTuple):
    """The end of a request or of a command. A request has the status 0 if the Service has no endpoint."""

    status: int
    text: str


class GitStore:
    """One store and the cluster around it. Use it inside `run`.

    Attributes:
        topic: the name of the store's first topic.
        world: the API server and the operator.
        controller: creates the pods.
        kubelet: runs them.
    """

    def __init__(self, kafka: KafkaCluster, folder: Path) -> None:
        self._namespace = f"gitops-{secrets.token_hex(4)}"
        self.topic = f"{self._namespace}.{NAME}"
        self.world = World()
        self.controller = DeploymentController(self.world.kube, lambda: datetime.now(UTC))
        self.kubelet = Kubelet(self.world.kube, folder)
        self._kafka = kafka
        self._folder = folder
        self._kubectl = FakeKubectl(self.world.kube, self._namespace, self.kubelet.ports)
        self._git: Manifest = {
            "kafka": {"bootstrapServers": kafka.bootstrap_servers},
            "topic": {"replicationFactor": 1, "minInSyncReplicas": 1},
            "replicas": 1,
        }
        self._passes = 0

    @asynccontextmanager
    async def run(self) -> AsyncIterator[None]:
        """Run the operator and the controllers."""
        world, metrics = self.world, Metrics()
        async with AsyncExitStack() as stack:
            stack.push_async_callback(self.kubelet.close)
            world.kafka = KafkaPool(
                lambda servers, login: ConfluentAdmin(servers, metrics=metrics, login=login), borrowers_limit=4
            )
            stack.push_async_callback(world.kafka.close)
            world.replicas = HttpReplicaClient(port=self.kubelet.ports[names.ADMIN_PORT])
            stack.push_async_callback(world.replicas.close)
            world.restart_operator()
            await stack.enter_async_context(self._kubectl.install(self._folder))
            await stack.enter_async_context(in_background(self._operate, self._run_pods))
            yield

    # Git.

    async def create(self, **changes: Any) -> None:
        """Commit the first manifest, and write `FIRST_VALUE`."""
        self.commit(**changes)
        await self.wait_until_ready()
        await self.put(FIRST_VALUE)

    def commit(self, **changes: Any) -> None:
        """Merge the changes into the manifest's spec, and sync."""
        self._git = _merge(self._git, changes)
        self.sync()

    def sync(self, *, as_flux: bool = False) -> None:
        """Apply the manifest on the server's side. Flux also removes the fields of managers named `kubectl...`."""
        if not self.body:
            metadata = {"namespace": self._namespace, "uid": secrets.token_hex(8)}
            self.world.kube.put(build_resource_body(metadata=metadata, spec=self._git))
            self._kubectl.managers.clear()
            return
        body = copy.deepcopy(self.body)
        for (*parents, field), manager in self._kubectl.managers.items():
            if as_flux and manager.startswith("kubectl"):
                functools.reduce(lambda part, name: part.get(name, {}), parents, body).pop(field, None)
        body["spec"] = fill_defaults(_merge(body["spec"], self._git))
        body["metadata"]["generation"] += body["spec"] != self.body["spec"]
        if body != self.body:
            self.world.kube.put(body)

    async def delete(self) -> None:
        """Delete the resource, and wait until it is gone."""
        self.world.kube.delete(self._namespace, NAME, now=datetime.now(UTC).isoformat())
        await self.wait_until(lambda: not self.body, "the end of the resource")

    # Kafka.

    async def delete_topic(self) -> None:
        """Delete the first topic."""
        await asyncio.to_thread(self._kafka.delete_topic, self.topic)

    async def lose_topic(self, *, is_created_again: bool = False) -> None:
        """Delete the first topic, and wait until the operator and the replicas have noticed it."""
        await self.delete_topic()
        if is_created_again:
            config = build_topic_config(build_resource(spec=self._git).spec.topic)
            await asyncio.to_thread(self._kafka.create_topic, self.topic, config=config)
        await self.wait_for("TopicReady", reason="TopicReplaced" if is_created_again else "TopicLost")
        await self.wait_for("Available", reason="TopicLost")
        await self.wait_for("LastCopy", status="True")

    # The plugin, and clients.

    async def run_plugin(self, command: str, *options: str) -> Answer:
        """Run `kubectl slkv COMMAND` for the store."""
        process = await asyncio.create_subprocess_exec(
            *(Path(sys.executable).with_name("kubectl-slkv"), command, NAME, *options),
            env=inherit_environ() | {"PATH": f"{self._folder}{os.pathsep}{os.environ['PATH']}"},
            cwd=self._folder,
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )
        try:
            output, _ = await process.communicate()
        finally:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()
        return Answer(process.returncode, output.decode())

    async def try_rescue(self, *options: str) -> Answer:
        """Run `kubectl slkv rescue` without its question."""
        return await self.run_plugin("rescue", "--yes", f"--wait={DEADLINE_SECONDS:g}s", *options)

    async def rescue(self, *options: str) -> None:
        """Run a rescue that must succeed."""
        result = await self.try_rescue(*options)
        assert result.status == 0, f"{result.text}\n{self._describe()}"

    async def request(self, method: str, path: str, body: str | None = None, *, port: int = names.HTTP_PORT) -> Answer:
        """Send one request as the administrator to a random endpoint of the Service."""
        async with self.kubelet.requests:
            if not (endpoints := list_endpoints(self.world.kube, self._namespace, NAME)):
                return Answer(0, "the Service has no endpoint")
            credentials = Credentials.from_admin_secret(self.world.kube.secrets[self._namespace, f"{NAME}-admin"])
            async with aiohttp.request(
                method,
                f"https://{secrets.choice(endpoints)['status']['podIP']}:{self.kubelet.ports[port]}{path}",
                data=body and body.encode(),
                headers={"Authorization": f"Bearer {credentials.token}"},
                ssl=credentials.tls_context(),
                server_hostname=credentials.server_name,
            ) as response:
                return Answer(response.status, await response.text())

    async def get(self, consistency: str = "linearizable") -> str:
        """Return the value of `KEY`."""
        return await self._insist("GET", f"/v1/kv/{KEY}?consistency={consistency}")

    async def put(self, value: str, *, key: str = KEY) -> None:
        """Write a value."""
        await self._insist("PUT", f"/v1/kv/{key}", value)

    async def _insist(self, method: str, path: str, body: str | None = None) -> str:
        """Repeat a request while the store is unavailable, as our client does. Return the answer's body."""
        deadline = asyncio.get_running_loop().time() + HANG_SECONDS
        passing = (0, HTTPStatus.SERVICE_UNAVAILABLE, HTTPStatus.GATEWAY_TIMEOUT)
        while (answer := await self.request(method, path, body)).status in passing:
            assert asyncio.get_running_loop().time() < deadline, f"{answer}\n{self._describe()}"
            await asyncio.sleep(PAUSE_SECONDS)
        assert answer.status < HTTPStatus.MULTIPLE_CHOICES, answer
        return answer.text

    @asynccontextmanager
    async def expect_no_missed_read(self) -> AsyncIterator[None]:
        """Read `KEY` with `eventual` all the time. Each read must be answered at its first attempt."""
        answers: list[Answer] = []

        async def read() -> None:
            while True:
                answers.append(await self.request("GET", f"/v1/kv/{KEY}?consistency=eventual"))
                await asyncio.sleep(PAUSE_SECONDS / 2)

        async with in_background(read):
            yield
            count = len(answers)
            await self.wait_until(lambda: len(answers) > count, "a last read")
        missed = [answer for answer in answers if answer.status != HTTPStatus.OK]
        assert not missed, f"{len(missed)} of {len(answers)} reads were missed, first with {missed[0]}"

    # The state.

    @property
    def body(self) -> Manifest:
        """The resource; empty if it is gone."""
        return self.world.kube.resources.get((self._namespace, NAME), {})

    @property
    def status(self) -> Manifest:
        """The resource's status."""
        return self.body.get("status", {})

    @property
    def move(self) -> Manifest:
        """`status.move`; empty before the first move."""
        return self.status.get("move", {})

    @property
    def pod_names(self) -> set[str]:
        """The names of all pods."""
        return {pod["metadata"]["name"] for pod in self.world.kube.pods}

    async def wait_until(self, is_reached: Callable[[], object], what: str) -> None:
        """Wait for a state. The failure shows the status."""
        deadline = asyncio.get_running_loop().time() + DEADLINE_SECONDS
        while not is_reached():
            assert asyncio.get_running_loop().time() < deadline, f"not in time: {what}\n{self._describe()}"
            await asyncio.sleep(PAUSE_SECONDS / 2)

    async def wait_for(self, type_: str, **fields: str) -> None:
        """Wait until the condition has these fields for the present spec."""

        def is_reached() -> bool:
            wanted = {**fields, "observedGeneration": self.body["metadata"]["generation"]}
            return wanted.items() <= condition(self.body, type_).items()

        await self.wait_until(is_reached, f"{type_} with {fields}")

    async def wait_until_ready(self) -> None:
        """Wait until the store is Ready, and has no second Deployment."""
        await self.wait_for("Ready", status="True")
        await self.wait_until(lambda: len(list_deployments(self.world.kube)) == 1, "one Deployment")

    async def wait_for_passes(self, count: int = 5) -> None:
        """Give the operator and the controllers this many further turns."""
        last = self._passes + count
        await self.wait_until(lambda: self._passes > last, "the operator's passes")

    def _describe(self) -> str:
        conditions = self.status.get("conditions", ())
        lines = [f"{each['type']}={each['status']} {each['reason']}: {each['message']}" for each in conditions]
        return "\n".join([*lines, f"move: {self.move}", f"pods: {sorted(self.pod_names)}", f"logs: {self._folder}"])

    async def _operate(self) -> None:
        while True:
            self.world.now = datetime.now(UTC)
            with suppress(KubeFailure):
                await self.world.reconciler.reconcile(self._namespace, NAME)
            self.controller.sync()
            self._passes += 1
            await asyncio.sleep(2 * PAUSE_SECONDS)

    async def _run_pods(self) -> None:
        while True:
            self.world.now = datetime.now(UTC)
            self.controller.sync()
            await self.kubelet.sync()
            await asyncio.sleep(2 * PAUSE_SECONDS)


def _merge(target: Manifest, changes: Manifest) -> Manifest:
    merged = {name: _merge(target.get(name, {}), part) for name, part in changes.items() if isinstance(part, dict)}
    return {**target, **changes, **merged}

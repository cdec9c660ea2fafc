"""The process that plays the kubelet and the replicas of all pods of the fleet.

Kubernetes' own controllers create the pods and write the status of the Deployments. A played pod becomes Ready at once.
Its replica does not notice a deleted topic, so the operator must ask Kafka.

The process reads a `Script` from its standard input. It answers each further line with its `Traffic`.
"""

import asyncio
import functools
import ipaddress
import itertools
import resource
import ssl
import sys
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

import msgspec
import uvloop
from confluent_kafka import KafkaError, KafkaException, Message, Producer

from sharedlogkv.inputs.files import Content, load_key_pair
from sharedlogkv_operator.core.access.store_secrets import OPERATOR_TOKEN_ENTRY, parse_entries
from sharedlogkv_replica.aio.tls_transport import create_context
from tests.bench.errors import BenchError
from tests.bench.operator.admin_port import AdminConnection, Traffic
from tests.bench.operator.fleet import NAMESPACE
from tests.bench.operator.played_store import PlayedStore
from tests.bench.operator.sample import Sample
from tests.support.cluster.kubectl import ADMIN_PORT
from tests.support.cluster.kubernetes import KINDS, MERGE, KubeApi, Manifest, connect, until
from tests.support.cluster.local_pods import read_environment

_FIRST_ADDRESS: Final = ipaddress.IPv4Address("127.1.0.1")
_RECORD_SECONDS: Final = 3.0
"""Each running store writes a record in this time."""

_TICK_SECONDS: Final = 0.1
_STARTS_AT_ONCE: Final = 8
_LINE_LIMIT_BYTES: Final = 2**24


@dataclass(frozen=True, slots=True)
class Script:
    """The addresses of the cluster and of Kafka, the pages to imitate, and whether no client writes to the stores."""

    kubeconfig: str
    kafka: str
    sample: Sample
    is_idle: bool


@dataclass(frozen=True, slots=True)
class _Login:
    context: ssl.SSLContext
    token: bytes


class _Player:
    """Starts and stops the played replicas, and writes to their topics."""

    def __init__(self, api: KubeApi, script: Script) -> None:
        self.traffic = Traffic()
        self._api = api
        self._script = script
        # The producer must not create a deleted topic again.
        settings = {"allow.auto.create.topics": False, "message.timeout.ms": 30_000, "log_level": 2}
        self._producer = Producer({"bootstrap.servers": script.kafka, **settings})
        self._stores: dict[str, PlayedStore] = {}
        self._logins: dict[str, asyncio.Task[_Login]] = {}
        self._pods: dict[str, asyncio.Task[None]] = {}
        self._free_starts = asyncio.Semaphore(_STARTS_AT_ONCE)

    async def run_pods(self) -> None:
        """Run a task for each pod."""
        taken = {pod["status"].get("podIP") for pod in await self._api.list("Pod", NAMESPACE)}
        addresses = (address for number in itertools.count() if (address := str(_FIRST_ADDRESS + number)) not in taken)
        async with asyncio.TaskGroup() as group:
            async for change, pod in self._api.watch("Pod", NAMESPACE):
                name = pod["metadata"]["name"]
                if change == "ADDED":
                    self._pods[name] = group.create_task(
                        self._run_pod(pod, pod["status"].get("podIP") or next(addresses))
                    )
                elif change == "DELETED":
                    self._pods.pop(name).cancel()

    async def write_records(self) -> None:
        """Write to the topics of the running stores, a share of them at each tick."""
        shares = round(_RECORD_SECONDS / _TICK_SECONDS)
        for share in itertools.cycle(range(shares)):
            for store in list(self._stores.values())[share::shares]:
                if store.addresses:
                    self._write_record(store)
            self._producer.poll(0)
            await asyncio.sleep(_TICK_SECONDS)

    def _write_record(self, store: PlayedStore) -> None:
        def note_delivery(error: KafkaError | None, record: Message) -> None:
            if error is None:
                store.note_record(record.offset())

        try:
            self._producer.produce(store.topic, bytes(100), b"key", on_delivery=note_delivery)
        except KafkaException as error:
            if error.args[0].code() != KafkaError._UNKNOWN_TOPIC:  # The benchmark deletes some topics.
                raise

    async def _run_pod(self, pod: Manifest, address: str) -> None:
        name, store_name = pod["metadata"]["name"], pod["metadata"]["labels"]["sharedlog.dev/store"]
        if store_name not in self._stores:
            self._stores[store_name] = _build_store(
                store_name, read_environment(pod, address), is_idle=self._script.is_idle
            )
            self._logins[store_name] = asyncio.create_task(self._read_login(store_name))
            self._write_record(self._stores[store_name])
        store, login = self._stores[store_name], await asyncio.shield(self._logins[store_name])
        await store.has_record.wait()  # A replica reads its log before it serves.

        def accept() -> AdminConnection:
            build_page = functools.partial(store.build_page, name, sample=self._script.sample)
            return AdminConnection(build_page, topic=store.topic, token=login.token, traffic=self.traffic)

        loop = asyncio.get_running_loop()
        server = await loop.create_server(accept, address, ADMIN_PORT, ssl=login.context)
        is_new = "podIP" not in pod["status"]
        store.add_replica(name, address, is_new=is_new)
        self.traffic.ports += 1
        try:
            if is_new:
                await self._report_ready(pod, address)
            await asyncio.Event().wait()
        finally:
            del store.addresses[name]
            self.traffic.ports -= 1
            server.close()

    async def _read_login(self, store_name: str) -> _Login:
        async with self._free_starts:
            replica = parse_entries(await self._api.get("Secret", NAMESPACE, f"{store_name}-replica"))
            operator = parse_entries(await self._api.get("Secret", NAMESPACE, f"{store_name}-operator"))
        context = create_context(is_server=True)
        chain, key = (Content(entry, replica[entry]) for entry in ("tls.crt", "tls.key"))
        load_key_pair(context, chain, key)
        return _Login(context, operator[OPERATOR_TOKEN_ENTRY])

    async def _report_ready(self, pod: Manifest, address: str) -> None:
        path = f"{KINDS['Pod'].format(namespace=NAMESPACE)}/{pod['metadata']['name']}/status"
        body = {"status": _build_pod_status(pod, address)}
        async with self._free_starts:
            status, answer = await self._api.request("PATCH", path, body=body, content_type=MERGE)
        assert status in (200, 404), answer  # 404 means that the pod was deleted meanwhile


def _build_store(name: str, variables: dict[str, str], *, is_idle: bool) -> PlayedStore:
    topic_id, owner = variables["SLKV_REPLICA_TOPIC_ID"], variables["SLKV_REPLICA_OWNER"]
    return PlayedStore(f"{NAMESPACE}.{name}", topic_id, owner, uuid.uuid5(uuid.NAMESPACE_OID, topic_id).hex, is_idle)


def _build_pod_status(pod: Manifest, address: str) -> Manifest:
    """Return the status of a Ready pod, with the fields that a kubelet writes."""
    now, container = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ"), pod["spec"]["containers"][0]
    types = ("PodReadyToStartContainers", "Initialized", "Ready", "ContainersReady", "PodScheduled")
    container_status = {
        **{field: container[field] for field in ("name", "image", "resources", "volumeMounts")},
        "imageID": f"sha256:{'0' * 64}",
        "containerID": f"containerd://{uuid.uuid4().hex * 2}",
        "ready": True,
        "started": True,
        "restartCount": 0,
        "state": {"running": {"startedAt": now}},
    }
    return {
        "phase": "Running",
        "startTime": now,
        "podIP": address,
        "podIPs": [{"ip": address}],
        "conditions": [{"type": type_, "status": "True", "lastTransitionTime": now} for type_ in types],
        "containerStatuses": [container_status],
    }


async def _play() -> None:
    """Play until the standard input ends."""
    lines = asyncio.StreamReader(_LINE_LIMIT_BYTES)
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    script = msgspec.json.decode(await lines.readline(), type=Script)
    async with connect(script.kubeconfig) as api, asyncio.TaskGroup() as group:
        player = _Player(api, script)
        tasks = [group.create_task(player.run_pods()), group.create_task(player.write_records())]
        while await lines.readline():
            print(msgspec.json.encode(player.traffic).decode(), flush=True)
            player.traffic.asked.clear()
        for task in tasks:
            task.cancel()


@dataclass(frozen=True, slots=True)
class PlayedReplicas:
    """The process, as the benchmark uses it."""

    process: asyncio.subprocess.Process

    async def watch_process(self) -> None:
        """Raise `BenchError` when the process ends."""
        raise BenchError(f"the process of the played replicas has ended with status {await self.process.wait()}")

    async def await_pods(self, count: int) -> None:
        """Wait until this number of pods listens."""

        async def has_count() -> bool:
            return (await self.read_traffic()).ports == count

        await until(has_count, what=f"{count} played pods", timeout_seconds=300, every_seconds=0.2)

    async def read_traffic(self) -> Traffic:
        """Return the traffic. `asked` has only the stores that were asked since the last call.

        Raises:
            BenchError: The process has ended, or a replica could not answer a request.
        """
        self.process.stdin.write(b"\n")
        if not (line := await self.process.stdout.readline()):
            raise BenchError("the process of the played replicas has ended")
        traffic = msgspec.json.decode(line, type=Traffic)
        if traffic.refused:
            raise BenchError(f"a played replica can't answer {traffic.refused[0]}")
        return traffic


@asynccontextmanager
async def play_replicas(script: Script) -> AsyncIterator[PlayedReplicas]:
    """Run the process while the context lasts."""
    command, pipe = (sys.executable, "-m", __name__), asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, limit=_LINE_LIMIT_BYTES)
    process.stdin.write(msgspec.json.encode(script) + b"\n")
    try:
        yield PlayedReplicas(process)
    finally:
        process.stdin.close()
        await process.wait()


if __name__ == "__main__":
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))  # each pod listens
    uvloop.run(_play())

"""A store in a simulation: a broker, and replicas that are whole `App`s. Each replica is a process on its own host."""

import asyncio
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from sharedlogkv_replica.app import App
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.replication.commit.snapshot_publisher import SnapshotPace
from tests.chaos.http_client import ADMIN_PORT, HTTP_PORT
from tests.chaos.log_watch import LogContents
from tests.simulation.world.log import BROKER_HOST, Broker, RemoteLog
from tests.simulation.world.network import HostProcess
from tests.simulation.world.world import World
from tests.support.eventually import eventually
from tests.support.replica.accounts import build_quick_hasher
from tests.support.replica.http import Client, Reply, read_reply
from tests.support.replica.meter import FixedMeter

MAX_CLOCK_RATE: Final = 1.024
"""Clocks run this much too fast or too slow, at most. So two of them differ by the 5 % that the election allows."""

RECOVERY_SECONDS: Final = 120.0

_OPTIONS: Final = {
    "log": "memory:",
    "write-mode": "Leader",
    "owner": "simulation/default/store",
    "drain-seconds": 0,
    "console": "false",
}


class _Client(Client):
    """Waits for an answer as long as any request of a scenario may take."""

    async def reply(self, *, method: str = "GET") -> Reply:
        async with asyncio.timeout(RECOVERY_SECONDS):
            return await read_reply(self.reader, method=method)


class Replica:
    """One replica, which may be started several times.

    Attributes:
        name: name in `/status` and in the log.
        address: its host; the same as the name.
        options: the flags of the next start, without their dashes.
        process: the present process; None while there is none.
        app: the program in this process; None until it has begun.
        meter: reports the memory of its processes.
    """

    def __init__(self, store: "Store", name: str, options: Mapping[str, object]) -> None:
        self.name = self.address = name
        self.options = {**options, "name": name, "peer-address": name}
        self.process: HostProcess | None = None
        self.app: App | None = None
        self.meter = FixedMeter()
        self._store = store
        self.broker = store.broker

    def start(self, *, clock_rate: float = 1.0) -> None:
        """Start a process. Its monotonic clock has a random origin."""
        assert self.process is None, f"{self.name} runs already"
        for listener in self._store.start_listeners:
            listener(self)
        network = self._store.world.network
        booted_seconds = network.scheduler.chance.uniform(0, 1000)
        self.process = HostProcess(network, self.name, clock_rate=clock_rate, booted_seconds=booted_seconds)
        self.process.create_task(self._run(self.process))

    async def _run(self, process: HostProcess) -> None:
        config = parse_config([f"--{name}={value}" for name, value in self.options.items()], {})
        log = RemoteLog(self._store.broker, process.network, self.name, expected_id=config.topic_id)
        hasher, pace = build_quick_hasher(), self._store.snapshot_pace
        self.app = App(config, log=log, meter=self.meter, hasher=hasher, small_log_offsets=0, snapshot_pace=pace)
        try:
            await self.app.run()
        except Exception as error:  # noqa: BLE001 # the process would end with a traceback
            process.call_exception_handler({"message": "the replica has crashed", "exception": error})
        if self.process is process:
            self.kill()

    def kill(self) -> None:
        """End the process at once, as SIGKILL does."""
        if self.process is not None:
            self.process.kill()
        self.process = self.app = None

    async def stop(self) -> None:
        """Do what SIGTERM does, and return when the process has ended."""
        await eventually(lambda: self.app, what=f"{self.name} to begin")
        self.process.call_soon(self.app.stop)
        await eventually(lambda: not self.runs, timeout_seconds=RECOVERY_SECONDS, what=f"{self.name} to stop")

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Suspend the process during the block, as SIGSTOP does."""
        process = self.process
        process.pause()
        try:
            yield
        finally:
            if self.process is process:
                process.resume()

    @contextmanager
    def cut_from_log(self) -> Iterator[None]:
        """Let no packet pass between the replica and the broker during the block."""
        network, links = self._store.world.network, ((self.address, BROKER_HOST), (BROKER_HOST, self.address))
        network.cut(*links)
        try:
            yield
        finally:
            network.heal(*links)

    @property
    def runs(self) -> bool:
        """True while the replica has a process, also a paused one."""
        return self.process is not None

    @property
    def is_ready(self) -> bool:
        """True if its readiness probe would succeed."""
        return self.app is not None and self.app.replica.readiness.ready

    @property
    def has_term(self) -> bool:
        """True if it believes that it leads. Unlike `status`, this needs no answer of the replica."""
        leader_mode = self.app and self.app.replica.leader_mode
        return leader_mode is not None and leader_mode.committer.term is not None

    def logged(self, text: str) -> list[dict[str, Any]]:
        """Return the fields of the replica's log messages with this text."""
        messages = self._store.world.messages
        return [message.fields for message in messages if (message.host, message.text) == (self.name, text)]

    async def connect(self, port: int = HTTP_PORT) -> Client:
        """Open a connection."""
        client = _Client(*await asyncio.open_connection(self.address, port, limit=1 << 26))
        self._store.clients.append(client)
        return client

    async def ask(self, method: str, target: str, *, port: int = HTTP_PORT, **more: Any) -> Reply:
        """Send one request on a new connection. Other arguments are those of `Client.ask`."""
        if self._store.access_token:
            more.setdefault("authorization", f"Bearer {self._store.access_token}")
        client = await self.connect(port)
        try:
            return await client.ask(method, target, **more)
        finally:
            client.writer.close()

    async def status(self) -> Mapping[str, Any]:
        """Return the `/status` document."""
        return (await self.ask("GET", "/status", port=ADMIN_PORT)).json

    async def warnings(self) -> list[str]:
        """Return the reasons of the warnings in `/status`."""
        return [warning["reason"] for warning in (await self.status())["warnings"]]

    async def items(self) -> dict[str, tuple[int, str]]:
        """Return the version and the value of each key."""
        items, cursor = {}, ""
        while cursor is not None:
            page = (await self.ask("GET", f"/v1/kv?limit=1000{cursor and f'&cursor={cursor}'}")).json
            items |= {item["key"]: (item["version"], item["value"]) for item in page["items"]}
            cursor = page.get("cursor") or None
        return items

    async def metric(self, series: str) -> float:
        """Return the value of a metric, given with its labels; 0 if there is none."""
        lines = (await self.ask("GET", "/metrics", port=ADMIN_PORT)).body.decode().splitlines()
        return next((float(line.removeprefix(series)) for line in lines if line.startswith(f"{series} ")), 0.0)


class Store:
    """A broker and its replicas. Create it within `World.run`.

    Args:
        world: the simulation.
        folder: for the file with the peers' secret.
        options: further or changed flags of all replicas, without their dashes.
        log_settings: arguments of `MemoryPartition`.

    Attributes:
        replicas: all replicas, also stopped ones.
        clients: the connections of `Replica.connect`, which stay open until the end.
        access_token: the credentials of `Replica.ask`; empty for none.
        start_listeners: called before a replica starts. They may change its options.
        snapshot_pace: the limits of the snapshots in the log, for all later starts.
    """

    def __init__(self, world: World, folder: Path, options: Mapping[str, object], **log_settings: Any) -> None:
        self.world = world
        self.broker = Broker(world.network, **{"compaction_lag_seconds": 600.0, **log_settings})
        self.replicas: list[Replica] = []
        self.clients: list[Client] = []
        self.access_token = ""
        self.start_listeners: list[Callable[[Replica], None]] = []
        self.snapshot_pace = SnapshotPace()
        self._folder = folder
        self._options = {**_OPTIONS, **options}

    def add_replica(self, *, secret: str = "shared by the replicas of one store") -> Replica:
        """Add a replica, and return it. It is not started yet."""
        name = f"replica{len(self.replicas) + 1}"
        secret_file = self._folder / f"{name}.secret"
        secret_file.write_text(secret)
        self.replicas.append(Replica(self, name, {**self._options, "peer-secret-file": secret_file}))
        return self.replicas[-1]

    def set_options(self, options: Mapping[str, object]) -> None:
        """Change flags for all later starts."""
        for each in (self._options, *(replica.options for replica in self.replicas)):
            each.update(options)

    async def start(self) -> None:
        """Start all stopped replicas, and wait until all are Ready."""
        for replica in self.replicas:
            if not replica.runs:
                replica.start()
        await self.until(lambda: all(replica.is_ready for replica in self.replicas), "all replicas to be Ready")

    def watch_log(self) -> LogContents:
        """Return the contents of the log, which get each record at the very moment of its append."""
        log = LogContents()

        def add(record: LogRecord) -> None:
            log.add(record, read_at=int(self.world.scheduler.now * 1e9))

        for record in self.broker.records:
            add(record)
        self.broker.listeners.append(add)
        return log

    async def until(self, condition, what: str, *, seconds: float = RECOVERY_SECONDS) -> None:
        """Wait until `condition` returns a true value. Raises `AssertionError` after `seconds`."""
        await eventually(condition, timeout_seconds=seconds, every_seconds=0.05, what=what)

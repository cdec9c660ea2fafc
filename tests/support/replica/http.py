"""A replica that serves HTTP on loopback, and a client that speaks it byte by byte.

The client shares no code with the server: what it takes for an answer is decided by RFC 9112 alone.
"""

import asyncio
import contextlib
import socket
import struct
import threading
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field
from typing import Any

import orjson
import uvloop

from sharedlogkv_replica.core.access.access_policy import AccessPolicy
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.etcd_api.port import EtcdPort
from sharedlogkv_replica.http_server.server import HttpServer
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.service import Service as ReplicaService
from tests.support.certificates import Certificate, client_context
from tests.support.eventually import eventually
from tests.support.log.memory import Fault, FaultyLog, MemoryBroker
from tests.support.replica.app import build_app
from tests.support.replica.tls_port import TlsPort
from tests.support.waiting import HANG_SECONDS

LOOPBACK = "127.0.0.1"
WATCH_TYPES = ("application/x-ndjson", "text/event-stream")


@dataclass(slots=True)
class Reply:
    """One answer as the client read it.

    Attributes:
        status: the status code.
        headers: the fields by lower-case name, in order.
        body: the content.
    """

    status: int
    headers: list[tuple[str, str]]
    body: bytes

    def header(self, name: str) -> str | None:
        """The value of the one field `name`; None if there is none."""
        values = [value for field_name, value in self.headers if field_name == name.lower()]
        assert len(values) <= 1, f"{name} comes {len(values)} times"
        return values[0] if values else None

    @property
    def timeless_headers(self) -> list[tuple[str, str]]:
        """The fields without the values that change with time, to compare two answers."""
        return [(name, "" if name in ("date", "slkv-lag-ms") else value) for name, value in self.headers]

    @property
    def problem(self) -> str:
        """The slug of the problem that this answer reports."""
        assert self.header("content-type") == "application/problem+json", self
        document = orjson.loads(self.body)
        assert document["status"] == self.status
        return slug_of(document)

    @property
    def revision(self) -> int:
        """The revision in the token."""
        return int(str(self.header("slkv-token")).rpartition(":")[2])

    @property
    def json(self) -> dict[str, Any]:
        """The content, parsed."""
        document = orjson.loads(self.body)
        assert isinstance(document, dict)
        return document


def slug_of(document: dict[str, Any]) -> str:
    """Check the members of a problem document, and return its slug."""
    prefix, _, slug = document["type"].rpartition("/")
    assert prefix == "https://sharedlog.dev/problems"
    extensions = {"oldestRevision"} if slug == "history-gone" else set()
    assert set(document) == {"type", "title", "status", "detail", *extensions}
    return str(slug)


async def read_reply(reader: asyncio.StreamReader, *, method: str = "GET") -> Reply:
    """Reads one final answer to a request with `method`. The content of a watch stays in `reader`.

    Raises:
        asyncio.IncompleteReadError: the connection ended first.
    """
    head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
    status_line, *lines = head[:-4].split("\r\n")
    version, status_text, _ = status_line.split(" ", 2)
    assert version == "HTTP/1.1"
    headers = [(name.lower(), value.strip()) for name, _, value in (line.partition(":") for line in lines)]
    reply = Reply(int(status_text), headers, b"")
    length = reply.header("content-length")
    if reply.status in (204, 304) or reply.status < 200:
        assert length is None
    elif method != "HEAD" and reply.header("content-type") not in WATCH_TYPES:
        assert length is not None, "an answer that is not delimited"
        reply.body = await reader.readexactly(int(length))
    return reply


@dataclass(slots=True)
class Client:
    """One connection."""

    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def send(self, data: bytes) -> None:
        """Writes raw bytes."""
        self.writer.write(data)
        await self.writer.drain()

    async def reply(self, *, method: str = "GET") -> Reply:
        """Reads the next final answer."""
        async with asyncio.timeout(HANG_SECONDS):  # Before Python 3.12, `wait_for` can swallow a cancellation.
            return await read_reply(self.reader, method=method)

    async def ask(self, method: str, target: str, *, body: bytes | None = None, **headers: str) -> Reply:
        """Sends one request and reads its answer; a header `Some-Name` is given as `some_name`."""
        await self.send(request(method, target, body=body, **headers))
        return await self.reply(method=method)

    async def transact(self, transaction: dict[str, Any], **headers: str) -> Reply:
        """Send one transaction, and return its answer."""
        return await self.ask("POST", "/v1/txn", body=orjson.dumps(transaction), **headers)

    async def grant(self, ttl_seconds: int, **headers: str) -> str:
        """Create a lease, and return its id."""
        reply = await self.ask("POST", f"/v1/leases?ttl={ttl_seconds}", body=None, **headers)
        assert reply.status == 201, reply
        return str(reply.json["id"])

    async def values(self, prefix: str = "", **headers: str) -> dict[str, str]:
        """Return up to 1,000 keys with their values, by a linearizable list."""
        target = f"/v1/kv?prefix={prefix}&limit=1000&consistency=linearizable"
        return {
            item["key"]: item["value"] for item in (await self.ask("GET", target, body=None, **headers)).json["items"]
        }

    async def ended(self) -> bytes:
        """What comes until the server ends the connection."""
        return await asyncio.wait_for(self.reader.read(), HANG_SECONDS)

    def cut(self) -> None:
        """Cuts the connection with a reset, as a client does that crashes or gives up on unread bytes."""
        connection = self.writer.get_extra_info("socket")
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.writer.transport.abort()

    async def close(self) -> None:
        """Closes the connection."""
        self.writer.close()
        with contextlib.suppress(ConnectionError):
            await self.writer.wait_closed()


def request(method: str, target: str, *, body: bytes | None = None, **headers: str) -> bytes:
    """The bytes of one request."""
    lines = [f"{method} {target} HTTP/1.1", "Host: test"]
    lines += [f"{name.replace('_', '-')}: {value}" for name, value in headers.items()]
    if body is not None:
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join([*lines, "", ""]).encode("latin-1") + (body or b"")


@dataclass(slots=True)
class Service:
    """A replica that follows a log in memory and serves it.

    Attributes:
        broker: the log; may be given records and faults.
        replica: what is served.
        rules: the service below the protocols.
        server: the data port's server.
        admin: the admin port's server.
        work: the task that runs the replica and its servers.
        tls: TLS of all ports, if any.
        etcd: the server of etcd's API, if any.
    """

    broker: MemoryBroker
    replica: Replica
    rules: ReplicaService
    server: HttpServer
    admin: HttpServer
    work: "asyncio.Task[None]"
    tls: TlsPort | None
    etcd: EtcdPort | None
    clients: list[Client] = field(default_factory=list)

    @property
    def counters(self) -> PortCounters:
        """The data port's counters."""
        return self.server.state.counters

    @property
    def log_id(self) -> str:
        """The id of the log."""
        assert self.broker.log_id is not None
        return self.broker.log_id

    def limit_transfers(self, limit_bytes: int) -> int:
        """Change the memory that all transfers may hold, and return the previous limit."""
        budget = self.replica.budget
        previous_bytes, budget.max_transfer_bytes = budget.max_transfer_bytes, limit_bytes
        budget.update(budget.used_bytes)
        return previous_bytes

    def set_policy(self, policy: AccessPolicy) -> None:
        """Apply the content of an access file to both ports."""
        self.server.state.handler.guard.set_policy(policy)
        self.admin.state.handler.guard.set_policy(policy.for_admin_port())
        self.replica.quota_keeper.set_policy(policy)

    async def connect(
        self, *, port: int | None = None, read_limit_bytes: int = 1 << 16, certificate: Certificate | None = None
    ) -> Client:
        """A new connection to the data port, or to `port`. With TLS, the client presents `certificate`."""
        context = client_context(self.tls.ca, certificate=certificate) if self.tls else None
        reader, producer = await asyncio.open_connection(
            LOOPBACK, port or self.server.port, limit=read_limit_bytes, ssl=context
        )
        client = Client(reader, producer)
        self.clients.append(client)
        return client

    async def ask(self, method: str, target: str, *, body: bytes | None = None, **headers: str) -> Reply:
        """One request over a connection of its own."""
        client = await self.connect()
        try:
            return await client.ask(method, target, body=body, **headers)
        finally:
            await client.close()

    async def put(self, key: str, value: bytes) -> None:
        """Writes behind the replica's back, and returns once the replica has applied it."""
        offset = self.broker.append([Entry(key.encode(), value)])
        await eventually(lambda: self.replica.position > offset)

    async def await_read_waits(self, count: int) -> None:
        """Returns once so many reads have had to wait since the start."""
        await eventually(lambda: self.rules.counters.read_waits == count)

    def next_token(self, *, ahead: int = 0) -> str:
        """The token of the record that will be written next, or `ahead` records after that. Not for leaders."""
        return f"{self.log_id}:{self.broker.end + 1 + ahead}"


@contextlib.asynccontextmanager
async def serving(
    *,
    broker: MemoryBroker | None = None,
    compaction_lag_seconds: float = 600.0,
    ready: bool = True,
    policy: AccessPolicy | None = None,
    tls: TlsPort | None = None,
    has_etcd_port: bool = False,
    **settings: Any,
) -> AsyncIterator[Service]:
    """A service on free ports of loopback. In the write mode `Leader` it leads, being alone.

    Args:
        broker: the log of an earlier service; by default a new one.
        compaction_lag_seconds: of a new log.
        ready: the log can be reached, and the replica is ready; False: neither.
        policy: content of the access file; None if there is no such file.
        tls: its files encrypt all ports.
        has_etcd_port: whether to serve etcd's API too.
        **settings: see `build_app`. The defaults suit a busy machine: timeouts are long, and lag sheds no reads.
    """
    broker = broker or MemoryBroker(batch_limit_bytes=2 << 20, compaction_lag_seconds=compaction_lag_seconds)
    if not ready:
        broker.fault = Fault.UNREACHABLE
    defaults = {"read_timeout_seconds": 5.0, "lease_seconds": 60.0, "shed_at_lag_seconds": 0.0}
    defaults |= tls.settings if tls else {}
    app = build_app(FaultyLog(broker), etcd_port=0 if has_etcd_port else None, **defaults | settings)
    replica = app.replica
    service = Service(broker, replica, app.service, app.data, app.admin, asyncio.create_task(app.run()), tls, app.etcd)
    if policy is not None:
        service.set_policy(policy)
    try:
        await asyncio.wait_for(app.started.wait(), HANG_SECONDS)
        if ready:
            await eventually(lambda: replica.readiness.ready)
        if ready and replica.write_mode is WriteMode.LEADER:
            await eventually(replica.is_latest)
        yield service
    finally:
        for client in service.clients:
            await client.close()
        service.work.cancel()
        await asyncio.wait([service.work])
        if not service.work.cancelled():
            service.work.result()


@contextlib.contextmanager
def serving_in_a_thread(**settings: Any) -> Iterator[Service]:
    """A service for clients that block: it runs on a loop of its own in another thread. See `serving`."""
    up = threading.Event()
    services: list[Service] = []
    ends: list[tuple[asyncio.AbstractEventLoop, asyncio.Event]] = []

    async def run() -> None:
        end = asyncio.Event()
        async with serving(**settings) as service:
            services.append(service)
            ends.append((asyncio.get_running_loop(), end))
            up.set()
            await end.wait()

    thread = threading.Thread(target=uvloop.run, args=(run(),), name="service")
    thread.start()
    try:
        assert up.wait(HANG_SECONDS), "the service did not start"
        yield services[0]
    finally:
        for loop, end in ends:
            loop.call_soon_threadsafe(end.set)
        thread.join(HANG_SECONDS)

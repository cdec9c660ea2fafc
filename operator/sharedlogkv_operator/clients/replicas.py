"""Client of the replicas' admin port: reads /status and sends commands."""

import asyncio
import json
import ssl
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from http import HTTPStatus
from typing import Final, Protocol

import aiohttp
import msgspec

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.inputs.files import set_verification_rule
from sharedlogkv_operator.core.access.store_secrets import ReplicaLogin
from sharedlogkv_operator.core.autoscaler.balancer import Move
from sharedlogkv_operator.core.autoscaler.observation import MIN_CPU, Sample
from sharedlogkv_operator.core.errors import ReplicaUnreachable
from sharedlogkv_operator.core.model.backup_status import RestoreState, RestoreStatus
from sharedlogkv_operator.core.model.encryption import KeyReport
from sharedlogkv_operator.core.model.leader import LeaderReport
from sharedlogkv_operator.core.model.log_progress import LogReport, Progress
from sharedlogkv_operator.core.model.replica_warnings import parse_warnings
from sharedlogkv_operator.core.model.resource import WriteMode
from sharedlogkv_operator.core.model.size_report import SizeReport
from sharedlogkv_operator.core.model.starts import Start
from sharedlogkv_operator.core.model.topic_owner import OwnershipReport

REQUEST_SECONDS: Final = 2.0
DOCUMENT_LIMIT_BYTES: Final = 64 * 1024

CONNECTIONS_LIMIT: Final = 64
"""Limits the concurrent requests, and the replicas with an idle connection, so that the memory stays bounded."""

KEEP_ALIVE_SECONDS: Final = 20.0
CONTEXTS_LIMIT: Final = 512


@dataclass(frozen=True, slots=True)
class ReplicaStatus:
    """The parts of a replica's /status that the operator uses.

    Attributes:
        is_ready: True if the replica answers data requests.
        reason: the cause of `is_ready`, as one word.
        message: the cause of `is_ready`, for people.
        lag_seconds: time by which the replica is behind the log.
        leadership: the replica's view of the election.
        foreign_records: number of records that no leader wrote.
        load: counters for the autoscaler.
        size_ratio: size of the store divided by its limit.
        ownership: the owner of the log; None until the replica has read the whole log.
        warnings: problems that need a person, as messages by reason.
        log_unavailable_seconds: time since Kafka stopped answering the replica; 0 while it answers.
        has_etcd_api: True if the replica's version can serve etcd's API.
        features: the abilities of the replica's version; see `core.model.features`.
        restore: the progress of a restore; None if the replica's version has no restores.
        log: the replica's place in its log; None until it has opened the log.
        start: the replica's latest start; None if its version does not report it.
        matches_digest: True if the replica's map matches the digest in the log. Only such a replica is a donor.
        has_map: True if the replica reports a map. Earlier releases report none.
        is_last_copy: True if the map may have data that the log can't give back.
        are_writes_stopped: True if the replica refuses writes for a rescue.
        refusals: the causes for which the replica keeps refusing requests, as messages by reason.
        size: the size of the store, and the need for memory.
        encryption: the replica's keys; None if it has no folder of keys.
    """

    is_ready: bool
    reason: str
    message: str
    lag_seconds: float
    leadership: LeaderReport | None = None
    foreign_records: int = 0
    load: Sample | None = None
    size_ratio: float = 0.0
    ownership: OwnershipReport | None = None
    warnings: Mapping[Reason, str] = field(default_factory=dict)
    log_unavailable_seconds: float = 0.0
    has_etcd_api: bool = False
    features: tuple[str, ...] = ()
    restore: RestoreStatus | None = None
    log: LogReport | None = None
    start: Start | None = None
    matches_digest: bool = False
    has_map: bool = False
    is_last_copy: bool = False
    are_writes_stopped: bool = False
    size: SizeReport | None = None
    refusals: Mapping[Reason, str] = field(default_factory=dict)
    encryption: KeyReport | None = None


class ReplicaClient(Protocol):
    """The requests that the operator sends to replicas."""

    async def read_status(self, ip: str, login: ReplicaLogin) -> ReplicaStatus:
        """Return the status of the replica at this address.

        Raises:
            ReplicaUnreachable: there was no valid answer in time.
        """
        ...

    async def transfer_leadership(self, ip: str, login: ReplicaLogin, *, to: str) -> None:
        """Ask the leader at this address to hand over to the replica `to`.

        Raises:
            ReplicaUnreachable: the leader refuses, or there was no answer. Without an answer, the result is unknown.
        """
        ...

    async def take_over(self, ip: str, login: ReplicaLogin, *, store_id: str) -> None:
        """Ask the replica at this address to take over the store `store_id`. The request is valid for 30 seconds.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...

    async def report_lost_revisions(self, ip: str, login: ReplicaLogin, *, through: int) -> None:
        """Tell the replica at this address that the log may lack revisions up to `through`. This is idempotent.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...

    async def accept_loss(self, ip: str, login: ReplicaLogin) -> None:
        """Tell the replica at this address that a person has accepted `LogDamaged`. This is idempotent.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...

    async def move_clients(self, ip: str, login: ReplicaLogin, move: Move) -> None:
        """Ask the replica at this address to end some connections.

        Raises:
            ReplicaUnreachable: the replica refuses, for the reason that the text gives, or there was no answer.
        """
        ...


class _Log(msgspec.Struct, rename="camel"):
    lag_seconds: float
    id: str | None = None
    position: int = 0
    end: int = 0
    unavailable_seconds: float = 0.0


class _Leader(msgspec.Struct, rename="camel"):
    role: str
    lease_holds: bool
    name: str | None
    term: int | None
    refusal: str | None
    claim_failure: str | None = None
    zone: str = ""

    def to_report(self) -> LeaderReport:
        return LeaderReport(
            self.role == "leader" and self.lease_holds,
            self.name or None,
            self.term,
            self.refusal or "",
            self.claim_failure or "",
            has_zone=bool(self.zone),
        )


class _Load(msgspec.Struct, rename="camel"):
    uptime_seconds: float
    apply_cpu_seconds: float
    applied_records: int
    applied_bytes: int
    serve_cpu_seconds: float
    served_requests: int
    shed_requests: int
    cpu_limit: float
    write_cpu_seconds: float = 0.0
    cpu_wait_seconds: float = 0.0
    served_writes: int = 0
    connections: int = 0
    refused_connections: int = 0
    occupancy: float = 0.0
    user_occupancy: float = 0.0
    heaviest_share: float = 0.0
    pinned_share: float = 0.0
    unresumable_streams: int | None = None

    def to_sample(self, log: _Log) -> Sample:
        counters = msgspec.structs.asdict(self)
        counters["cpu_limit"] = max(self.cpu_limit, MIN_CPU)
        return Sample(position=log.position, end=log.end, lag_seconds=log.lag_seconds, **counters)


class _Store(msgspec.Struct, rename="camel"):
    size_bytes: int = 0
    max_bytes: int = 0
    revision: int | None = None
    skipped_to: int | None = None


class _Ownership(msgspec.Struct, rename="camel"):
    owner: str | None
    topic_id: str | None
    store_id: str | None


class _Restore(msgspec.Struct, rename="camel"):
    state: str
    backup_revision: int | None = None

    def to_status(self) -> RestoreStatus:
        # An unknown state of a newer replica must not count as complete.
        state = next((state for state in RestoreState if state.value == self.state), RestoreState.RUNNING)
        has_begun = state in (RestoreState.RUNNING, RestoreState.FINISHED)
        return RestoreStatus(state, self.backup_revision if has_begun else None)


class _Start(msgspec.Struct, rename="camel"):
    source: str
    phase: str
    seconds: float
    progress: float | None = None
    donor: str | None = None
    fallback_reason: str | None = None

    def to_start(self) -> Start:
        source, phase = self.source.capitalize(), self.phase.capitalize()
        return Start(source, phase, self.seconds, self.progress, self.donor, self.fallback_reason)


class _Digest(msgspec.Struct):
    state: str


class _Map(msgspec.Struct, rename="camel"):
    last_copy: bool = False


class _Warning(msgspec.Struct):
    reason: str
    message: str


class _Document(msgspec.Struct, rename="camel"):
    """The /status document. Give each new field a default, because replicas may be older than the operator."""

    ready: bool
    reason: str
    message: str
    log: _Log
    leader: _Leader | None = None
    foreign_records: int = 0
    load: _Load | None = None
    store: _Store | None = None
    ownership: _Ownership | None = None
    warnings: tuple[_Warning, ...] = ()
    refusals: tuple[_Warning, ...] = ()
    apis: tuple[str, ...] = ()
    features: tuple[str, ...] = ()
    restore: _Restore | None = None
    write_mode: str = ""
    start: _Start | None = None
    digest: _Digest | None = None
    map: _Map | None = None
    writes: str | None = None
    memory_short: bool = False
    encryption: KeyReport | None = None

    def to_log_report(self) -> LogReport | None:
        if self.log.id is None:
            return None
        store, leader = self.store or _Store(), self.leader.to_report() if self.leader else None
        term = leader.term if leader is not None and leader.is_leader else None
        writes = term is not None or self.write_mode == WriteMode.LEADERLESS.value
        # Without a leader, a skip may be above the revision: the replicas do not fill a very large gap.
        revision = max(store.revision or 0, store.skipped_to or 0)
        return LogReport(
            Progress(self.log.id, self.log.position, revision, term),
            end=self.log.end,
            is_writer=writes and self.ready and store.revision is not None,
            skipped_to=store.skipped_to,
        )


def parse_replica_status(document: object) -> ReplicaStatus:
    """Parse a /status document. Unknown fields are ignored, because the replica may be newer.

    Raises:
        ReplicaUnreachable: a field is missing or has the wrong type.
    """
    try:
        parsed = msgspec.convert(document, _Document)
    except msgspec.ValidationError as error:
        raise ReplicaUnreachable(f"its /status is invalid, perhaps its image has another version: {error}") from error
    store, ownership = parsed.store, parsed.ownership
    return ReplicaStatus(
        parsed.ready,
        parsed.reason,
        parsed.message,
        parsed.log.lag_seconds,
        leadership=parsed.leader.to_report() if parsed.leader else None,
        foreign_records=parsed.foreign_records,
        load=parsed.load.to_sample(parsed.log) if parsed.load else None,
        size_ratio=store.size_bytes / store.max_bytes if store and store.max_bytes else 0.0,
        ownership=OwnershipReport(ownership.owner, ownership.topic_id, ownership.store_id) if ownership else None,
        warnings=parse_warnings((each.reason, each.message) for each in parsed.warnings),
        refusals=parse_warnings((each.reason, each.message) for each in parsed.refusals),
        log_unavailable_seconds=parsed.log.unavailable_seconds,
        has_etcd_api="etcd" in parsed.apis,
        features=parsed.features,
        restore=parsed.restore.to_status() if parsed.restore else None,
        log=parsed.to_log_report(),
        start=parsed.start.to_start() if parsed.start else None,
        matches_digest=parsed.digest is not None and parsed.digest.state == "matches",
        has_map=parsed.map is not None,
        is_last_copy=parsed.map is not None and parsed.map.last_copy,
        are_writes_stopped=parsed.writes in ("Stopping", "Stopped"),
        size=SizeReport(store.size_bytes, store.max_bytes, parsed.memory_short) if store else None,
        encryption=parsed.encryption,
    )


class HttpReplicaClient:
    """A `ReplicaClient` over HTTPS. It sends a token only to a replica with a certificate of the token's store."""

    def __init__(self, *, port: int = names.ADMIN_PORT, request_seconds: float = REQUEST_SECONDS) -> None:
        """Create the sessions. This needs a running event loop.

        Args:
            port: the replicas' admin port.
            request_seconds: timeout of each request.
        """
        self._port = port
        self._slots = asyncio.Semaphore(CONNECTIONS_LIMIT)
        self._kept_until: dict[str, float] = {}  # by IP address
        # aiohttp can't limit idle connections, so further replicas use a session that keeps none.
        timeout = aiohttp.ClientTimeout(total=request_seconds)
        self._keeping = _build_session(aiohttp.TCPConnector(keepalive_timeout=KEEP_ALIVE_SECONDS), timeout)
        self._closing = _build_session(aiohttp.TCPConnector(force_close=True), timeout)

    async def read_status(self, ip: str, login: ReplicaLogin) -> ReplicaStatus:
        """See `ReplicaClient`."""
        try:
            status, body = await self._request("GET", ip, login, "/status", {})
            if status != HTTPStatus.OK:
                raise ReplicaUnreachable(f"its /status can't be read: it answers with status {status}")
            document = json.loads(body)
        except (aiohttp.ClientError, OSError, TimeoutError, ValueError, RecursionError) as error:
            raise ReplicaUnreachable(f"its /status can't be read: {_describe(error)}") from error
        return parse_replica_status(document)

    async def transfer_leadership(self, ip: str, login: ReplicaLogin, *, to: str) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/leader/transfer", {"to": to}, recipient="the leader")

    async def take_over(self, ip: str, login: ReplicaLogin, *, store_id: str) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/take-over", {"store": store_id}, recipient="the replica")

    async def report_lost_revisions(self, ip: str, login: ReplicaLogin, *, through: int) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/revisions/lost", {"through": str(through)}, recipient="the replica")

    async def move_clients(self, ip: str, login: ReplicaLogin, move: Move) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/connections/move", build_move_query(move), recipient="the replica")

    async def accept_loss(self, ip: str, login: ReplicaLogin) -> None:
        """See `ReplicaClient`."""
        await self._command(ip, login, "/loss/accept", {}, recipient="the replica")

    async def close(self) -> None:
        """Close the connections."""
        await self._keeping.close()
        await self._closing.close()

    async def _command(
        self, ip: str, login: ReplicaLogin, path: str, query: Mapping[str, str], *, recipient: str
    ) -> None:
        try:
            status, body = await self._request("POST", ip, login, path, query)
        except (aiohttp.ClientError, OSError, TimeoutError) as error:
            raise ReplicaUnreachable(f"no answer from {recipient}: {_describe(error)}") from error
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            raise ReplicaUnreachable(f"{recipient} says {status}: {body.decode(errors='replace')}")

    async def _request(
        self, method: str, ip: str, login: ReplicaLogin, path: str, query: Mapping[str, str]
    ) -> tuple[int, bytes]:
        host = f"[{ip}]" if ":" in ip else ip
        async with (
            self._slots,
            self._choose_session(ip).request(
                method,
                f"https://{host}:{self._port}{path}",
                params=query,
                headers={"Authorization": f"Bearer {login.token}"},
                ssl=_build_context(login.ca_bundle),
                server_hostname=login.server_name,
                allow_redirects=False,
            ) as response,
        ):
            return response.status, await _read_body(response)

    def _choose_session(self, ip: str) -> aiohttp.ClientSession:
        now = time.monotonic()
        self._kept_until = {kept: until for kept, until in self._kept_until.items() if until > now}
        if ip not in self._kept_until and len(self._kept_until) >= CONNECTIONS_LIMIT:
            return self._closing
        self._kept_until[ip] = now + KEEP_ALIVE_SECONDS
        return self._keeping


def build_move_query(move: Move) -> dict[str, str]:
    """Return the parameters of `POST /connections/move`."""
    return {
        "share": f"{move.share:.4f}",
        "by": "count" if move.is_by_count else "load",
        "maxShare": f"{move.max_share:.4f}",
        "limit": str(move.limit),
        "bounces": str(move.bounces),
    }


def _build_session(connector: aiohttp.TCPConnector, timeout: aiohttp.ClientTimeout) -> aiohttp.ClientSession:
    # Ignore HTTPS_PROXY, because the pods are inside the cluster.
    return aiohttp.ClientSession(connector=connector, timeout=timeout, trust_env=False)


@lru_cache(CONTEXTS_LIMIT)
def _build_context(ca_bundle: str) -> ssl.SSLContext:
    """Return a context that trusts only these CAs."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    set_verification_rule(context)
    context.load_verify_locations(cadata=ca_bundle)
    return context


def _describe(error: Exception) -> str:
    # The text of a connector's error has the memory address of the SSL context, which is noise in a condition.
    cause = error.__cause__ if isinstance(error, aiohttp.ClientConnectorError) else None
    return str(cause or error) or type(error).__name__


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    """Return the body. Its size is limited, because any program may answer at a pod's address."""
    body = bytearray()
    async for chunk in response.content.iter_any():
        body += chunk
        if len(body) > DOCUMENT_LIMIT_BYTES:
            raise ReplicaUnreachable(f"its answer is longer than {DOCUMENT_LIMIT_BYTES} bytes")
    return bytes(body)

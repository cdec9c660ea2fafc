"""Creates and connects the parts of a replica, and starts and stops them in order.

Start:
    1. Admin port. It answers probes while the replica replays the log.
    2. Peer port, then data port and etcd port.
    3. Follower and committer.

Stop, after `stop`, which the program calls for SIGTERM and SIGINT:
    1. The replica becomes NotReady, and a leader transfers the leadership.
    2. For `drain_seconds`, load balancers learn of this. Requests are still accepted.
    3. The data port and the etcd port close. Requests in progress are answered.
    4. The queued writes reach the log.
    5. The peer port, the log and the admin port close, in this order.

A second call ends step 2 early.
"""

import asyncio
import contextlib
import functools
import logging
import random
import socket
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from sharedlogkv.inputs.files import Content
from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.aio.loop_lag import LAG_BOUNDS_SECONDS, measure_loop_lag
from sharedlogkv_replica.aio.tls_client import TlsClient
from sharedlogkv_replica.aio.tls_server import Fallback, TlsServer
from sharedlogkv_replica.client_load import measure_client_load
from sharedlogkv_replica.config import Config
from sharedlogkv_replica.core.access.access_policy import OPEN_POLICY, parse_access_policy
from sharedlogkv_replica.core.digests import Donor
from sharedlogkv_replica.core.health.memory_budget import (
    MIN_TRANSFER_BYTES,
    MemoryBudget,
    MemoryPlan,
    plan_memory,
)
from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api.admin import AdminHandler
from sharedlogkv_replica.http_api.routes import DataHandler
from sharedlogkv_replica.http_server.server import HttpServer
from sharedlogkv_replica.http_server.server_state import ServerState
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.log.keyring import Keyring
from sharedlogkv_replica.log.open import complete_log_url, name_log, open_log
from sharedlogkv_replica.metrics import Metrics, PeerCollector
from sharedlogkv_replica.peers.address import complete_address, is_wildcard, own_address, parse_address
from sharedlogkv_replica.peers.endpoint import PeerEndpoint
from sharedlogkv_replica.peers.remote_donor import connect_donor
from sharedlogkv_replica.peers.server import PeerServer
from sharedlogkv_replica.ports.counters import PortCounters
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.mover import ClientMover
from sharedlogkv_replica.ports.transfers import Transfers
from sharedlogkv_replica.replication.commit.snapshot_publisher import NO_SNAPSHOTS, SnapshotPace
from sharedlogkv_replica.replication.leadership.leader import MapSummary, PeerReport
from sharedlogkv_replica.replication.leadership.leader_mode import LeaderSettings
from sharedlogkv_replica.replication.replica import COMPILED, VERSION, Replica
from sharedlogkv_replica.replication.resources.load import READS, RECORDS
from sharedlogkv_replica.replication.resources.meter import Meter, ProcessMeter
from sharedlogkv_replica.replication.resources.shortage_limiter import ShortageLimiter
from sharedlogkv_replica.replication.settings import ReplicaSettings
from sharedlogkv_replica.replication.start.peer_start import SMALL_LOG_OFFSETS, PeerStartSettings
from sharedlogkv_replica.replication.start.progress import Source
from sharedlogkv_replica.service.audit import AuditLog
from sharedlogkv_replica.service.clock import CoarseClock
from sharedlogkv_replica.service.counters import Histogram
from sharedlogkv_replica.service.guard import Guard
from sharedlogkv_replica.service.passwords import PasswordHasher
from sharedlogkv_replica.service.read_waits import ReadOptions
from sharedlogkv_replica.service.service import Service

if TYPE_CHECKING:
    from sharedlogkv_replica.etcd_api.port import EtcdPort

logger = logging.getLogger(__name__)

ADMIN_LIMITS = Limits(connections=256, idle_timeout_seconds=65.0)
"""The idle timeout is short, so that a scraper that leaks connections cannot block the kubelet's probes. It is
long enough for the operator to keep its connection between two checks."""


class App:
    """One replica process.

    Attributes:
        replica: the replica, without its servers.
        service: the operations that both ports for clients offer.
        data: server of the data port.
        etcd: server of etcd's API; None if the replica has no such port.
        admin: server of the admin port.
        peers: server of the peer port; None if the replica has no peers.
        peer_endpoint: makes and accepts the connections to the peers; None if the replica has none.
        started: set once all ports listen.
    """

    def __init__(
        self,
        config: Config,
        *,
        log: SharedLog | None = None,
        meter: Meter | None = None,
        plan: MemoryPlan | None = None,
        limits: Limits | None = None,
        jitter: float | None = None,
        hasher: PasswordHasher | None = None,
        small_log_offsets: int = SMALL_LOG_OFFSETS,
        snapshot_pace: SnapshotPace | None = None,
    ) -> None:
        """Create all parts. Nothing connects or listens yet.

        Args:
            config: the settings.
            log: replaces the log that `config` names.
            meter: replaces the measurements of this process.
            plan: replaces the shares of the memory.
            limits: replace the limits of the ports for clients.
            jitter: replaces the random number from 0 to 1 that delays this replica's claims.
            hasher: replaces the thread, the cost and the random salts of the hashes of passwords.
            small_log_offsets: replaces the length up to which a log is replayed although a peer could donate.
            snapshot_pace: replaces the limits of the snapshots in the log. Without it, only a topic gets snapshots.

        Raises:
            ConfigError: the URL of the log is invalid, or a file is unreadable or broken.
        """
        self._config = config
        self._reloader = FileReloader()
        log = log or open_log(
            config.log,
            expected_id=config.topic_id,
            security=config.kafka_security,
            zone=config.zone,
            client_id=config.kafka_client_id,
            declared_config=config.kafka_declared_config,
            writes=config.write_mode is not WriteMode.READ_ONLY,
            value_limit_bytes=config.value_limit_bytes,
            is_encrypted=config.encryption_key is not None,
        )
        self._log = _encrypt_if_configured(log, config)
        self.peer_endpoint = self._build_peer_endpoint(config)
        meter = meter or ProcessMeter()
        plan = plan or plan_memory(
            meter.read_limit_bytes(), store_bytes=config.max_bytes, history_bytes=config.history_bytes
        )
        leader = _leader_settings(config, random.random() if jitter is None else jitter)
        self._peer_host = parse_address(leader.address)[0] if leader is not None and leader.address else None
        if leader is not None and self.peer_endpoint is not None:
            connector = self.peer_endpoint.connector
            leader = replace(leader, connect=connector.connect_to, ask_peer=connector.ask_about_map)
        if snapshot_pace is None and complete_log_url(config.log).startswith("kafka:"):
            snapshot_pace = SnapshotPace()
        snapshot_pace = snapshot_pace if config.log_snapshots else None
        settings = ReplicaSettings(
            name=config.name,
            write_mode=config.write_mode,
            write_timeout_seconds=config.write_timeout_seconds,
            value_limit_bytes=config.value_limit_bytes,
            owner=config.owner,
            first_offset=Position(config.first_offset),
            lost_revision=config.lost_revision,
            leader=leader,
            peer_start=self._build_peer_start(leader, small_log_offsets, asks_log=snapshot_pace is not None),
            snapshot_pace=snapshot_pace or NO_SNAPSHOTS,
            shed_at_lag_seconds=config.shed_at_lag_seconds,
            idempotency_seconds=config.idempotency_seconds,
            awaits_restore=config.await_restore,
            is_moving_in=config.moving_in,
            records_users=config.record_users,
            plan=plan,
        )
        self.replica = Replica(self._log, settings, meter)
        budget = self.replica.budget
        self.peers = self._build_peer_server(config)
        internal_files = config.internal_tls_certificate_file, config.internal_tls_key_file
        self._tls: dict[str, TlsServer] = {}  # by the name of the port
        self._add_tls("data", config.tls_certificate_file, config.tls_key_file, config.tls_client_ca_file)
        self._add_tls("admin", *internal_files)
        if self.peers is not None:
            self._add_tls("peer", *internal_files)
        counters = PortCounters()
        data_clock, audit = CoarseClock(), AuditLog()
        self._data_guard = Guard(OPEN_POLICY, clock=data_clock, audit=audit)
        self._admin_guard = Guard(OPEN_POLICY, clock=CoarseClock(), audit=audit)
        if config.access_file is not None:
            self._reloader.watch("access", [config.access_file], self._load_access)
        read_defaults = ReadOptions(
            config.read_timeout_seconds, config.default_consistency, round(config.default_max_lag_seconds * 1000)
        )
        self.service = service = Service(
            self.replica,
            guard=self._data_guard,
            read_defaults=read_defaults,
            manages_users=config.etcd_user_management,
            hasher=hasher,
        )
        self._shortage_limiter = ShortageLimiter(
            meter, budget, self.replica.store, self.replica.history, self.replica.window
        )
        self._loop_lag = Histogram(LAG_BOUNDS_SECONDS)
        store_name = config.owner or name_log(config.log)
        data = DataHandler(service, counters=counters, store_name=store_name, has_console=config.console)
        data_limits = limits or Limits(connections=config.max_connections)
        transfers = _build_client_transfers(budget, service.guard)
        self.data = HttpServer(ServerState(data, data_limits, data_clock, counters, transfers=transfers))
        self.etcd = None if config.etcd_port is None else self._build_etcd_port(config, service)
        self._client_ports: list[HttpServer | EtcdPort] = [self.data] if self.etcd is None else [self.data, self.etcd]
        self.replica.state.left_listeners += [port.set_left for port in self._client_ports]
        metrics = Metrics(
            self.replica,
            counters,
            service=service.counters,
            loop_lag=self._loop_lag,
            audit=audit,
            reloader=self._reloader,
            tls=self._tls.values(),
            peers=self._build_peer_collector(),
            etcd_methods=() if self.etcd is None else self.etcd.api.methods.values(),
        )
        mover = self._build_mover()
        self._connect_load_meter(mover)
        admin = AdminHandler(
            self.replica, metrics=metrics.exposition, guard=self._admin_guard, move_clients=mover.begin
        )
        # The admin port has a small budget of its own, so that probes are answered in any shortage.
        transfers = Transfers(MemoryBudget(max_transfer_bytes=MIN_TRANSFER_BYTES))
        self.admin = HttpServer(
            ServerState(admin, ADMIN_LIMITS, self._admin_guard.clock, PortCounters(), transfers=transfers)
        )
        self.started = asyncio.Event()
        self._stop = asyncio.Event()
        self._stop_now = asyncio.Event()

    def _build_mover(self) -> ClientMover:
        ports = self._client_ports
        return ClientMover(
            lambda: [connection for port in ports for connection in port.list_connections()],
            lambda: sum(port.state.closed_work for port in ports),
            self.data.state.counters,
        )

    def _connect_load_meter(self, mover: ClientMover) -> None:
        load, shared = self.replica.state.load, self.data.state
        load.measure_clients = functools.partial(measure_client_load, self.service, shared.counters, mover)
        shared.transfers.on_large_output = functools.partial(load.book_to, READS)

    def _build_etcd_port(self, config: Config, service: Service) -> "EtcdPort":
        """Return a server that shares certificate, guard, counters, limits and memory with the data port."""
        # Only a replica with this port loads protobuf and the library for HTTP/2.
        from sharedlogkv_replica.etcd_api.api import EtcdApi  # noqa: PLC0415 # see above
        from sharedlogkv_replica.etcd_api.client_urls import ClientUrls  # noqa: PLC0415 # see above
        from sharedlogkv_replica.etcd_api.port import ALPN, EtcdPort  # noqa: PLC0415 # see above

        self._add_tls("etcd", config.tls_certificate_file, config.tls_key_file, config.tls_client_ca_file, alpn=ALPN)
        self._etcd_urls = ClientUrls(
            config.etcd_advertise_urls,
            listen_host=None if is_wildcard(config.host) else config.host,
            peer_host=self._peer_host,
            tls=self._tls.get("etcd"),
        )
        api = EtcdApi(
            service,
            urls=self._etcd_urls,
            progress_seconds=config.etcd_progress_seconds,
            max_operations=config.max_txn_ops,
            value_limit_bytes=config.value_limit_bytes,
        )
        shared = self.data.state
        return EtcdPort(
            api,
            counters=shared.counters,
            limits=shared.limits,
            transfers=shared.transfers,
            find_health_problem=service.state.find_health_problem,
            is_encrypted=service.backups.is_encrypted,
        )

    def _add_tls(
        self,
        port: str,
        certificate: Path | None,
        key: Path | None,
        client_ca: Path | None = None,
        *,
        alpn: tuple[str, ...] = ("http/1.1",),
    ) -> None:
        if certificate is not None and key is not None:
            self._tls[port] = TlsServer(
                port,
                self._reloader,
                certificate_file=certificate,
                key_file=key,
                client_ca_file=client_ca,
                fallback=self._find_fallback(certificate),
                alpn=alpn,
            )

    def _find_fallback(self, certificate: Path) -> Fallback | None:
        """Return the internal certificate for a port that has another certificate."""
        config = self._config
        name, internal, key = (
            config.internal_tls_name,
            config.internal_tls_certificate_file,
            config.internal_tls_key_file,
        )
        return Fallback(name, internal, key) if name and internal and key and internal != certificate else None

    def _build_peer_endpoint(self, config: Config) -> PeerEndpoint | None:
        if config.write_mode is WriteMode.READ_ONLY or config.peer_secret_file is None:
            return None
        tls = None
        if config.internal_tls_ca_file is not None and config.internal_tls_name is not None:
            tls = TlsClient(self._reloader, ca_file=config.internal_tls_ca_file, server_name=config.internal_tls_name)
        return PeerEndpoint(
            config.name,
            config.peer_secret_file,
            tls=tls,
            log_id=self._log_id,
            report=self._report,
            summarize_map=self._summarize_map,
        )

    def _build_peer_start(
        self, leader: LeaderSettings | None, small_log_offsets: int, *, asks_log: bool
    ) -> PeerStartSettings | None:
        connect = functools.partial(connect_donor, self.peer_endpoint.connector) if self.peer_endpoint else None
        if leader is None or not (connect or asks_log) or self._config.start_from is Source.LOG:
            return None
        own = Donor(leader.name, leader.address)
        return PeerStartSettings(own, self._config.owner, connect, asks_log, small_log_offsets)

    def _build_peer_server(self, config: Config) -> PeerServer | None:
        if self.peer_endpoint is None or self.replica.leader_mode is None:
            return None
        server = self.peer_endpoint.build_server(
            self.replica.leader_mode.local_leader,
            self.replica.donor,
            on_report=self.replica.leader_mode.note_report,
            on_peer_lost=self.replica.leader_mode.election_driver.note_lost_peer,
            value_limit_bytes=config.value_limit_bytes,
        )
        connector, driver = self.peer_endpoint.connector, self.replica.leader_mode.election_driver
        connector.on_notice = self.replica.leader_mode.note_notice
        driver.handover.send_notice, driver.report_to_leader = server.send_notice, connector.send_report
        return server

    def _build_peer_collector(self) -> PeerCollector | None:
        if self.peer_endpoint is None or self.replica.leader_mode is None:
            return None
        return PeerCollector(
            self.replica.leader_mode.write_router,
            client_counters=self.peer_endpoint.client_counters,
            server_counters=self.peer_endpoint.server_counters,
        )

    def _log_id(self) -> str | None:
        return self.replica.state.log_id

    def _report(self) -> PeerReport:
        assert self.replica.leader_mode is not None, "only the write mode Leader connects to peers"
        return self.replica.leader_mode.build_report()

    def _summarize_map(self) -> MapSummary:
        assert self.replica.leader_mode is not None, "only the write mode Leader connects to peers"
        return self.replica.leader_mode.summarize_map()

    def _load_access(self, content: Content) -> None:
        policy = content.parse(parse_access_policy)
        if policy.ignored:
            logger.warning(
                "parts of the access file are ignored", extra={"file": content.name, "parts": policy.ignored}
            )
        self.replica.quota_keeper.set_policy(policy)
        self._data_guard.set_policy(policy)
        self._admin_guard.set_policy(policy.for_admin_port())

    def stop(self) -> None:
        """Start a graceful stop. A second call ends its waiting time."""
        if self._stop.is_set():
            self._stop_now.set()
        self._stop.set()

    async def run(self, data_socket: socket.socket | None = None, etcd_socket: socket.socket | None = None) -> None:
        """Serve until `stop` is called. Each socket replaces its configured port.

        Raises:
            OSError: a port is not available.
            BaseExceptionGroup: a part of the replica failed. This is a bug.
        """
        for server in self._client_ports:
            server.state.activity = idle.find_activity()
        try:
            await self.admin.listen(self._config.host, self._config.admin_port, self._tls.get("admin"))
            if self.peers is not None:
                await self.peers.listen(self._config.host, self._config.peer_port, self._tls.get("peer"))
            await self.data.listen(self._config.host, data_socket or self._config.http_port, self._tls.get("data"))
            if self.etcd is not None:
                etcd_port = etcd_socket or self._config.etcd_port or 0
                await self.etcd.listen(self._config.host, etcd_port, self._tls.get("etcd"))
            logger.info(
                "replica started",
                extra={
                    "version": VERSION,
                    "compiled": COMPILED,
                    "http_port": self.data.port,
                    "etcd_port": None if self.etcd is None else self.etcd.port,
                    "admin_port": self.admin.port,
                    "tls_ports": list(self._tls),
                },
            )
            self.started.set()
            replica_task = asyncio.create_task(self._run_parts(), name="replica")
            try:
                await self._until_stopped(replica_task)
                if not replica_task.done():
                    await self._shut_down()
            finally:
                replica_task.cancel()
                await asyncio.wait([replica_task])
            if not replica_task.cancelled():
                replica_task.result()
        finally:
            if self.peer_endpoint is not None:
                await self.peer_endpoint.connector.close()
            await self._stop_client_ports(timeout_seconds=0)
            if self.peers is not None:
                await self.peers.stop(timeout_seconds=0)
            await self._log.close()
            await self.admin.stop(timeout_seconds=0.5)
            logger.info("replica stopped")

    async def _run_parts(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._reloader.run(), name="file reloader")
            if self._log.keyring is not None:
                tasks.create_task(self._log.keyring.run(), name="keyring")
            tasks.create_task(self._shortage_limiter.run(self._follow_budget), name="shortage limiter")
            tasks.create_task(measure_loop_lag(self._note_loop_lag), name="loop lag")
            if self.etcd is not None and self.peers is not None and self.replica.url_announcer is not None:
                find_urls = functools.partial(self._etcd_urls.list_own, self.etcd.port)
                are_configured = bool(self._config.etcd_advertise_urls)
                announcing = self.replica.url_announcer.run(find_urls, are_configured=are_configured)
                tasks.create_task(announcing, name="url announcer")
            await self.replica.run()

    def _note_loop_lag(self, seconds: float) -> None:
        self._loop_lag.observe(seconds)
        # This frequent timer ends the account of a rare read, which would otherwise get all timers and probes after it.
        if self.replica.state.has_map:
            self.replica.state.load.book_to(RECORDS)

    def _follow_budget(self) -> None:
        shared = self.data.state
        self.replica.refusals.sample(
            refused_connections=shared.counters.refused_connections,
            is_at_connection_limit=shared.counters.open_connections >= shared.limits.connections,
        )
        for server in self._client_ports:
            server.follow_budget()

    async def _stop_client_ports(self, *, timeout_seconds: float) -> None:
        await asyncio.gather(*(server.stop(timeout_seconds=timeout_seconds) for server in self._client_ports))

    async def _until_stopped(self, replica_task: "asyncio.Task[None]") -> None:
        stop = asyncio.create_task(self._stop.wait())
        try:
            await asyncio.wait([stop, replica_task], return_when=asyncio.FIRST_COMPLETED)
        finally:
            stop.cancel()
        if replica_task.done():
            logger.critical("a part of the replica failed, and the replica ends")

    async def _shut_down(self) -> None:
        deadline = clock.monotonic() + self._config.stop_seconds
        logger.info("stopping", extra={"drain_seconds": self._config.drain_seconds})
        self.replica.begin_stop()
        for server in self._client_ports:
            server.drain()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(min(self._config.drain_seconds, self._config.stop_seconds)):
                await self._stop_now.wait()
        await self._stop_client_ports(timeout_seconds=max(0.0, deadline - clock.monotonic()))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(0.0, deadline - clock.monotonic())):
                await self.replica.drain()
        if self.peers is not None:
            await self.peers.stop(timeout_seconds=max(0.0, deadline - clock.monotonic()))


def _build_client_transfers(budget: MemoryBudget, guard: Guard) -> Transfers:
    transfers = Transfers(budget)
    transfers.read_limiter.find_limit = lambda tenant: guard.policy.limits_of(tenant).read_bytes_per_second
    guard.policy_listeners.append(transfers.read_limiter.follow_policy)
    return transfers


def _encrypt_if_configured(log: SharedLog, config: Config) -> SharedLog:
    if config.encryption_keys_dir is None or config.encryption_key is None:
        return log
    from sharedlogkv_replica.log.encrypted.log import EncryptedLog  # noqa: PLC0415 # a plain store starts sooner

    keyring = Keyring(config.encryption_keys_dir, config.encryption_key)
    mode = config.write_mode
    return EncryptedLog(log, keyring, writes=mode is not WriteMode.READ_ONLY, has_leader=mode is WriteMode.LEADER)


def _leader_settings(config: Config, jitter: float) -> LeaderSettings | None:
    if config.write_mode is not WriteMode.LEADER:
        return None
    address = ""
    if config.peer_secret_file is not None and config.peer_address is not None:
        address = complete_address(config.peer_address, port=config.peer_port)
    elif config.peer_secret_file is not None:
        address = own_address(config.host, config.peer_port)
    return LeaderSettings(
        config.name,
        address,
        lease_seconds=config.lease_seconds,
        jitter=jitter,
        zone=config.zone,
        write_timeout_seconds=config.write_timeout_seconds,
    )

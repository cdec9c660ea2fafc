"""Connects the parts of the operator, and starts and stops them in order."""

import asyncio
import platform
import random
import signal
import uuid
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable
from datetime import UTC, datetime
from typing import Final

from kubernetes.aio.client import Configuration

from sharedlogkv_operator.clients.cache import Cache
from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.clients.kafka_pool import KafkaPool
from sharedlogkv_operator.clients.kube import ApiServer
from sharedlogkv_operator.clients.kube_connection import load_configuration
from sharedlogkv_operator.clients.replicas import HttpReplicaClient
from sharedlogkv_operator.config import Config
from sharedlogkv_operator.core.children.scaling import ScalingRegistry
from sharedlogkv_operator.core.errors import ConfigError, KubeFailure
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.manager.autoscaling import AutoscalingLoop
from sharedlogkv_operator.manager.election import LeaseHolder
from sharedlogkv_operator.manager.http import HttpServer
from sharedlogkv_operator.manager.watch import Watcher
from sharedlogkv_operator.manager.workers import STUCK_SECONDS, Controller
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_operator.reconcile.reconciler import Reconciler
from sharedlogkv_operator.reconcile.report import Reporter

TLS_BUFFER_BYTES: Final = 16 * 1024
"""Read buffer of each TLS connection. With asyncio's 256 KiB, the connections to many replicas fill the memory."""

CRD_POLL_SECONDS: Final = 2.0
STOP_SECONDS: Final = 8.0
"""Time that running passes get to finish after a stop signal."""


async def run(config: Config, *, on_listening: Callable[[int], None] = lambda port: None) -> None:
    """Run the operator until SIGTERM or SIGINT.

    Start: open the HTTP port, acquire the Lease, start the workers, wait for the CRD, start the watches.
    Stop: finish the running passes, stop the watches, release the Lease, close the clients.

    Args:
        config: the settings.
        on_listening: called with the HTTP port when it is open.

    Raises:
        ConfigError: there are no Kubernetes credentials, or the port is in use.
        WatchEnded: a watch has failed permanently.
        LeaseLost: another operator may be active.
    """
    SSLProtocol.max_size = TLS_BUFFER_BYTES
    operator = Operator(config, await load_configuration())
    try:
        await operator.run(on_listening=on_listening)
    finally:
        await operator.close()


class Operator:
    """All the parts of one operator."""

    def __init__(self, config: Config, configuration: Configuration) -> None:
        """Create the parts in the running event loop. `configuration` has the API server's address and credentials."""
        self._config = config
        self._metrics = Metrics()
        self._stop = asyncio.Event()
        cache = Cache()
        self._kube = ApiServer(
            configuration,
            cache=cache,
            metrics=self._metrics,
            namespaces=config.namespaces,
            cluster_name=config.cluster_name,
            reload=load_configuration,
        )
        self._kafka = KafkaPool(
            lambda servers, login: ConfluentAdmin(servers, metrics=self._metrics, login=login),
            borrowers_limit=config.workers,
        )
        self._replicas = HttpReplicaClient()
        scaling_registry = ScalingRegistry()
        instance = platform.node()
        reconciler = Reconciler(
            self._kube,
            self._kafka,
            replica_client=self._replicas,
            config=config,
            scaling_registry=scaling_registry,
            instance=instance,
            now=_now,
            enqueue=self._enqueue,
        )
        self._controller = Controller(
            reconciler,
            metrics=self._metrics,
            workers=config.workers,
            resync_seconds=config.resync_seconds,
            chance=random.random,
            find_cluster=lambda key: self._watcher.clusters.get(key, key),
            is_watched=cache.is_synced,
        )
        self._autoscaling = AutoscalingLoop(
            self._kube,
            self._replicas,
            registry=scaling_registry,
            reporter=Reporter(self._kube, scaling_registry=scaling_registry, instance=instance, now=_now),
            metrics=self._metrics,
            enqueue=self._controller.queue.add,
            find_recent_statuses=self._controller.find_recent_statuses,
            now=_now,
        )
        self._watcher = Watcher(
            config.namespaces,
            has_pod_monitors=config.pod_monitor is not None,
            cache=cache,
            enqueue=self._controller.queue.add,
            load_configuration=load_configuration,
            metrics=self._metrics,
        )
        self._lease_holder: LeaseHolder | None = None
        if config.lease is not None:
            namespace, name = config.lease
            me = f"{platform.node()}-{uuid.uuid4().hex[:8]}"
            self._lease_holder = LeaseHolder(self._kube, namespace=namespace, name=name, me=me, now=_now)
        self._http = HttpServer(
            find_stall=self._find_stall,
            find_unreadiness=self._find_unreadiness,
            render_metrics=self._render_metrics,
        )

    async def run(self, *, on_listening: Callable[[int], None]) -> None:
        """Run until `stop` or a stop signal. Raises the same errors as the module's `run`."""
        self._handle_signals()
        try:
            port = await self._http.start(self._config.http_host, self._config.http_port)
        except OSError as error:
            raise ConfigError(f"the HTTP port {self._config.http_port} can't be listened on: {error}") from error
        on_listening(port)
        log.info("started", http_port=port, namespaces=self._config.namespaces or "all")
        stopping = asyncio.create_task(self._stop.wait())
        try:
            if self._lease_holder is None:
                await self._work(stopping, holding=None)
            else:
                await self._lead(self._lease_holder, stopping)
        finally:
            stopping.cancel()
        log.info("stopped")

    def stop(self) -> None:
        """Make `run` finish the running passes and return."""
        self._stop.set()

    def _enqueue(self, key: str) -> None:
        self._controller.queue.add(key)

    def _handle_signals(self) -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            asyncio.get_running_loop().add_signal_handler(number, self.stop)

    async def _lead(self, lease_holder: LeaseHolder, stopping: "asyncio.Task[bool]") -> None:
        """Acquire the Lease, and work while holding it."""
        acquiring = asyncio.create_task(lease_holder.acquire())
        await asyncio.wait({stopping, acquiring}, return_when=asyncio.FIRST_COMPLETED)
        if not acquiring.done():
            acquiring.cancel()
            await asyncio.wait({acquiring})
            return
        acquiring.result()
        holding = asyncio.create_task(lease_holder.hold())
        try:
            await self._work(stopping, holding=holding)
        finally:
            holding.cancel()
            await asyncio.wait({holding})
            await lease_holder.release()

    async def _work(self, stopping: "asyncio.Task[bool]", *, holding: "asyncio.Task[None] | None") -> None:
        """Reconcile until `stopping` is done. If `holding` fails, cancel the running passes at once.

        Raises:
            WatchEnded, LeaseLost: as `run`.
            ExceptionGroup: a bug has ended the workers.
        """
        working = asyncio.create_task(self._controller.run())
        scaling = asyncio.create_task(self._autoscaling.run())
        watching = asyncio.create_task(self._watch())
        ends: list[asyncio.Task[object]] = [stopping, working, watching, *([holding] if holding else [])]
        try:
            await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
            if watching.done():
                watching.result()
            if working.done():
                working.result()
            if holding is not None and holding.done():
                working.cancel()
                holding.result()
        finally:
            log.info("stopping")
            scaling.cancel()
            await asyncio.wait({scaling})
            await self._stop_working(working)
            watching.cancel()
            await asyncio.wait({watching})

    async def close(self) -> None:
        """Close the HTTP port and the clients."""
        await self._http.close()
        await self._replicas.close()
        await self._kafka.close()
        await self._kube.close()

    async def _watch(self) -> None:
        """Wait until the CRD is installed, then watch until cancelled."""
        while True:
            try:
                if await self._kube.is_crd_installed():
                    break
                log.warning("the CRD is not installed, or is not served yet: waiting for it")
            except KubeFailure as error:
                log.warning("the SharedLogKV resources can't be read: trying again", error=str(error))
            await asyncio.sleep(CRD_POLL_SECONDS)
        await self._watcher.run(restore_signal_handlers=self._handle_signals)

    async def _stop_working(self, working: "asyncio.Task[None]") -> None:
        self._controller.stop()
        done, _ = await asyncio.wait({working}, timeout=STOP_SECONDS)
        if not done:
            log.warning("a reconcile did not end in time and is cancelled")
            working.cancel()
            await asyncio.wait({working})

    def _find_stall(self) -> str | None:
        if self._lease_holder is not None and self._lease_holder.tick_age_seconds > STUCK_SECONDS:
            return f"the election has not run for {self._lease_holder.tick_age_seconds:.0f} s"
        # The autoscaler does not run while the operator waits for the Lease.
        works = self._lease_holder is None or self._lease_holder.is_leading
        if works and self._autoscaling.tick_age_seconds > STUCK_SECONDS:
            return f"the autoscaler has not run for {self._autoscaling.tick_age_seconds:.0f} s"
        return self._controller.find_stall()

    def _find_unreadiness(self) -> str | None:
        if self._lease_holder is not None and self._lease_holder.is_standby:
            return None
        return None if self._watcher.has_connected else "not watching yet"

    def _render_metrics(self) -> bytes:
        self._controller.update_gauges()
        self._metrics.leader.set(self._lease_holder is None or self._lease_holder.is_leading)
        return self._metrics.render()


def _now() -> datetime:
    return datetime.now(UTC)

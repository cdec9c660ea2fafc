"""Shares Kafka admin clients between passes, and lets the users of a dead cluster fail fast.

Only a limited number of borrowers may use one cluster at a time, across all logins. Further borrowers wait.

A timeout opens a circuit breaker: the cluster is left alone for `PAUSE_SECONDS`. Then one pass probes it while the
others fail fast. A login that never worked blocks only itself. For example, plain text on a TLS port also times out,
and that mistake must not affect the other stores of the cluster.

A client costs memory and sockets, and each store may have its own login. So the number of idle clients is limited, and
the least recently used client is closed first.
"""

import asyncio
import weakref
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, field
from typing import Final, Protocol

from sharedlogkv_operator.clients.kafka import KafkaAdmin
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.clients.store_logins import StoreLogins
from sharedlogkv_operator.core.errors import (
    KafkaBusy,
    KafkaRefused,
    KafkaTimeout,
    KafkaUnavailable,
    TokenRefused,
    TokenUnavailable,
)
from sharedlogkv_operator.core.model.kafka_login import NO_LOGIN, StoreLogin
from sharedlogkv_operator.core.model.resource import Resource

CLIENTS_LIMIT: Final = 32  # unused ones
IDLE_SECONDS: Final = 120.0
PAUSE_SECONDS: Final = 3.0
BORROW_SECONDS: Final = 40.0
"""Deadline for all Kafka requests of one pass together, so that slow responses leave time for the other steps."""


class ClosableAdmin(KafkaAdmin, Protocol):
    """A `KafkaAdmin` that can be closed."""

    async def close(self) -> None:
        """Closes the client. Pending queries fail."""
        ...


class KafkaClusters(Protocol):
    """A source of admin clients for Kafka clusters."""

    def borrow(self, bootstrap_servers: str, login: StoreLogin = NO_LOGIN) -> AbstractAsyncContextManager[KafkaAdmin]:
        """Yields an admin client for this cluster and login.

        Raises:
            KafkaTimeout: on entry, if another pass has just had a timeout.
        """
        ...


@dataclass(slots=True)
class _CircuitBreaker:
    """The borrowers and the last timeout of a cluster or of one login."""

    borrowers: int = 0
    timeout_message: str = ""
    paused_until: float = 0.0

    def check(self, now: float) -> None:
        """Raises `KafkaTimeout` during the pause after a timeout, and afterwards while another pass is probing."""
        if self.timeout_message and (now < self.paused_until or self.borrowers):
            raise KafkaTimeout(self.timeout_message)


@dataclass(slots=True)
class _PooledClient(_CircuitBreaker):
    """The shared client of one login, with its own circuit breaker."""

    admin: ClosableAdmin = field(kw_only=True)
    was_answered: bool = False
    idle_timer: asyncio.TimerHandle | None = None


class KafkaPool:
    """The open admin clients, by bootstrap servers and login. A rotated password gets a new client.

    The pool keeps a cluster's circuit breaker while the cluster has an open client.
    """

    def __init__(
        self,
        open_admin: Callable[[str, StoreLogin], ClosableAdmin],
        *,
        borrowers_limit: int,
        clients_limit: int = CLIENTS_LIMIT,
        idle_seconds: float = IDLE_SECONDS,
    ) -> None:
        """Creates an empty pool.

        Args:
            open_admin: creates a client for the given bootstrap servers and login. Must not block.
            borrowers_limit: the most borrowers that may use one cluster at a time, across all logins.
            clients_limit: the most idle clients that stay open. Clients in use do not count.
            idle_seconds: a client is closed after it has been unused for this time.
        """
        self._open_admin = open_admin
        self._borrowers_limit = borrowers_limit
        self._places: weakref.WeakValueDictionary[str, asyncio.Semaphore] = weakref.WeakValueDictionary()
        self._clients_limit = clients_limit
        self._idle_seconds = idle_seconds
        self._clusters: dict[str, _CircuitBreaker] = {}
        self._clients: dict[tuple[str, StoreLogin], _PooledClient] = {}  # least recently used first
        self._close_tasks: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def borrow(self, bootstrap_servers: str, login: StoreLogin = NO_LOGIN) -> AsyncIterator[KafkaAdmin]:
        """See `KafkaClusters`."""
        places = self._places.setdefault(bootstrap_servers, asyncio.Semaphore(self._borrowers_limit))
        async with places, self._lend(bootstrap_servers, login) as admin:
            yield admin

    @asynccontextmanager
    async def _lend(self, bootstrap_servers: str, login: StoreLogin) -> AsyncIterator[KafkaAdmin]:
        loop = asyncio.get_running_loop()
        cluster = self._clusters.setdefault(bootstrap_servers, _CircuitBreaker())
        cluster.check(loop.time())
        client = self._clients.get((bootstrap_servers, login))
        if client is None:
            client = _PooledClient(admin=self._open_admin(bootstrap_servers, login))
            self._clients[bootstrap_servers, login] = client
        client.check(loop.time())
        if client.idle_timer is not None:
            client.idle_timer.cancel()
            client.idle_timer = None
        cluster.borrowers += 1
        client.borrowers += 1
        try:
            yield client.admin
            _record_response(cluster, client)
        except KafkaTimeout as error:
            breaker = cluster if client.was_answered else client
            breaker.timeout_message, breaker.paused_until = str(error), loop.time() + PAUSE_SECONDS
            raise
        except (TokenRefused, TokenUnavailable):
            raise  # these say nothing about the cluster
        except (KafkaRefused, KafkaUnavailable):
            _record_response(cluster, client)  # an error response shows that the cluster is reachable
            raise
        finally:
            cluster.borrowers -= 1
            client.borrowers -= 1
            if client.borrowers == 0:
                self._mark_idle(bootstrap_servers, login)

    async def close(self) -> None:
        """Closes every client."""
        for client in self._clients.values():
            if client.idle_timer is not None:
                client.idle_timer.cancel()
        clients, self._clients = list(self._clients.values()), {}
        await asyncio.gather(*self._close_tasks, *(client.admin.close() for client in clients))

    def _mark_idle(self, bootstrap_servers: str, login: StoreLogin) -> None:
        """Starts the client's idle timer, and closes the oldest idle clients above the limit."""
        if (bootstrap_servers, login) not in self._clients:  # the pool is closed
            return
        client = self._clients.pop((bootstrap_servers, login))
        self._clients[bootstrap_servers, login] = client
        loop = asyncio.get_running_loop()
        client.idle_timer = loop.call_later(self._idle_seconds, self._close_idle, bootstrap_servers, login)
        idle = [key for key, each in self._clients.items() if each.idle_timer is not None]
        for key in idle[: max(0, len(idle) - self._clients_limit)]:
            self._close_idle(*key)

    def _close_idle(self, bootstrap_servers: str, login: StoreLogin) -> None:
        client = self._clients.pop((bootstrap_servers, login))
        if client.idle_timer is not None:
            client.idle_timer.cancel()
        if all(servers != bootstrap_servers for servers, _ in self._clients):
            del self._clusters[bootstrap_servers]
        task = asyncio.get_running_loop().create_task(client.admin.close())
        self._close_tasks.add(task)
        task.add_done_callback(self._close_tasks.discard)


def _record_response(cluster: _CircuitBreaker, client: _PooledClient) -> None:
    cluster.timeout_message = client.timeout_message = ""
    client.was_answered = True


class KafkaAccess:
    """Connects to a store's Kafka cluster with the store's credentials.

    The Secrets come from the cache. They are read again after each failure, because they may have been rotated.
    """

    def __init__(self, kube: KubeClient, clusters: KafkaClusters) -> None:
        self._logins = StoreLogins(kube)
        self._clusters = clusters

    @asynccontextmanager
    async def borrow(self, resource: Resource) -> AsyncIterator[KafkaAdmin]:
        """Yields the admin client of the store's cluster.

        Raises:
            KafkaRefused: on entry, if a Secret or the service account is missing or invalid.
            KafkaBusy, KafkaTimeout: on entry, see `KafkaClusters.borrow` and `StoreLogins.read`.
            KafkaBusy: if a request failed with outdated credentials. The pass is repeated and reports no problem.
            KafkaUnavailable: if the context lasts longer than `BORROW_SECONDS`.
            KubeUnavailable: on entry, if the API server does not answer.
        """
        servers, login = resource.spec.kafka.bootstrap_servers, await self.read_login(resource)
        try:
            async with asyncio.timeout(BORROW_SECONDS), self._clusters.borrow(servers, login) as admin:
                yield admin
        except (KafkaRefused, KafkaUnavailable) as error:
            if await self._logins.read(resource, fresh=True) != login:
                raise KafkaBusy("the credentials were rotated") from error
            raise
        except TimeoutError as error:
            text = f"the requests to {servers} took longer than {BORROW_SECONDS:g} s in total"
            raise KafkaUnavailable(text) from error

    async def read_login(self, resource: Resource) -> StoreLogin:
        """Returns the store's credentials. Raises as `borrow` does on entry."""
        try:
            return await self._logins.read(resource, fresh=False)
        except KafkaRefused:
            return await self._logins.read(resource, fresh=True)

    async def describe_ignored_settings(self, resource: Resource) -> str:
        """Returns a message with the settings of the store's `client.properties` that have no effect, or empty text.

        Raises:
            KafkaRefused, KafkaBusy, KubeUnavailable: as `borrow`.
        """
        if resource.spec.kafka.client_properties_secret_ref is None:
            return ""
        ignored = (await self._logins.read(resource, fresh=False)).ignored_settings
        return f"these settings of client.properties have no effect: {', '.join(ignored)}" if ignored else ""

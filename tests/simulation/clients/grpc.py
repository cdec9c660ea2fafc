"""Calls of etcd's API in a simulation. gRPC's own client has threads and sockets, so this one is built on `h2`."""

import asyncio
import random
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, closing, contextmanager, suppress
from typing import Any, Final

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server import status
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.chaos.lost_writes.apis import EtcdApi, Unavailable
from tests.chaos.replicas import ETCD_PORT
from tests.chaos.workload import BACK_OFF_SECONDS, WRITE_SECONDS
from tests.simulation.store import Replica
from tests.support.replica.etcd import METHODS, GrpcClient

_PASSING_CODES: Final = (status.UNAVAILABLE, status.RESOURCE_EXHAUSTED)


class GrpcConnections:
    """Persistent connections of one client, one for each host. Use them from one task at a time."""

    def __init__(self, token: str = "") -> None:
        self._token = token
        self._open: dict[str, GrpcClient] = {}

    async def call(self, host: str, request: Any, method: str, *, timeout_seconds: float = WRITE_SECONDS) -> Any:
        """Send a request once, and return the first response.

        Raises:
            Unavailable: there was no answer, or one that asks for another attempt. A write may have had an effect.
            StatusError: the call has ended with any other code.
        """
        if host in self._open and self._open[host].has_ended:
            self._open.pop(host).abort()
        client = self._open.setdefault(host, _build_client(host, self._token))
        with _translating_errors():
            try:
                async with asyncio.timeout(timeout_seconds):
                    return await (await client.open(method, request)).receive()
            except (OSError, asyncio.CancelledError):  # includes the timeout
                self._open.pop(host).abort()
                raise

    def close(self) -> None:
        """Close all connections."""
        for client in self._open.values():
            client.abort()
        self._open.clear()


async def call_once(host: str, token: str, method: str, **fields: Any) -> Any:
    """Send a request on a new connection. Raises like `GrpcConnections.call`."""
    with closing(GrpcConnections(token)) as connections:
        return await connections.call(host, METHODS[method].request(**fields), method)


async def call_until_answered(chance: random.Random, hosts: list[str], token: str, method: str, **fields: Any) -> Any:
    """Send a request to random replicas until one gives a final answer. Raises `StatusError` if it is a refusal."""
    while True:
        with suppress(Unavailable):
            return await call_once(chance.choice(hosts), token, method, **fields)
        await asyncio.sleep(BACK_OFF_SECONDS)


async def watch(
    host: str, request: pb.WatchRequest, *, silence_seconds: float, token: str = ""
) -> AsyncGenerator[Any, None]:
    """Yield the responses of a watch on a new connection, until `Unavailable` or `StatusError`."""
    client = _build_client(host, token)
    try:
        with _translating_errors():
            async with asyncio.timeout(silence_seconds):
                responses = await client.open("Watch", request)
            while True:
                async with asyncio.timeout(silence_seconds):
                    response = await responses.receive()
                yield response
    finally:
        client.abort()


def _build_client(host: str, token: str) -> GrpcClient:
    return GrpcClient(ETCD_PORT, metadata={"token": token} if token else None, host=host)


@contextmanager
def _translating_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Unavailable from error
    except StatusError as error:
        if error.code in _PASSING_CODES:
            raise Unavailable from error
        raise


class SimulatedEtcdApi(EtcdApi):
    """An `EtcdApi` on the simulated network."""

    def __init__(self, replica: Replica, token: str) -> None:
        self.name = f"etcd's API at {replica.name}"
        self._host = replica.address
        self._token = token
        self._connections = GrpcConnections(token)

    async def aclose(self) -> None:
        self._connections.close()

    async def _call(self, method: str, request: Any, response_class: Any) -> Any:
        assert METHODS[method].response is response_class
        return await self._connections.call(self._host, request, method)

    async def _watch(self, request: pb.WatchRequest) -> AsyncGenerator[pb.WatchResponse, None]:
        async with aclosing(watch(self._host, request, silence_seconds=WRITE_SECONDS, token=self._token)) as responses:
            async for response in responses:
                yield response

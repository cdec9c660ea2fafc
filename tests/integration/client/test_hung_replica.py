"""The Python client behind a Service, one of whose replicas hangs."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable

import pytest

from sharedlogkv.client import Store
from tests.integration.client.client_stores import next_change, proxied
from tests.support.eventually import eventually
from tests.support.replica.http import Service

pytestmark = pytest.mark.asyncio


@contextlib.asynccontextmanager
async def behind_service(replica: Service, timeout_seconds: float) -> AsyncIterator[tuple[Store, Callable[..., None]]]:
    """Yield a client, and a function that makes all its connections hang, and also some new ones."""

    def hang(*, new_connections: int) -> None:
        proxy.freeze()
        proxy.connections_to_freeze = new_connections

    async with proxied(replica) as (proxy, url), Store(url, timeout_seconds=timeout_seconds) as store:
        yield store, hang
        assert proxy.connections_to_freeze == 0


async def test_all_requests_pass_more_hung_connections_than_they_have_timeouts(replica: Service) -> None:
    async def keep_alive() -> None:
        async with behind_service(replica, 20) as (store, hang), store.leases.hold(18) as lease:
            await asyncio.gather(*(store.leases.keep_alive(lease.id) for _ in range(30)))
            hang(new_connections=4)
            await eventually(lambda: lease.remaining_seconds < 12, timeout_seconds=30)
            await eventually(lambda: lease.remaining_seconds > 12, timeout_seconds=30)

    async def write() -> None:
        async with behind_service(replica, 12) as (store, hang):
            await asyncio.gather(*(store.get("hung/write") for _ in range(30)))
            hang(new_connections=2)
            await store.put("hung/write", "1", if_version=0)

    async def read() -> None:
        async with behind_service(replica, 12) as (store, hang):
            await asyncio.gather(*(store.get("hung/read") for _ in range(30)))
            hang(new_connections=4)
            assert await store.get("hung/read") is None

    async def watch() -> None:
        async with behind_service(replica, 12) as (store, hang):
            hang(new_connections=4)
            async with store.watch("hung/watch") as started:
                written = await store.put("hung/watch", "1")
                assert (await next_change(started)).revision == written.revision

    await asyncio.gather(keep_alive(), write(), read(), watch())

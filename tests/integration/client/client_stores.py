"""Replicas for the tests of the Python client, and helpers for connections and watches."""

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, contextmanager
from typing import Any

from sharedlogkv.client import Change, Watch
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import Service, serving
from tests.support.tcp_proxy import TcpProxy, tcp_proxy

UNHEDGED_SECONDS = 600
"""With this timeout, the client begins no second attempt because a busy machine is slow."""


def leading(**settings: Any) -> AbstractAsyncContextManager[Service]:
    """Return the context of a store whose only replica leads. It takes the settings of `serving`."""
    return serving(write_mode=WriteMode.LEADER, **settings)


def url_of(replica: Service) -> str:
    """Return the URL of a replica's data port."""
    return f"http://127.0.0.1:{replica.server.port}"


@asynccontextmanager
async def proxied(replica: Service) -> AsyncIterator[tuple[TcpProxy, str]]:
    """Yield a proxy in front of a replica, and the proxy's URL."""
    async with tcp_proxy() as proxy:
        yield proxy, f"http://127.0.0.1:{await proxy.port_to('127.0.0.1', replica.server.port)}"


@contextmanager
def refusing_url() -> Iterator[str]:
    """Yield a URL at which every connection is refused."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


async def next_change(watch: Watch) -> Change:
    """Return the next change of a watch, or raise TimeoutError after 30 seconds."""
    async with asyncio.timeout(30):
        return await anext(watch)

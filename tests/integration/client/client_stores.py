"""Replica processes for the tests of the Python client, and helpers for connections and watches."""

import asyncio
import json
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

from sharedlogkv.client import Change, Watch
from tests.support.certificates import mount_secret
from tests.support.replica.process import Running
from tests.support.tcp_proxy import TcpProxy, tcp_proxy

UNHEDGED_SECONDS = 600
"""With this timeout, the client begins no second attempt because a busy machine is slow."""


def url_of(replica: Running) -> str:
    """Return the URL of a replica's data port."""
    return f"http://127.0.0.1:{replica.http_port}"


@asynccontextmanager
async def proxied(replica: Running) -> AsyncIterator[tuple[TcpProxy, str]]:
    """Yield a proxy in front of a replica, and the proxy's URL."""
    async with tcp_proxy() as proxy:
        yield proxy, f"http://127.0.0.1:{await proxy.port_to('127.0.0.1', replica.http_port)}"


@contextmanager
def refusing_url() -> Iterator[str]:
    """Yield a URL at which every connection is refused."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{reserved.getsockname()[1]}"


def mount_access_file(folder: Path, *users: dict[str, Any]) -> str:
    """Write or replace the access file in `folder`, and return its path."""
    mount_secret(folder, {"access.json": json.dumps({"users": users})})
    return str(folder / "access.json")


async def next_change(watch: Watch) -> Change:
    """Return the next change of a watch, or raise TimeoutError after 30 seconds."""
    async with asyncio.timeout(30):
        return await anext(watch)

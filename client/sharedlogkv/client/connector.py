"""A connector for aiohttp. Unlike aiohttp's own, it leaves no TLS connection open when it is closed."""

import asyncio
import contextlib
import functools
import ssl
from collections.abc import Iterable
from typing import Any, Final

import aiohttp
from aiohttp.connector import Connection

from sharedlogkv.inputs.files import create_client_context

CLOSE_SECONDS: Final = 1.0
"""Longest wait for the sockets to close. They usually need a few turns of the event loop."""


def complete_tls(tls: ssl.SSLContext | None, urls: Iterable[str]) -> ssl.SSLContext | None:
    """Return `tls`, or else a context with the system's CAs if a URL needs one. In `slkv`, aiohttp's own has no CAs."""
    return _load_system_context() if tls is None and any(url.lower().startswith("https:") for url in urls) else tls


@functools.cache
def _load_system_context() -> ssl.SSLContext:
    context = create_client_context(None)
    context.set_alpn_protocols(["http/1.1"])
    return context


class Connector(aiohttp.TCPConnector):
    """Remembers each connection until its socket is closed.

    After an answer with `Connection: close`, aiohttp begins the shutdown of TLS and forgets the connection. If the
    event loop ends before the server has confirmed the shutdown, the socket stays open.

    This class uses `ResponseHandler.closed`, a future that aiohttp does not document.

    Attributes:
        opened_connections: the number of all its connections so far.
    """

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.opened_connections = 0
        self._open_transports: dict[asyncio.Transport, asyncio.Future[None]] = {}

    async def connect(self, *arguments: Any, **settings: Any) -> Connection:
        """See `aiohttp.BaseConnector`."""
        connection = await super().connect(*arguments, **settings)
        transport, protocol = connection.transport, connection.protocol
        closed = None if protocol is None else protocol.closed
        if transport is not None and closed is not None and transport not in self._open_transports:
            self.opened_connections += 1
            self._open_transports[transport] = closed
            closed.add_done_callback(functools.partial(self._forget, transport))
        return connection

    def _forget(self, transport: asyncio.Transport, closed: asyncio.Future[None]) -> None:
        del self._open_transports[transport]
        if not closed.cancelled():
            closed.exception()  # Retrieve the error, or asyncio logs it. The request has raised it already.

    def abort(self) -> None:
        """Close all sockets without waiting for the other side. Later requests open new connections."""
        for transport in list(self._open_transports):
            # Python 3.11.2 raises AttributeError if both sides have ended TLS. The socket then closes without help.
            with contextlib.suppress(AttributeError):
                transport.abort()

    async def close(self, **settings: Any) -> None:
        """Close all connections, including those that are still shutting down."""
        await super().close(**settings)
        self.abort()
        if self._open_transports:
            await asyncio.wait(self._open_transports.values(), timeout=CLOSE_SECONDS)

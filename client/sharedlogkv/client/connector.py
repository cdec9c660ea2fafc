"""The pool of connections. Unlike aiohttp's own, it leaves no TLS connection open when it is closed."""

import asyncio
import functools
from typing import Any

import aiohttp
from aiohttp.connector import Connection


class Connector(aiohttp.TCPConnector):
    """Remembers each connection until its socket is closed.

    After an answer with `Connection: close`, aiohttp begins the shutdown of TLS and forgets the connection. If the
    event loop ends before the server has confirmed the shutdown, the socket stays open.
    """

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self._open_transports: set[asyncio.Transport] = set()

    async def connect(self, *arguments: Any, **settings: Any) -> Connection:
        """See `aiohttp.BaseConnector`."""
        connection = await super().connect(*arguments, **settings)
        transport, protocol = connection.transport, connection.protocol
        closed = None if protocol is None else protocol.closed
        if transport is not None and closed is not None and transport not in self._open_transports:
            self._open_transports.add(transport)
            closed.add_done_callback(functools.partial(self._forget, transport))
        return connection

    def _forget(self, transport: asyncio.Transport, closed: asyncio.Future[None]) -> None:
        self._open_transports.remove(transport)
        if not closed.cancelled():
            closed.exception()  # The request has got this error already. Otherwise asyncio would log it.

    async def abort_remaining(self) -> None:
        """Close the connections that are still open after `close`."""
        for transport in list(self._open_transports):
            transport.abort()
        await asyncio.sleep(0)  # an aborted transport closes its socket in the next turn of the event loop

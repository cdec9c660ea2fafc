"""A pool of connections that prefers the connection with the latest answer.

Behind a Service, the client can't see which replica a connection leads to. A recent answer is the only sign that this
replica works. aiohttp's pool can't choose by it, so each connection has its own aiohttp session.
"""

import asyncio
import collections
import math
import ssl

import aiohttp

from sharedlogkv.client.connector import Connector


class Channel:
    """A session with at most one connection, which it opens on demand.

    Attributes:
        session: sends the requests, one at a time.
        endpoint: the index of the URL that the connection leads to.
        answered_at: loop time of the connection's last answer.
    """

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._connector = Connector(limit=0, ssl=tls or True)
        self.session = aiohttp.ClientSession(
            connector=self._connector, timeout=aiohttp.ClientTimeout(), cookie_jar=aiohttp.DummyCookieJar()
        )
        self.endpoint = 0
        self.answered_at = -math.inf

    @property
    def has_reconnected(self) -> bool:
        """True if it has had more than one connection."""
        return self._connector.opened_connections > 1

    def disconnect(self) -> None:
        """Close the connection without waiting for the replica, which may hang."""
        self._connector.abort()
        self.answered_at = -math.inf


class Pool:
    """Lends channels. It has as many of them as were ever in use at the same time."""

    def __init__(self, tls: ssl.SSLContext | None) -> None:
        self._tls = tls
        self._channels: list[Channel] = []
        self._connected: collections.deque[Channel] = collections.deque()  # idle; the latest answer is last
        self._disconnected: list[Channel] = []

    def take(self, endpoint: int) -> Channel:
        """Return a channel to an endpoint. The caller must pass it to `keep` or `discard`."""
        if self._connected:
            channel = self._connected.pop()
        elif self._disconnected:
            channel = self._disconnected.pop()
        else:
            self._channels.append(channel := Channel(self._tls))
        if channel.endpoint != endpoint:
            channel.disconnect()
            channel.endpoint = endpoint
        return channel

    def keep(self, channel: Channel) -> None:
        """Take back a channel whose replica has answered."""
        if not channel.session.closed:
            channel.answered_at = asyncio.get_running_loop().time()
            self._connected.append(channel)

    def discard(self, channel: Channel) -> None:
        """Take back a channel, and close its connection."""
        channel.disconnect()
        if not channel.session.closed:
            self._disconnected.append(channel)

    def discard_idle(self, *, before: float) -> None:
        """Close the idle connections whose last answer came before this loop time."""
        while self._connected and self._connected[0].answered_at <= before:
            self.discard(self._connected.popleft())

    async def close(self) -> None:
        """Close all connections."""
        channels, self._channels = self._channels, []
        self._connected.clear()
        self._disconnected.clear()
        await asyncio.gather(*(channel.session.close() for channel in channels))

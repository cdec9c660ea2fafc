"""A port with its open connections. All servers of a replica use it."""

import asyncio
import contextlib
import socket
import struct
from collections.abc import Callable, Iterator
from typing import Final, Generic, Protocol, TypeVar

import uvloop

from sharedlogkv_replica.aio.backlog import BacklogDrainer
from sharedlogkv_replica.aio.tls_server import TlsServer

_BACKLOG: Final = 4096
"""All clients may reconnect at once after a rollout. The kernel lowers this value to net.core.somaxconn."""

_UNSENT_BYTES: Final = 64 * 1024
"""Limit of the bytes that wait in the kernel for a client that does not read. By default they grow to 4 MiB, and the
kernel counts them against the memory limit of the container."""


def reset(transport: asyncio.Transport) -> None:
    """Abort a connection, and make the kernel drop its unsent bytes instead of keeping them for minutes."""
    connection = transport.get_extra_info("socket")
    if connection is not None and not transport.is_closing():
        with contextlib.suppress(OSError):  # the client has closed it already
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    transport.abort()


class Connection(Protocol):
    """The interface that a listener needs from a connection."""

    def abort(self) -> None:
        """Close the connection at once, even if requests are in progress."""


Member = TypeVar("Member", bound=Connection)


class Listener(Generic[Member]):
    """Listens on one port, keeps a set of the open connections, and waits until all are closed."""

    def __init__(self) -> None:
        self._members: dict[Member, None] = {}  # the oldest first
        self._server: asyncio.Server | None = None
        self._drainer: BacklogDrainer | None = None
        self._tls: TlsServer | None = None
        self._all_gone = asyncio.Event()
        self._all_gone.set()

    def __len__(self) -> int:
        return len(self._members)

    def __iter__(self) -> Iterator[Member]:
        """Iterate over a copy of the set, the oldest first, so that connections can open and close meanwhile."""
        return iter(tuple(self._members))

    def __contains__(self, member: Member) -> bool:
        return member in self._members

    @property
    def port(self) -> int:
        """The port number. If port 0 was requested, this is the port that the system has chosen."""
        assert self._server is not None, "not listening"
        return int(self._server.sockets[0].getsockname()[1])

    async def listen(
        self,
        connect: Callable[[], asyncio.Protocol],
        host: str | None,
        port: int | socket.socket,
        tls: TlsServer | None,
    ) -> None:
        """Accept connections from now on.

        Args:
            connect: creates the protocol of a new connection.
            host: the address; None means all interfaces, IPv4 and IPv6.
            port: the port, or a socket that is bound to it; 0 means any free port.
            tls: encrypts the connections; None means plain TCP.

        Raises:
            OSError: the address is not available.
        """
        loop = asyncio.get_running_loop()
        self._tls = tls
        self._drainer = BacklogDrainer(connect if tls is None else lambda: tls.wrap(connect()))
        accept = self._drainer.connect_and_drain
        if isinstance(port, socket.socket):
            self._server = await loop.create_server(accept, sock=port, backlog=_BACKLOG)
        else:
            self._server = await loop.create_server(accept, host, port, backlog=_BACKLOG)
        if isinstance(loop, uvloop.Loop):
            self._drainer.attach(self._server)
        if hasattr(socket, "TCP_NOTSENT_LOWAT"):
            for listening in self._server.sockets:  # accepted sockets inherit the option
                with contextlib.suppress(OSError):  # some sandboxes lack it
                    listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NOTSENT_LOWAT, _UNSENT_BYTES)

    def add(self, member: Member) -> None:
        """Add a new connection."""
        self._members[member] = None
        self._all_gone.clear()

    def discard(self, member: Member) -> None:
        """Remove a closed connection."""
        self._members.pop(member, None)
        if not self._members:
            self._all_gone.set()

    def close(self) -> None:
        """Accept no more connections; idempotent."""
        if self._server is not None:
            self._server.close()
            self._server = None
        if self._drainer is not None:
            self._drainer.close()
        if self._tls is not None:
            self._tls.abort_handshakes()

    async def await_gone(self, *, timeout_seconds: float) -> None:
        """Wait until all connections are closed. After the timeout, or when cancelled, abort those that are left."""
        try:
            async with asyncio.timeout(timeout_seconds):
                await self._all_gone.wait()
        except TimeoutError:
            pass
        finally:
            for member in self:
                member.abort()
        await self._all_gone.wait()

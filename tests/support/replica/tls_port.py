"""A port with TLS in the test's own event loop. Its connections record what happens to them."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Self, cast

from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.aio.listener import Listener
from sharedlogkv_replica.aio.tls_client import TlsClient
from sharedlogkv_replica.aio.tls_server import TlsServer
from tests.support.certificates import create_authority, issue, mount_secret
from tests.support.eventually import eventually


class Recorder(asyncio.Protocol):
    """Records the input and the events of one connection."""

    def __init__(self, on_connected: Callable[["Recorder"], None] = lambda _: None) -> None:
        self.received = bytearray()
        self.events: list[str] = []
        self.error: Exception | None = None
        self.stays_open = False
        self.on_data: Callable[[bytes], None] = lambda _: None
        self._on_connected = on_connected

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)
        self._on_connected(self)

    def data_received(self, data: bytes) -> None:
        self.received += data
        self.on_data(data)

    def eof_received(self) -> bool:
        self.events.append("eof")
        return self.stays_open

    def connection_lost(self, exc: Exception | None) -> None:
        self.events.append("lost")
        self.error = exc

    def pause_writing(self) -> None:
        self.events.append("pause")

    def resume_writing(self) -> None:
        self.events.append("resume")

    def abort(self) -> None:
        self.transport.abort()

    async def await_event(self, event: str) -> None:
        await eventually(lambda: event in self.events, what=event)


class TlsPort:
    """A `TlsServer` with its files. At first, `ca` signs both the server's and the clients' certificates.

    Attributes:
        accepted: the connections that have completed the handshake, also closed ones.
    """

    def __init__(self, folder: Path, *, handshake_seconds: float = 60, max_handshakes: int = 100) -> None:
        self._folder = folder
        self.ca = create_authority()
        self._entries = {**issue(self.ca).entries, "ca.crt": self.ca.pem}
        mount_secret(folder, self._entries)
        self.reloader = FileReloader()
        self.tls = self.build_server("data", handshake_seconds=handshake_seconds, max_handshakes=max_handshakes)
        self.listener: Listener[Recorder] = Listener()
        self.accepted: list[Recorder] = []

    @property
    def address(self) -> tuple[str, int]:
        return "127.0.0.1", self.listener.port

    @property
    def settings(self) -> dict[str, Path]:
        """The settings with which a replica uses these files on all ports."""
        certificate, key = self._folder / "tls.crt", self._folder / "tls.key"
        return {
            "tls_certificate_file": certificate,
            "tls_key_file": key,
            "tls_client_ca_file": self._folder / "ca.crt",
            "internal_tls_certificate_file": certificate,
            "internal_tls_key_file": key,
        }

    def build_server(self, port_name: str, **options: Any) -> TlsServer:
        return TlsServer(
            port_name,
            self.reloader,
            certificate_file=self._folder / "tls.crt",
            key_file=self._folder / "tls.key",
            client_ca_file=self._folder / "ca.crt",
            **options,
        )

    def build_client(self, server_name: str = "localhost") -> TlsClient:
        return TlsClient(self.reloader, ca_file=self._folder / "ca.crt", server_name=server_name)

    def reload(self, entries: dict[str, str]) -> None:
        """Replace some files, and let the server load them."""
        self._entries |= entries
        mount_secret(self._folder, self._entries)
        self.reloader.poll()
        self.reloader.poll()

    @asynccontextmanager
    async def listening(self, *, encrypted: bool = True) -> AsyncIterator[Self]:
        """Accept connections during the block. Fail if a callback of the event loop raises an exception."""
        errors: list[object] = []
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        tls = self.tls if encrypted else None
        await self.listener.listen(lambda: Recorder(self.accepted.append), "127.0.0.1", 0, tls)
        try:
            yield self
        finally:
            self.listener.close()
            for connection in self.accepted:
                connection.abort()
                await connection.await_event("lost")
        assert not errors

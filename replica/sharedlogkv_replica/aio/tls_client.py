"""Opens TLS connections, and verifies the servers against a CA file that may change."""

import asyncio
from pathlib import Path

from sharedlogkv.inputs.files import Content, load_authorities
from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.aio.tls_transport import TlsTransport, create_context


class TlsClient:
    """Connects to servers that have a certificate for `server_name`, whatever their address is.

    Raises:
        ConfigError: the CA file is unreadable or broken.
    """

    def __init__(self, reloader: FileReloader, *, ca_file: Path, server_name: str) -> None:
        self._server_name = server_name
        reloader.watch("peer-ca", [ca_file], self._load)

    def _load(self, authorities: Content) -> None:
        context = create_context(is_server=False)
        context.hostname_checks_common_name = False
        load_authorities(context, authorities)
        self._context = context

    async def connect(self, protocol: asyncio.Protocol, host: str, port: int) -> None:
        """Connect `protocol`, and return after the handshake. The caller sets the timeout.

        Raises:
            ssl.SSLError: the handshake failed.
            OSError: the server can't be reached, or it closed the connection.
        """
        finished = asyncio.Event()
        transport = TlsTransport(
            protocol,
            self._context,
            server_name=self._server_name,
            on_handshake=lambda _: finished.set(),
            on_lost=lambda _: finished.set(),
        )
        try:
            await asyncio.get_running_loop().create_connection(lambda: transport, host, port)
            await finished.wait()
        except BaseException:
            transport.abort()
            raise
        if transport.error is not None:
            raise transport.error
        if transport.get_extra_info("peercert") is None:
            raise ConnectionResetError("the server closed the connection during the TLS handshake")

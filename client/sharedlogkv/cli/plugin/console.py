"""`kubectl slkv console`: makes a store's web console reachable at a port of this machine.

Browsers do not trust the store's own CA. So this command speaks plain HTTP to the browser, on loopback only, and
verifies the store's certificate itself. It adds no credentials: the page sends the token.
"""

import asyncio
import contextlib
import functools
import ssl
from typing import Final
from urllib.parse import quote

from yarl import URL

from sharedlogkv.cli.connection import Connection
from sharedlogkv.cli.errors import CommandFailed, ExitStatus
from sharedlogkv.cli.options.lifecycle import ConsoleArguments
from sharedlogkv.cli.plugin.discovery import connect, find_store
from sharedlogkv.cli.plugin.kubectl import LOOPBACK
from sharedlogkv.cli.terminal import streams
from sharedlogkv.client.store import build_tls_context

_CHUNK_BYTES: Final = 64 << 10


async def serve_console(arguments: ConsoleArguments) -> None:
    """Print the console's address, and pass its connections on to a replica until the command is stopped."""
    if arguments.cert_file is not None:
        message = "the console needs a token, because every local program could use the certificate; pass --token-file"
        raise CommandFailed(message, ExitStatus.USAGE)
    if arguments.key_file is not None:
        streams.warn_unused("--key-file", "the console needs a token")
    if arguments.output == "json":
        streams.warn_unused("--output json", "this command prints only an address")
    store = await find_store(arguments)
    if store.manifest["spec"].get("console", {}).get("enabled") is False:
        raise CommandFailed(f"the store {store.name} has no console; set spec.console.enabled to true")
    async with connect(arguments) as connection, await open_relay(connection, arguments.port) as server:
        token = connection.bearer_token() if callable(connection.bearer_token) else connection.bearer_token
        fragment = f"#token={quote(token, safe='')}" if token else ""
        streams.note("open this address in a browser; Ctrl-C ends the connection")
        streams.write_lines([f"http://{LOOPBACK}:{server.sockets[0].getsockname()[1]}/ui/{fragment}"])
        await server.serve_forever()


async def open_relay(connection: Connection, port: int) -> asyncio.Server:
    """Return a server on loopback that passes each connection on to the store."""
    url = URL(connection.urls[0])
    try:
        tls = build_tls_context(connection.ca, connection.ca_file, None, None) if url.scheme == "https" else None
        return await asyncio.start_server(functools.partial(_relay, url, tls, connection.server_name), LOOPBACK, port)
    except OSError as error:
        raise CommandFailed(f"can't serve the console: {error}", ExitStatus.USAGE) from error


async def _relay(
    url: URL,
    tls: ssl.SSLContext | None,
    server_name: str | None,
    from_browser: asyncio.StreamReader,
    to_browser: asyncio.StreamWriter,
) -> None:
    try:
        from_store, to_store = await asyncio.open_connection(
            url.host, url.port, ssl=tls, server_hostname=server_name if tls else None
        )
    except OSError as error:
        streams.note(f"can't connect to the store: {error}")
        to_browser.close()
        return
    await asyncio.gather(_copy(from_browser, to_store), _copy(from_store, to_browser))


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(_CHUNK_BYTES):
            writer.write(data)
            await writer.drain()

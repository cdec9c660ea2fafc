"""Closing a `Store` leaves no connection open."""

import asyncio
import socket
import ssl

import pytest

from sharedlogkv.client import Store, Unauthenticated
from tests.support.certificates import create_authority, issue

REFUSAL = b'{"type": "unauthenticated"}'
HEAD = b"HTTP/1.1 401 \r\nConnection: close\r\nContent-Type: application/problem+json\r\nContent-Length: %d\r\n\r\n"


def refuse_and_await_the_end(listener, context):
    """Answer one request, never confirm the end of TLS, and return when the client has closed the TCP connection."""
    plain, _ = listener.accept()
    with plain.dup() as raw, context.wrap_socket(plain, server_side=True) as connection:
        connection.recv(65536)
        connection.sendall(HEAD % len(REFUSAL) + REFUSAL)
        raw.settimeout(20)  # asyncio gives up on the confirmation after 30 s
        while raw.recv(65536):
            pass


@pytest.mark.asyncio
async def test_a_tls_connection_that_is_still_shutting_down_is_closed_too():
    ca, context = create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(ca).load_into(context)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = asyncio.create_task(asyncio.to_thread(refuse_and_await_the_end, listener, context))
        async with Store(f"127.0.0.1:{listener.getsockname()[1]}", ca=ca.pem) as store:
            with pytest.raises(Unauthenticated):
                await store.get("key")
        await server

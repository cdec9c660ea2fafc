"""Closing a `Store` leaves no connection open."""

import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from sharedlogkv.client import Store, Unauthenticated
from tests.support.certificates import create_authority, issue

REFUSAL = b'{"type": "unauthenticated"}'
HEAD = b"HTTP/1.1 401 \r\nConnection: close\r\nContent-Type: application/problem+json\r\nContent-Length: %d\r\n\r\n"


def refuse_and_await_the_end(listener, context, *, ends_tls):
    """Answer one request, and return when the client has closed the TCP connection."""
    plain, _ = listener.accept()
    with plain.dup() as raw, context.wrap_socket(plain, server_side=True) as connection:
        connection.recv(65536)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, True)  # the answer and the end of TLS arrive together
        connection.sendall(HEAD % len(REFUSAL) + REFUSAL)
        if ends_tls:
            connection.setblocking(False)
            with suppress(ssl.SSLWantReadError):
                connection.unwrap()
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, False)
        raw.settimeout(20)  # asyncio waits 30 s for the end of TLS
        while raw.recv(65536):
            pass


@pytest.mark.asyncio
@pytest.mark.parametrize("ends_tls", [False, True], ids=["silent server", "server ends TLS first"])
async def test_a_tls_connection_that_is_still_shutting_down_is_closed_too(ends_tls):
    ca, context = create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(ca).load_into(context)
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        server = threads.submit(refuse_and_await_the_end, listener, context, ends_tls=ends_tls)
        async with Store(f"127.0.0.1:{listener.getsockname()[1]}", ca=ca.pem) as store:
            with pytest.raises(Unauthenticated):
                await store.get("key")
        server.result()  # blocks the event loop, so the socket must be closed already

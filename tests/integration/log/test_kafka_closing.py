"""A connection to a broker that fails leaves no socket open."""

import asyncio
import socket
import ssl

import pytest

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.handshake import connect
from tests.support.certificates import create_authority, issue


def keep_silent_until_the_end(listener, context):
    """Answer nothing, never confirm the end of TLS, and return when the client has closed the TCP connection."""
    plain, _ = listener.accept()
    with plain.dup() as raw, context.wrap_socket(plain, server_side=True):
        raw.settimeout(20)  # asyncio gives up on the confirmation after 30 s
        while raw.recv(65536):
            pass


@pytest.mark.asyncio
async def test_the_connection_to_a_silent_broker_is_closed_without_the_end_of_tls():
    ca, context = create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(ca).load_into(context)
    options = {"security_protocol": "SSL", "ssl_context": ssl.create_default_context(cadata=ca.pem)}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        broker = asyncio.create_task(asyncio.to_thread(keep_silent_until_the_end, listener, context))
        with pytest.raises(ConnectionError, match="no answer"):
            await connect(Address(*listener.getsockname()), timeout_seconds=5, options=options)
        await broker

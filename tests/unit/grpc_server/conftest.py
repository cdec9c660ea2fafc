"""A port without sockets, and a client of it."""

import pytest_asyncio

from tests.support.replica.scripted_grpc import Http2Client, ScriptedPort


@pytest_asyncio.fixture
async def server():
    """A port. After the test, its connections close, and must leave nothing behind."""
    server = ScriptedPort()
    yield server
    for connection in server.connections:
        connection.abort()
    assert (server.budget.transfer_bytes, server.counters.open_connections) == (0, 0)
    assert not server.transfers._holders
    assert all(call.is_ended for call in server.api.calls)


@pytest_asyncio.fixture
async def client(server):
    client = Http2Client(server.port)
    await client.settle()
    return client

"""The answer to the PING by which a client in Go measures the bandwidth."""

import pytest

from sharedlogkv_replica.grpc_server.header_filter import BANDWIDTH_PROBE
from sharedlogkv_replica.grpc_server.http2 import PROBE_BYTES

pytestmark = pytest.mark.asyncio
PROBE = BANDWIDTH_PROBE[-8:]


async def ping(client, payload=PROBE):
    client.h2.ping(payload)
    await client.settle()


def count_answers(client, payload=PROBE):
    return b"".join(client.transport.written).count(payload)


async def test_among_small_calls_a_probe_waits_for_the_sweep_and_a_keepalive_does_not(server, client):
    await client.ask("/echo")
    await ping(client)
    await ping(client, b"alive???")
    await client.ask("/echo")
    assert (count_answers(client), count_answers(client, b"alive???")) == (0, 1)
    for _ in range(2):
        server.sweep(1)
        await client.settle()
        assert count_answers(client) == 1


async def test_a_large_response_is_measured_from_its_beginning(client):
    await client.ask("/echo")
    await ping(client)
    await client.ask("/echo", b"x" * PROBE_BYTES)
    output = b"".join(client.transport.written)
    assert output.index(PROBE) < output.index(b"xxxx")
    await ping(client)
    assert count_answers(client) == 2


async def test_each_probe_is_answered_once_wherever_a_sweep_cuts_the_input(server, client):
    await client.ask("/echo")
    data = BANDWIDTH_PROBE + BANDWIDTH_PROBE[:9] + b"alive???" + BANDWIDTH_PROBE
    for cut in range(1, len(data)):
        for part in (data[:cut], data[cut:]):
            client.protocol.data_received(part)
            server.sweep(0.01)
        await client.settle()
        assert (count_answers(client), count_answers(client, b"alive???")) == (2 * cut, cut)

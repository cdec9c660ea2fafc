"""The behaviour that our protocols expect of a transport. It holds for uvloop's TCP transport and for TLS."""

import asyncio
import random
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from tests.support.eventually import eventually
from tests.support.replica.tls_port import Recorder, TlsPort

pytestmark = pytest.mark.asyncio

Ends = tuple[Recorder, Recorder]
MEGABYTE = random.Random(0).randbytes(1 << 20)


@pytest_asyncio.fixture(params=["tcp", "tls-client", "tls-server"])
async def ends(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Ends]:
    """Both ends of a connection. The parameter names the first end."""
    client = Recorder()
    async with TlsPort(tmp_path).listening(encrypted=request.param != "tcp") as port:
        if request.param == "tcp":
            await asyncio.get_running_loop().create_connection(lambda: client, *port.address)
        else:
            await port.build_client().connect(client, *port.address)
        await eventually(lambda: port.accepted)
        yield (port.accepted[0], client) if request.param == "tls-server" else (client, port.accepted[0])
        client.abort()
        await client.await_event("lost")


async def fill(sender: Recorder, receiver: Recorder) -> bytes:
    """Write until the kernel's buffers are full, and return the written bytes."""
    receiver.transport.pause_reading()
    count = 0
    while sender.transport.get_write_buffer_size() < 8 << 20:
        sender.transport.write(MEGABYTE)
        count += 1
        await asyncio.sleep(0)
    return MEGABYTE * count


async def test_data_of_any_size_arrives_without_further_input(ends: Ends) -> None:
    sender, receiver = ends
    sent = bytearray()
    for size in (0, 1, 16383, 16384, 16385, 1 << 20):
        sender.transport.write(MEGABYTE[:size])
        sender.transport.writelines([b"a", b"", b"b"])
        sent.extend(MEGABYTE[:size] + b"ab")
        await eventually(lambda: receiver.received == sent)
    assert sender.transport.get_extra_info("peername")[0] == "127.0.0.1"


async def test_a_paused_reader_pauses_the_writer_and_loses_nothing(ends: Ends) -> None:
    sender, receiver = ends
    sent = await fill(sender, receiver)
    assert (sender.events[-1], bytes(receiver.received)) == ("pause", b"")
    receiver.transport.resume_reading()
    await eventually(lambda: receiver.received == sent and sender.events[-1] == "resume")
    assert sender.transport.get_write_buffer_size() == 0


async def test_close_sends_the_buffered_data_first(ends: Ends) -> None:
    sender, receiver = ends
    sent = await fill(sender, receiver)
    sender.transport.close()
    assert sender.transport.is_closing()
    receiver.transport.resume_reading()
    await receiver.await_event("lost")
    await sender.await_event("lost")
    assert (receiver.received == sent, receiver.events) == (True, ["eof", "lost"])


async def test_abort_does_not_wait_for_the_reader(ends: Ends) -> None:
    sender, receiver = ends
    await fill(sender, receiver)
    sender.abort()
    assert "lost" not in sender.events
    await sender.await_event("lost")
    sender.abort()
    sender.transport.close()


async def test_a_reset_ends_a_blocked_writer_with_an_error(ends: Ends) -> None:
    sender, receiver = ends
    await fill(sender, receiver)
    receiver.abort()
    await sender.await_event("lost")
    assert isinstance(sender.error, ConnectionError)


async def test_input_continues_after_the_end_of_the_output(ends: Ends) -> None:
    first, second = ends
    second.stays_open = True
    first.transport.write_eof()
    await second.await_event("eof")
    second.transport.write(b"answer")
    second.transport.close()
    await first.await_event("lost")
    await second.await_event("lost")
    assert (bytes(first.received), first.error) == (b"answer", None)
    assert first.events == second.events == ["eof", "lost"]


async def test_the_end_of_the_input_waits_while_reading_is_paused(ends: Ends) -> None:
    sender, receiver = ends
    receiver.on_data = lambda _: receiver.transport.pause_reading()
    sender.transport.write(b"last")
    sender.transport.write_eof()
    await eventually(lambda: receiver.received)
    receiver.transport.resume_reading()
    assert receiver.events == []
    await receiver.await_event("eof")

"""Streamed responses and long polls: a connection sends parts as they become available, and ends long waits early."""

from collections.abc import Callable

import pytest

from sharedlogkv_replica.http_server.connection import HttpConnection
from tests.support.replica.http import request
from tests.support.replica.scripted_connection import NOW, bodies, connect, turn

pytestmark = pytest.mark.asyncio

STREAM, POLL = request("GET", "/stream"), request("GET", "/poll")
LAST_CHUNK = b"0\r\n\r\n"
ENDINGS = pytest.mark.parametrize("end", [HttpConnection.finish, HttpConnection.eof_received], ids=["stop", "eof"])


async def test_each_part_is_sent_as_a_chunk_when_it_is_available() -> None:
    handler, connection, transport = connect()
    connection.data_received(STREAM + NOW)
    head, _, body = transport.output.partition(b"\r\n\r\n")
    assert b"Transfer-Encoding: chunked" in head
    assert b"Content-Length" not in head
    assert body == b""
    (stream,) = handler.streams
    for part, chunks in ((b"first", [b"5\r\nfirst\r\n"]), (b"", []), (b"x" * 20, [b"14\r\n%b\r\n" % (b"x" * 20)])):
        transport.written.clear()
        stream.offer(part)
        assert transport.written == chunks
    transport.written.clear()
    stream.offer(b"", is_last=True)
    assert transport.output.startswith(LAST_CHUNK)
    assert bodies(transport.output.removeprefix(LAST_CHUNK)) == [b"now"]
    assert stream.is_closed


async def test_no_part_is_requested_or_sent_while_the_client_does_not_read() -> None:
    handler, connection, transport = connect()
    connection.data_received(STREAM)
    transport.written.clear()
    transport.hold()
    handler.streams[0].offer(b"first")
    await turn()
    assert (handler.streams[0].reads, transport.written) == (0, [])
    transport.release()
    await turn()
    assert (handler.streams[0].reads, transport.written) == (1, [b"5\r\nfirst\r\n"])


async def test_a_stream_is_closed_when_its_client_is_gone() -> None:
    handler, connection, transport = connect()
    connection.data_received(STREAM)
    transport.close()
    await turn()
    assert (handler.streams[0].is_closed, handler.streams[0].reads) == (True, 0)


async def test_a_stream_that_fails_breaks_the_connection_without_an_end(caplog: pytest.LogCaptureFixture) -> None:
    handler, connection, transport = connect()
    connection.data_received(STREAM)
    transport.written.clear()
    handler.streams[0].offer(ZeroDivisionError())
    await turn()
    assert (transport.closed, transport.written, handler.streams[0].is_closed) == (True, [], True)
    assert len(caplog.records) == 1


async def test_the_last_part_ends_a_connection_that_the_client_wants_to_close() -> None:
    handler, connection, transport = connect()
    connection.data_received(request("GET", "/stream", connection="close"))
    assert not transport.ended
    handler.streams[0].offer(b"last", is_last=True)
    assert transport.output.endswith(b"\r\n\r\n4\r\nlast\r\n" + LAST_CHUNK)
    assert transport.ended


async def test_a_stream_to_an_http_1_0_client_has_no_chunks_and_ends_with_the_connection() -> None:
    handler, connection, transport = connect()
    connection.data_received(b"GET /stream HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    handler.streams[0].offer(b"first,")
    handler.streams[0].offer(b"last", is_last=True)
    head, _, body = transport.output.partition(b"\r\n\r\n")
    assert b"Connection: close" in head
    assert b"Transfer-Encoding" not in head
    assert (body, transport.ended) == (b"first,last", True)


@ENDINGS
async def test_open_and_pipelined_streams_end_when_the_connection_is_about_to_end(
    end: Callable[[HttpConnection], object],
) -> None:
    handler, connection, transport = connect()
    connection.data_received(STREAM + STREAM + NOW)
    end(connection)
    await turn()
    *streams, rest = transport.output.split(b"\r\n\r\n" + LAST_CHUNK)
    assert (len(streams), bodies(rest)) == (2, [b"now"])
    assert [stream.is_closed for stream in handler.streams] == [True, True]
    assert transport.ended or transport.closed


@ENDINGS
async def test_open_and_pipelined_long_polls_are_answered_when_the_connection_is_about_to_end(
    end: Callable[[HttpConnection], object],
) -> None:
    _, connection, transport = connect()
    connection.data_received(POLL + POLL + NOW)
    end(connection)
    await turn()
    await turn()  # for the second poll
    assert bodies(transport.output) == [b"interrupted", b"interrupted", b"now"]
    assert transport.ended or transport.closed

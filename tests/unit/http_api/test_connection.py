"""One connection without sockets: limits, back-pressure, short cuts, and how it ends."""

import logging

import pytest

from sharedlogkv_replica.core.health.memory_budget import LARGE_BYTES
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.service.clock import CoarseClock
from tests.support.eventually import eventually
from tests.support.replica.http import request
from tests.support.replica.scripted_connection import FAST, LARGE, LATER, NOW, bodies, connect, turn

pytestmark = pytest.mark.asyncio

# --- writing ---


async def test_all_responses_to_one_read_leave_in_one_write() -> None:
    _, connection, transport = connect()
    connection.data_received(NOW + FAST + NOW + FAST)
    assert len(transport.written) == 1
    assert bodies(transport.output) == [b"now", b"fast"] * 2


async def test_the_size_of_one_write_is_limited() -> None:
    _, connection, transport = connect()
    connection.data_received(NOW * 400)
    assert len(transport.written) > 1
    await eventually(lambda: len(bodies(transport.output)) == 400)
    assert max(map(len, transport.written)) < LARGE_BYTES + 1000


async def test_a_large_body_leaves_before_the_next_response_is_made() -> None:
    handler, connection, transport = connect()
    connection.data_received(LARGE + NOW)
    assert handler.handled == [b"/large"]
    await eventually(lambda: transport.output.endswith(b"now"))
    assert [len(body) for body in bodies(transport.output)] == [1 << 20, 3]


async def test_no_request_begins_while_the_client_does_not_read_its_responses() -> None:
    handler, connection, transport = connect()
    transport.hold()
    assert not transport.is_reading()
    connection.data_received(NOW + FAST)
    assert (handler.handled, handler.fast_tokens, transport.written) == ([], [], [])
    transport.release()
    await turn()
    assert transport.is_reading()
    assert bodies(transport.output) == [b"now", b"fast"]


# --- the header cache ---


async def test_a_repeated_header_is_answered_without_the_parser_and_only_for_the_same_bytes() -> None:
    handler, connection, transport = connect()
    for _ in range(3):
        connection.data_received(FAST)
    connection.data_received(NOW)
    connection.data_received(FAST[:-1])
    connection.data_received(b"\n")
    connection.data_received(b"POST" + FAST[3:])
    connection.data_received(b"PUT" + FAST[3:])
    assert bodies(transport.output) == [b"fast"] * 3 + [b"now", b"fast", b"now", b"now"]
    assert handler.handled == [b"/now", b"/fast", b"/fast"]


async def test_the_beginning_of_the_next_request_is_not_part_of_a_repeated_header() -> None:
    _, connection, transport = connect()
    for _ in range(3):
        connection.data_received(FAST + FAST[:7])
        connection.data_received(FAST[7:])
    assert bodies(transport.output) == [b"fast"] * 6


async def test_a_repeated_header_waits_for_an_earlier_request() -> None:
    handler, connection, transport = connect()
    for data in (FAST, FAST, LATER, FAST):
        connection.data_received(data)
    assert bodies(transport.output) == [b"fast"] * 2
    handler.pending[0].set_result(b"later")
    await turn()
    assert bodies(transport.output) == [b"fast", b"fast", b"later", b"fast"]


async def test_the_header_of_the_next_request_is_not_part_of_a_repeated_header() -> None:
    _, connection, transport = connect()
    put = request("PUT", "/now", body=b"value")
    for _ in range(3):
        connection.data_received(FAST + put[:-5])
        connection.data_received(put[-5:])
    assert bodies(transport.output) == [b"fast", b"now"] * 3


async def test_a_header_is_not_learned_from_the_middle_of_a_request() -> None:
    _, connection, transport = connect()
    connection.data_received(b"GET /now HTTP/1.1\r\nHost: t\r\nX: ")
    connection.data_received(b"GET /now HTTP/1.1\r\n\r\n")
    connection.data_received(b"GET /fast HTTP/1.1\r\n\r\n")
    assert transport.output.count(b"HTTP/1.1 200") == 1
    assert transport.output.count(b"HTTP/1.1 400") == 1  # there is no Host field


async def test_a_repeated_token_is_passed_on_every_time() -> None:
    handler, connection, _ = connect()
    for _ in range(3):
        connection.data_received(request("GET", "/fast", slkv_token="some"))
    connection.data_received(FAST)
    connection.data_received(FAST)
    assert handler.fast_tokens == [b"some"] * 3 + [None] * 2


# --- reading ---


async def test_reading_pauses_while_too_many_requests_wait() -> None:
    handler, connection, transport = connect(Limits(pipelined_requests=3))
    connection.data_received(LATER + NOW * 3)
    assert transport.is_reading()
    connection.data_received(NOW)
    assert not transport.is_reading()
    handler.pending[0].set_result(b"")
    await turn()
    assert transport.is_reading()
    assert len(handler.handled) == 5


async def test_reading_pauses_while_too_large_bodies_wait() -> None:
    handler, connection, transport = connect(Limits(pipelined_bytes=10))
    connection.data_received(LATER + request("PUT", "/now", body=bytes(11)))
    connection.data_received(NOW)
    assert not transport.is_reading()
    handler.pending[0].set_result(b"")
    await turn()
    assert transport.is_reading()
    assert len(handler.handled) == 3


async def test_a_long_read_is_parsed_in_pieces_as_requests_are_answered() -> None:
    handler, connection, transport = connect(Limits(pipelined_requests=3))
    connection.data_received(LATER + NOW * 10_000)
    assert not transport.is_reading()
    handler.pending[0].set_result(b"")
    await eventually(transport.is_reading)
    assert len(handler.handled) == 10_001


async def test_a_waiting_request_keeps_its_own_header_fields() -> None:
    handler, connection, transport = connect()
    for data in (LATER, NOW, request("GET", "/now", If_None_Match="*"), NOW):
        connection.data_received(data)
    handler.pending[0].set_result(b"")
    await turn()
    assert bodies(transport.output) == [b"", b"now", b"*", b"now"]


# --- ending ---


@pytest.mark.parametrize("target", ["/bug", "/fast-bug"])
async def test_a_bug_is_logged_and_ends_only_its_own_connection(target: str, caplog: pytest.LogCaptureFixture) -> None:
    _, connection, transport = connect()
    connection.data_received(NOW + request("GET", target) + NOW)
    assert transport.output.count(b"HTTP/1.1 200") == 1
    assert transport.output.count(b"HTTP/1.1 500") == 1
    assert b"internal-error" in transport.output
    assert transport.ended
    assert [record.levelno for record in caplog.records] == [logging.ERROR]


async def test_a_bug_in_a_later_response_is_reported_too(caplog: pytest.LogCaptureFixture) -> None:
    handler, connection, transport = connect()
    connection.data_received(LATER)
    handler.pending[0].set_exception(ZeroDivisionError())
    await turn()
    assert b"internal-error" in transport.output
    assert transport.ended
    assert len(caplog.records) == 1


async def test_a_read_is_cancelled_when_its_client_is_gone() -> None:
    handler, connection, transport = connect()
    connection.data_received(LATER + NOW)
    transport.close()
    await turn()
    assert handler.pending[0].cancelled()
    assert (handler.handled, transport.written) == ([b"/later"], [])


async def test_input_after_the_last_response_is_dropped() -> None:
    handler, connection, transport = connect()
    connection.data_received(FAST + FAST)
    connection.data_received(request("GET", "/now", connection="close") + NOW)
    assert transport.ended
    connection.data_received(FAST)
    connection.data_received(NOW * 1000)
    assert (len(handler.handled), transport.is_reading(), transport.closed) == (1, True, False)
    assert connection.eof_received() is False


async def test_a_connection_that_ends_reads_again_to_notice_that_its_client_closes() -> None:
    handler, connection, transport = connect(Limits(pipelined_requests=1))
    connection.data_received(LATER + NOW)
    connection.data_received(request("GET", "/now", connection="close"))
    assert not transport.is_reading()
    handler.pending[0].set_result(b"")
    await turn()
    assert transport.ended
    assert transport.is_reading()


# --- timeouts ---

LIMITS = Limits()
SWEEP = LIMITS.sweep_seconds


@pytest.mark.parametrize(
    ("data", "timeout_seconds", "response"),
    [
        (b"", LIMITS.idle_timeout_seconds, None),
        (NOW, LIMITS.idle_timeout_seconds, None),
        (NOW[:-1], LIMITS.head_timeout_seconds, b"header"),
        (request("PUT", "/now", body=b"value")[:-1], LIMITS.body_timeout_seconds, b"body"),
        (request("GET", "/now", connection="close"), LIMITS.linger_seconds, None),
    ],
    ids=["nothing sent", "idle", "header", "body", "after the last response"],
)
async def test_a_connection_ends_after_the_timeout_and_never_earlier(
    data: bytes, timeout_seconds: float, response: bytes | None
) -> None:
    clock = CoarseClock()
    clock.now = 1000.0
    _, connection, transport = connect(clock=clock)
    connection.data_received(data)
    transport.written.clear()
    clock.now += timeout_seconds + SWEEP
    connection.sweep()
    assert (transport.closed, transport.output) == (False, b"")
    clock.now += 0.1
    connection.sweep()
    if response is None:
        assert (transport.closed, transport.output) == (True, b"")
    else:
        assert transport.output.startswith(b"HTTP/1.1 408")
        assert b"the request's %b was not complete" % response in transport.output


async def test_a_connection_does_not_time_out_while_a_request_is_in_progress() -> None:
    clock = CoarseClock()
    _, connection, transport = connect(clock=clock)
    connection.data_received(LATER + NOW[:-1])
    clock.now += 10_000
    connection.sweep()
    assert (transport.closed, transport.output) == (False, b"")


async def test_a_client_that_reads_nothing_is_cut_off_and_a_slow_one_is_not() -> None:
    clock = CoarseClock()
    clock.now = 1000.0  # with the steps below, all sums of seconds are exact
    _, connection, transport = connect(clock=clock)
    for unread_bytes in (5, 4, 3):
        transport.buffered_bytes = unread_bytes
        connection.sweep()
        clock.now += LIMITS.stall_timeout_seconds
        connection.sweep()
        assert not transport.closed
        clock.now += 0.125
    connection.sweep()
    assert transport.closed


# --- the token of a problem ---

HEAD = b"PUT /now HTTP/1.1\r\nHost: t\r\nSLKV-Token: a\r\n"


@pytest.mark.parametrize(
    "data",
    [
        request("GET", "/bug", slkv_token="a"),
        HEAD + b"Content-Length: 9999999\r\n\r\n",
        HEAD + b"Transfer-Encoding: gzip\r\n\r\n",
        HEAD + b"Transfer-Encoding: chunked\r\n\r\nno length\r\n",
        HEAD + b"Host: u\r\n\r\n",
        HEAD + b"X: %b\r\n\r\n" % (b"x" * 200),
    ],
    ids=["a bug", "too large", "another coding", "no chunk", "two hosts", "a large header"],
)
async def test_a_problem_that_is_found_after_the_header_knows_the_token(data: bytes) -> None:
    _, connection, transport = connect(Limits(head_bytes=150))
    connection.data_received(data)
    assert b"Sent: a\r\n" in transport.output


@pytest.mark.parametrize(
    "data", [HEAD + b": no name\r\n", b"GET /%b" % (b"x" * 200), b"NONSENSE\r\n\r\n"], ids=["header", "target", "line"]
)
async def test_a_problem_that_is_found_in_the_header_does_not_know_the_token(data: bytes) -> None:
    _, connection, transport = connect(Limits(target_bytes=100))
    connection.data_received(request("GET", "/now", slkv_token="of the previous request"))
    connection.data_received(data)
    assert b" 4" in transport.output
    assert b"Sent: unknown\r\n" in transport.output
    assert b"Sent: of" not in transport.output


async def test_the_state_is_added_only_to_responses_that_do_not_describe_it() -> None:
    _, connection, transport = connect()
    connection.data_received(NOW)
    assert b"Sent" not in transport.output

"""The order of requests and responses on one connection, without sockets."""

import pytest

from tests.support.replica.http import request
from tests.support.replica.scripted_connection import FAST, LATER, NOW, bodies, connect, turn

pytestmark = pytest.mark.asyncio


def puts(*keys: object, body: bytes = b"value") -> bytes:
    """PUTs of these keys."""
    return b"".join(request("PUT", f"/later-{key}", body=body) for key in keys)


async def test_a_request_begins_after_the_response_to_the_previous_one() -> None:
    handler, connection, transport = connect()
    connection.data_received(LATER + FAST + LATER + NOW)
    assert (handler.handled, transport.written) == ([b"/later"], [])
    handler.pending[0].set_result(b"first")
    await turn()
    assert handler.handled == [b"/later", b"/later"]
    assert bodies(transport.output) == [b"first", b"fast"]
    handler.pending[1].set_result(b"second")
    await turn()
    assert bodies(transport.output) == [b"first", b"fast", b"second", b"now"]


@pytest.mark.parametrize("separately", [False, True])
async def test_puts_of_different_keys_run_together_and_their_responses_leave_together(*, separately: bool) -> None:
    handler, connection, transport = connect()
    for data in [puts(key) for key in range(20)] if separately else [puts(*range(20))]:
        connection.data_received(data)
    assert len(handler.pending) == 20
    for key, write in enumerate(handler.pending):
        write.set_result(b"%d" % key)
    await turn()
    assert len(transport.written) == 1
    assert bodies(transport.output) == [b"%d" % key for key in range(20)]


async def test_a_put_that_ends_early_is_answered_in_its_turn() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts(0, 1) + request("PUT", "/refused", body=b"") + puts(2))
    handler.pending[2].set_result(b"2")
    handler.pending[1].set_result(b"1")
    await turn()
    assert transport.output == b""
    handler.pending[0].set_result(b"0")
    await turn()
    first, second, refusal, last = bodies(transport.output)
    assert (first, second, last) == (b"0", b"1", b"2")
    assert b"key-not-found" in refusal


async def test_a_second_put_of_a_key_waits_for_the_first_and_later_requests_wait_for_it() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts("a", "b", "a", "c"))
    assert handler.handled == [b"/later-a", b"/later-b"]
    handler.pending[0].set_result(b"a")
    await turn()
    assert handler.handled == [b"/later-a", b"/later-b", b"/later-a", b"/later-c"]
    for write in handler.pending[1:]:
        write.set_result(b"")
    await turn()
    assert len(bodies(transport.output)) == 4


@pytest.mark.parametrize(
    "other",
    [
        request("PUT", "/later-%61", body=b""),
        request("PUT", "/later-a?", body=b""),
        request("PUT", "http://test/later-a", body=b""),
        request("PUT", "/later-b", body=b"", if_none_match="*"),
        request("PUT", "/later-b", body=bytes(20_000)),
        request("DELETE", "/later-b"),
        LATER,
        FAST,
        NOW,
    ],
    ids=lambda data: data.split(b"\r\n")[0].decode(),
)
async def test_every_other_request_waits_until_no_put_is_in_progress(other: bytes) -> None:
    handler, connection, transport = connect()
    connection.data_received(puts("a") + other + puts("c"))
    assert (handler.handled, transport.output) == ([b"/later-a"], b"")
    handler.pending[0].set_result(b"")
    await turn()
    assert len(handler.handled) + len(handler.fast_tokens) >= 2
    assert len(bodies(transport.output)) >= 1


async def test_puts_wait_for_a_request_of_another_kind() -> None:
    handler, connection, _ = connect()
    connection.data_received(LATER + puts("a"))
    assert handler.handled == [b"/later"]


async def test_a_connection_has_a_limited_number_of_puts_in_progress() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts(*range(70)))
    assert len(handler.pending) == 64
    for write in handler.pending:
        write.set_result(b"")
    await turn()
    assert len(handler.pending) == 70
    for write in handler.pending[64:]:
        write.set_result(b"")
    await turn()
    assert len(bodies(transport.output)) == 70


async def test_a_stopping_server_ends_the_connection_after_the_last_of_several_puts() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts(0, 1, 2))
    connection.finish()
    for write in handler.pending[:2]:
        write.set_result(b"")
    await turn()
    assert not transport.ended
    assert b"Connection: close" not in transport.output
    handler.pending[2].set_result(b"")
    await turn()
    assert transport.output.count(b"Connection: close") == 1
    assert transport.ended


async def test_a_bug_in_one_of_several_puts_ends_the_connection_but_not_the_other_writes() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts(0, 1))
    handler.pending[0].set_exception(ZeroDivisionError())
    await turn()
    assert transport.output.startswith(b"HTTP/1.1 500")
    assert transport.ended
    assert not handler.pending[1].cancelled()
    handler.pending[1].set_result(b"")
    await turn()
    assert transport.output.count(b"HTTP/1.1") == 1


async def test_a_client_that_sends_no_more_gets_the_response_to_its_put() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts(0))
    assert connection.eof_received()
    handler.pending[0].set_result(b"written")
    await turn()
    assert b"Connection: close" in transport.output
    assert transport.output.endswith(b"written")
    assert transport.closed


async def test_a_put_is_carried_out_although_its_client_is_gone() -> None:
    handler, connection, transport = connect()
    connection.data_received(puts(0))
    connection.connection_lost(None)
    assert not handler.pending[0].cancelled()
    handler.pending[0].set_result(b"")
    await turn()
    assert transport.output == b""


async def test_each_problem_knows_the_token_of_its_own_request() -> None:
    handler, connection, transport = connect()
    tokens = [None, "a", "b", None]
    for number, token in enumerate(tokens):
        headers = {} if token is None else {"slkv_token": token}
        connection.data_received(request("PUT", f"/later-{number}", body=b"", **headers))
    handler.pending[0].set_result(b"")
    connection.data_received(request("PUT", "/refused", body=b"", slkv_token="c"))
    for write in handler.pending[1:]:
        write.set_result(b"")
    await turn()
    assert transport.output.count(b"Sent: ") == 1
    assert b"Sent: c\r\n" in transport.output

"""The request parser, without a connection."""

import pytest

from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.http_server.parser import CLOSED, IDLE, RequestParser
from sharedlogkv_replica.ports.limits import Limits
from tests.support.replica.http import request
from tests.support.replica.scripted_connection import NOW, ScriptedHandler, build_state


def build_parser(*, draining: bool = False) -> tuple[RequestParser, list[Request]]:
    """Return a parser with the list that it fills."""
    requests: list[Request] = []
    server = build_state(ScriptedHandler(), Limits())
    server.draining = draining
    return RequestParser(server, requests), requests


def test_requests_are_passed_on_in_order_with_the_fields_that_the_handler_reads() -> None:
    parser, requests = build_parser()
    parser.feed(request("GET", "/a", slkv_token="t", if_none_match="1", accept="*/*") + request("PUT", "/b", body=b"v"))
    assert [(r.method, r.target, r.headers, r.body, r.token) for r in requests] == [
        (b"GET", b"/a", {b"if-none-match": b"1"}, b"", b"t"),
        (b"PUT", b"/b", {}, b"v", None),
    ]
    assert parser.phase == IDLE


@pytest.mark.parametrize(
    ("data", "draining"),
    [(NOW, True), (request("GET", "/now", connection="close"), False), (b"NONSENSE\r\n\r\n", False)],
    ids=["the server drains", "the client closes", "refused"],
)
def test_nothing_is_parsed_after_the_last_request(data: bytes, draining: bool) -> None:
    parser, requests = build_parser(draining=draining)
    parser.feed(data + NOW)
    assert [r.keep_alive for r in requests] == [False]
    assert parser.phase == CLOSED

"""The header cache recognizes a PUT only if the parser would find exactly the same request."""

import hmac
from unittest import mock

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.http_server.header_cache import HeaderCache
from sharedlogkv_replica.http_server.messages import Request
from sharedlogkv_replica.http_server.parser import IDLE, RequestParser
from sharedlogkv_replica.ports.limits import Limits
from tests.support.replica.scripted_connection import ScriptedHandler, build_state

LIMITS = Limits(target_bytes=8)
PLAIN = b" HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\n"
HEADERS = st.sampled_from(
    [
        PLAIN,
        PLAIN + b"SLKV-Token: log:1\r\n",
        PLAIN + b"Authorization: Bearer a\r\n",
        PLAIN + b"Authorization: Bearer b\r\n",
        PLAIN + b"If-None-Match: *\r\n",
        PLAIN + b"Connection: close\r\n",
        PLAIN + b"Expect: 100-continue\r\n",
        b" HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 5\r\n",
        b" HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n",
        b" HTTP/1.1\r\nHost: h\r\n",
    ]
)
TARGETS = st.text(st.characters(max_codepoint=128), max_size=10).map(str.encode) | st.just(b"too-long")
BODIES = st.sampled_from([b"hello", b"0\r\n\r\n", b"", b"helloPUT"])


def parse(data: bytes) -> tuple[list[Request], bool]:
    """Return the complete requests in `data`, and whether the parser is ready for the next request."""
    requests: list[Request] = []
    parser = RequestParser(build_state(ScriptedHandler(), LIMITS), requests)
    parser.feed(data)
    return requests, parser.phase == IDLE


def recognize(first: bytes, second: bytes) -> Request | None:
    """Return the request that the cache finds in `second`, on a connection that has received `first`."""
    cache = HeaderCache(ScriptedHandler(), target_limit_bytes=LIMITS.target_bytes)
    requests, _ = parse(first)
    if len(requests) == 1:
        cache.learn(first, requests[0])
    return cache.parse_put(second)


def fields(request: Request) -> list[object]:
    names = ("method", "target", "headers", "body", "token", "authorization", "keep_alive", "http_1_0", "answer")
    return [getattr(request, name) for name in names]


def test_a_put_with_another_key_and_value_is_recognized() -> None:
    request = recognize(b"PUT /a%b\r\nhello" % PLAIN, b"PUT /other%b\r\nworld" % PLAIN)
    assert request is not None
    assert (request.target, request.body) == (b"/other", b"world")


def test_a_header_with_credentials_is_compared_in_constant_time() -> None:
    header = b" HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer a\r\n\r\n"
    guess = header.replace(b"Bearer a", b"Bearer b")
    cache = HeaderCache(ScriptedHandler(), target_limit_bytes=LIMITS.target_bytes)
    for data in (b"GET /fast" + header, b"PUT /a" + header):
        cache.learn(data, parse(data)[0][0])
    with mock.patch("hmac.compare_digest", wraps=hmac.compare_digest) as compare:
        assert cache.answer_get(b"GET /fast" + guess) is None
        assert cache.parse_put(b"PUT /a" + guess) is None
    assert compare.call_args_list == [mock.call(guess, header)] * 2


@settings(max_examples=1000)
@given(HEADERS, BODIES, TARGETS, st.none() | HEADERS, BODIES)
def test_a_recognized_put_is_the_request_that_the_parser_finds(
    header: bytes, body: bytes, target: bytes, other_header: bytes | None, other_body: bytes
) -> None:
    second = b"PUT /%b%b\r\n%b" % (target, other_header or header, other_body)
    request = recognize(b"PUT /a%b\r\n%b" % (header, body), second)
    if request is not None:
        parsed, is_idle = parse(second)
        assert is_idle
        assert list(map(fields, parsed)) == [fields(request)]

"""The token clients of both programs, with a working and with a hostile token endpoint."""

import asyncio
import socket
import traceback
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from sharedlogkv_operator.clients.oauth import TokenCache
from sharedlogkv_operator.core.errors import TokenRefused, TokenUnavailable
from sharedlogkv_operator.core.kafka_login import OAuthClient
from sharedlogkv_replica.log.kafka.oauth import TokenEndpoint, TokenRenewer
from tests.support.log.token_server import CLIENT_ID, SCOPE, TokenServer, build_response, token_server

pytestmark = pytest.mark.asyncio

PRIVATE = "private-text"
HOSTILE = {
    "redirect": (build_response(307), TokenRefused, "answers 307"),
    "unknown error": (build_response(400, f'{{"error": "{PRIVATE}"}}'), TokenRefused, "answers 400"),
    "overload": (build_response(429, PRIVATE), TokenUnavailable, "answers 429"),
    "no HTTP": (f"{PRIVATE}\r\n\r\n".encode(), TokenUnavailable, "does not answer"),
    "no JSON": (build_response(200, PRIVATE), TokenRefused, "without a valid"),
    "deep JSON": (build_response(200, '{"a":' + "[" * 50_000), TokenRefused, "without a valid"),
    "SASL separator": (build_response(200, r'{"access_token": "a\u0001b"}'), TokenRefused, "without a valid"),
    "too large": (build_response(200, f'{{"access_token": "{"a" * 70_000}"}}'), TokenRefused, "without a valid"),
}


@dataclass
class Program:
    """The operator or the replica, with a clock that the test sets."""

    name: str
    now: float = 0.0

    def connect(self, server: TokenServer, *, trusts: bool = True) -> Callable[[], Awaitable[str]]:
        """Return the function that gets a token."""
        secret, ca = server.secret, server.ca_file if trusts else None
        if self.name == "operator":
            client = OAuthClient(server.url, CLIENT_ID, secret, SCOPE, ca.read_text() if ca else None)
            return TokenCache(client, request_seconds=10, clock=lambda: self.now).get
        endpoint = TokenEndpoint(server.url, SCOPE, ca)
        return TokenRenewer(lambda: endpoint.request_token(CLIENT_ID, secret), clock=lambda: self.now).get


@pytest.fixture(params=["operator", "replica"])
def program(request: pytest.FixtureRequest) -> Program:
    return Program(request.param)


@pytest.fixture
def server(tmp_path: Path) -> Iterator[TokenServer]:
    with token_server(tmp_path) as server:
        yield server


@pytest.mark.parametrize(("lifetime_seconds", "renewal_seconds"), [(100, 50), (86400, 300)])
async def test_a_token_is_renewed_long_before_it_expires(
    program: Program, server: TokenServer, lifetime_seconds: int, renewal_seconds: int
) -> None:
    server.lifetime_seconds = lifetime_seconds
    get = program.connect(server)
    first = await get()
    program.now = renewal_seconds - 1
    assert [await get()] == [first] == server.tokens
    program.now = renewal_seconds
    async with asyncio.timeout(10):
        while await get() == first:  # noqa: ASYNC110 -- the replica renews in the background
            await asyncio.sleep(0.01)
    assert [first, await get()] == server.tokens


async def test_a_token_outlasts_a_failed_renewal_until_it_expires(program: Program, server: TokenServer) -> None:
    get = program.connect(server)
    first = await get()
    server.raw_response, program.now = build_response(503), 80
    async with asyncio.timeout(10):
        while server.requests < 2:
            assert await get() == first
            await asyncio.sleep(0.01)
    assert await get() == first
    program.now = 100
    with pytest.raises((TokenUnavailable, ConnectionError), match="answers 503"):
        await get()


async def test_a_wrong_secret_is_reported_and_not_tried_again_at_once(program: Program, server: TokenServer) -> None:
    get = program.connect(server)
    server.secret = "another"
    for _ in range(3):
        with pytest.raises((TokenRefused, ConnectionError), match="answers 401 invalid_client"):
            await get()
    assert server.requests == 1


async def test_an_untrusted_endpoint_gets_no_secret(program: Program, server: TokenServer) -> None:
    with pytest.raises((TokenRefused, ConnectionError), match="untrusted certificate"):
        await program.connect(server, trusts=False)()
    assert server.requests == 0


@pytest.mark.parametrize("case", HOSTILE)
async def test_a_hostile_response_is_neither_followed_nor_quoted(
    program: Program, server: TokenServer, case: str
) -> None:
    server.raw_response, operator_error, words = HOSTILE[case]
    with pytest.raises((operator_error, ConnectionError), match=words) as caught:
        await program.connect(server)()
    assert PRIVATE not in "".join(traceback.format_exception(caught.value))
    assert server.requests == 1


@pytest.mark.parametrize(
    ("scheme", "ca", "words"),
    [("https", None, "TimeoutError"), ("http", None, "does not use https"), ("https", "no PEM", "caSecretRef")],
)
async def test_the_operator_gives_up_on_an_unusable_endpoint(scheme: str, ca: str | None, words: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        client = OAuthClient(f"{scheme}://127.0.0.1:{silent.getsockname()[1]}", CLIENT_ID, "secret", ca=ca)
        with pytest.raises((TokenRefused, TokenUnavailable), match=words):
            await TokenCache(client, request_seconds=0.1).get()

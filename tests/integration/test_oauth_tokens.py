"""Access tokens from a working and from a faulty token endpoint, and the errors that each program makes of them."""

import asyncio
import socket
import ssl
import threading
import traceback
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from sharedlogkv.kafka import login, oauth
from sharedlogkv.kafka.access_token import AccessToken
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable, EndpointUntrusted, NoToken
from sharedlogkv.kafka.tokens import TokenSource
from sharedlogkv_operator.clients.access_tokens import AccessTokens
from sharedlogkv_operator.core.errors import TokenRefused, TokenUnavailable
from sharedlogkv_replica.log.kafka.security import KafkaSecurity, TokenEndpoint
from tests.support.certificates import create_authority, issue
from tests.support.log.token_server import CLIENT_ID, SCOPE, TokenServer, build_response, token_server

pytestmark = pytest.mark.asyncio

PRIVATE = "private-text"
FAULTY = {
    "redirect": (build_response(307), ClientRefused, "answers 307"),
    "unknown error": (build_response(400, f'{{"error": "{PRIVATE}"}}'), ClientRefused, "answers 400"),
    "overload": (build_response(429, PRIVATE), EndpointUnavailable, "answers 429"),
    "no HTTP": (f"{PRIVATE}\r\n\r\n".encode(), EndpointUnavailable, "does not answer"),
    "no JSON": (build_response(200, PRIVATE), NoToken, "without a valid"),
    "no object": (build_response(200, "[]"), NoToken, "without a valid"),
    "deep JSON": (build_response(200, '{"a":' + "[" * 50_000), NoToken, "without a valid"),
    "SASL separator": (build_response(200, r'{"access_token": "a\u0001b"}'), NoToken, "without a valid"),
    "too large": (build_response(200, f'{{"access_token": "{"a" * 70_000}"}}'), NoToken, "without a valid"),
    "no lifetime": (build_response(200, '{"access_token": "a", "expires_in": NaN}'), NoToken, "without a valid"),
}


@dataclass
class Clock:
    """A clock that the test sets."""

    now: float = 0.0

    def __call__(self) -> float:
        return self.now


@pytest.fixture
def server(tmp_path: Path) -> Iterator[TokenServer]:
    with token_server(tmp_path) as server:
        yield server


def request(server: TokenServer, *, secret: str | None = None, trusts: bool = True) -> AccessToken:
    ca, credential = server.ca_file.read_text() if trusts else None, login.ClientSecret(secret or server.secret)
    return oauth.request_token(login.OAuthClient(server.url, CLIENT_ID, credential, SCOPE, ca), str, 60)


def build_cache(server: TokenServer, clock: Clock | None = None) -> AccessTokens:
    client = login.OAuthClient(
        server.url, CLIENT_ID, login.ClientSecret(server.secret), SCOPE, server.ca_file.read_text()
    )
    return AccessTokens(client, request_seconds=60, clock=clock or Clock())


@pytest.mark.parametrize(("lifetime_seconds", "renewal_seconds"), [(100, 50), (86400, 300)])
async def test_a_token_is_renewed_long_before_it_expires(
    server: TokenServer, lifetime_seconds: int, renewal_seconds: int
) -> None:
    server.lifetime_seconds, clock = lifetime_seconds, Clock()
    get = TokenSource(lambda: request(server), clock=clock).get
    first = await get()
    clock.now = renewal_seconds - 1
    assert [await get()] == [first] == server.tokens
    clock.now = renewal_seconds
    async with asyncio.timeout(60):
        while await get() == first:  # noqa: ASYNC110 -- the renewal runs in the background
            await asyncio.sleep(0.01)
    assert [first, await get()] == server.tokens


async def test_a_token_outlasts_a_failed_renewal_until_shortly_before_it_expires(server: TokenServer) -> None:
    clock = Clock()
    get = TokenSource(lambda: request(server), clock=clock).get
    first = await get()
    server.raw_response, clock.now = build_response(503), 89
    async with asyncio.timeout(60):
        while server.requests < 2:
            assert await get() == first
            await asyncio.sleep(0.01)
    assert await get() == first
    clock.now = 90
    with pytest.raises(EndpointUnavailable, match="answers 503"):
        await get()


async def test_a_wrong_secret_is_reported_and_not_tried_again_at_once(server: TokenServer) -> None:
    source = TokenSource(lambda: request(server, secret="another"), clock=Clock())
    for _ in range(3):
        with pytest.raises(ClientRefused, match="answers 401 invalid_client"):
            await source.get()
    assert "answers 401" in source.problem
    assert server.requests == 1


async def test_a_token_that_expires_on_its_way_is_a_failure() -> None:
    clock = Clock()

    def request_slowly() -> AccessToken:
        clock.now += 2
        return AccessToken("a", 1)

    with pytest.raises(NoToken, match="expire before they arrive"):
        await TokenSource(request_slowly, clock=clock).get()


async def test_an_untrusted_endpoint_gets_no_secret(server: TokenServer) -> None:
    with pytest.raises(EndpointUntrusted, match="untrusted certificate"):
        request(server, trusts=False)
    assert server.requests == 0


@pytest.mark.parametrize("case", FAULTY)
async def test_a_faulty_response_is_neither_followed_nor_quoted(server: TokenServer, case: str) -> None:
    server.raw_response, error, words = FAULTY[case]
    with pytest.raises(error, match=words) as caught:
        request(server)
    assert PRIVATE not in "".join(traceback.format_exception(caught.value))
    assert server.requests == 1


@pytest.mark.parametrize(("field", "seconds"), [("", 60), (', "expires_in": null', 60), (', "expires_in": "90"', 90)])
async def test_the_lifetime_may_be_missing_or_a_string(server: TokenServer, field: str, seconds: int) -> None:
    server.raw_response = build_response(200, f'{{"access_token": "a"{field}}}')
    assert request(server) == AccessToken("a", seconds)


async def test_an_answer_that_never_ends_is_cut_off() -> None:
    authority, context, stop = create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), threading.Event()
    issue(authority).load_into(context)

    def answer_slowly() -> None:
        with suppress(OSError), context.wrap_socket(listener.accept()[0], server_side=True) as connection:
            connection.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
            while not stop.wait(0.02):
                connection.sendall(b" ")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"https://127.0.0.1:{listener.getsockname()[1]}"
        thread = threading.Thread(target=answer_slowly)
        thread.start()
        try:
            with pytest.raises(EndpointUnavailable, match=r"TimeoutError|gets no answer"):
                oauth.request_token(login.OAuthClient(url, "a", login.ClientSecret("b"), ca=authority.pem), str, 0.3)
        finally:
            stop.set()
            thread.join()


async def test_both_programs_accept_any_comment_in_the_cas_and_ignore_proxies(
    server: TokenServer, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    server.ca_file.write_text(f"# F\u0151tan\u00fas\u00edtv\u00e1ny\n{server.ca_file.read_text()}", encoding="utf-8")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        for name in ("HTTPS_PROXY", "https_proxy"):
            monkeypatch.setenv(name, f"http://127.0.0.1:{closed.getsockname()[1]}")
        for name in ("NO_PROXY", "no_proxy"):
            monkeypatch.delenv(name, raising=False)
        of_operator = await build_cache(server).get()
        (secret := tmp_path / "secret").write_text(server.secret)
        endpoint = TokenEndpoint(server.url, SCOPE, server.ca_file)
        of_replica = await KafkaSecurity(
            True, None, None, None, "OAUTHBEARER", CLIENT_ID, secret, endpoint
        ).tokens.get()
    assert [of_operator, of_replica] == server.tokens


@pytest.mark.parametrize(
    ("status", "error", "words"),
    [(503, TokenUnavailable, "503$"), (401, TokenRefused, "client secret$"), (200, TokenRefused, "tokenUrl$")],
)
async def test_the_operator_reports_a_failure_and_recovers_in_the_next_pass(
    server: TokenServer, status: int, error: type[Exception], words: str
) -> None:
    server.raw_response, clock = build_response(status), Clock()
    cache = build_cache(server, clock)
    with pytest.raises(error, match=words):
        await cache.get()
    server.raw_response, clock.now = None, 15
    assert [await cache.get()] == server.tokens


async def test_the_operator_names_the_setting_for_an_untrusted_endpoint(server: TokenServer) -> None:
    with pytest.raises(TokenRefused, match=r"untrusted certificate.*caSecretRef"):
        await AccessTokens(
            login.OAuthClient(server.url, CLIENT_ID, login.ClientSecret(server.secret)), request_seconds=60
        ).get()


@pytest.mark.parametrize(
    ("scheme", "ca", "seconds", "words"),
    [
        ("https", None, 0.1, "has not answered yet"),
        ("http", None, 60, "does not use https"),
        ("https", "x", 60, "no certificate"),
    ],
)
async def test_the_operator_gives_up_on_an_unusable_endpoint(
    scheme: str, ca: str | None, seconds: float, words: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"{scheme}://127.0.0.1:{silent.getsockname()[1]}"
        client = login.OAuthClient(url, CLIENT_ID, login.ClientSecret("secret"), ca=ca)
        with pytest.raises((TokenRefused, TokenUnavailable), match=words):
            await AccessTokens(client, request_seconds=seconds).get()

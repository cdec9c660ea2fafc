"""A token endpoint behind dead addresses and slow look-ups."""

import asyncio
import socket
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from sharedlogkv.kafka import oauth
from sharedlogkv.kafka.errors import ClientRefused, EndpointUnavailable
from sharedlogkv.kafka.login import ClientSecret, OAuthClient
from sharedlogkv.network import blocking
from sharedlogkv_operator.clients.access_tokens import AccessTokens
from sharedlogkv_operator.core.errors import TokenUnavailable
from tests.support.host_names import resolve_names, silent_port
from tests.support.log.token_server import CLIENT_ID, SCOPE, TokenServer, token_server

HOST = "127.0.0.1."
"""The certificate's name, with a final dot."""


@pytest.fixture
def server(tmp_path: Path) -> Iterator[TokenServer]:
    with token_server(tmp_path) as server:
        yield server


def build_client(server: TokenServer) -> OAuthClient:
    url = f"https://{HOST}:{server.server_port}/token"
    return OAuthClient(url, CLIENT_ID, ClientSecret(server.secret), SCOPE, server.ca_file.read_text())


def test_a_dead_first_address_is_passed(server: TokenServer, monkeypatch: pytest.MonkeyPatch) -> None:
    with silent_port(accepts=False) as dead:
        resolve_names(monkeypatch, {HOST: [dead, server.server_port]})
        assert oauth.request_token(build_client(server), str, 60).text in server.tokens


def test_a_second_attempt_passes_a_silent_handshake(server: TokenServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocking, "SECOND_ATTEMPT_RATIO", 0.001)  # only shortens the test
    with silent_port(accepts=True) as silent:
        resolve_names(monkeypatch, {HOST: [silent, server.server_port]})
        assert oauth.request_token(build_client(server), str, 60).text in server.tokens


def test_the_refusal_of_a_replay_does_not_end_the_other_attempt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(blocking, "SECOND_ATTEMPT_RATIO", 0.001)  # only shortens the test
    both_have_sent = threading.Barrier(2, timeout=60)
    threads: dict[int, threading.Thread] = {}

    def send_assertion(sock: socket.socket) -> str:
        with sock:
            port = sock.getpeername()[1]
        threads[port] = threading.current_thread()
        both_have_sent.wait()
        if port == overtaken:
            raise ClientRefused("the assertion has been used")
        threads[overtaken].join(60)
        return "token"

    with silent_port(accepts=True) as overtaken, silent_port(accepts=True) as other:
        resolve_names(monkeypatch, {HOST: [overtaken, other]})
        assert blocking.reach_server(HOST, overtaken, send_assertion) == "token"


def test_the_request_after_a_failure_takes_the_next_address(
    server: TokenServer, monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory
) -> None:
    with token_server(tmp_path_factory.mktemp("untrusted")) as untrusted:
        resolve_names(monkeypatch, {HOST: [untrusted.server_port, server.server_port]})
        with suppress(OSError):
            oauth.request_token(build_client(server), str, 60)
        for _ in range(2):
            assert oauth.request_token(build_client(server), str, 60).text in server.tokens


def test_the_failed_step_is_named(server: TokenServer, monkeypatch: pytest.MonkeyPatch) -> None:
    with silent_port(accepts=False) as dead:
        for ports, words in (({}, "DNS look-up has failed"), ({HOST: [dead]}, "TCP handshake gets no answer")):
            resolve_names(monkeypatch, ports)
            with pytest.raises(EndpointUnavailable, match=words):
                oauth.request_token(build_client(server), str, 0.05)


@pytest.mark.asyncio
async def test_a_slow_request_is_explained_and_serves_a_later_pass(
    server: TokenServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_answer = threading.Event()
    resolve_names(monkeypatch, {HOST: [server.server_port]}, before=may_answer.wait)
    # The clock stands, so a failed request would never be repeated.
    tokens = AccessTokens(build_client(server), request_seconds=0.01, clock=lambda: 0)
    async with asyncio.timeout(60):
        while True:
            try:
                assert await tokens.get() in server.tokens
                return
            except TokenUnavailable as error:
                if "the DNS look-up gets no answer" in str(error):
                    may_answer.set()

"""Handshakes, their limits, and the effect of new files. Most clients here are Python's blocking sockets."""

import asyncio
import functools
import itertools
import os
import select
import socket
import ssl
import weakref
from collections.abc import AsyncIterator, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
import pytest_asyncio

from sharedlogkv_replica.aio.long_work import WorkQueue
from tests.support.certificates import Certificate, client_context, create_authority, issue
from tests.support.eventually import eventually
from tests.support.replica.tls_port import Recorder, TlsPort
from tests.support.replica.transport import RecordingTransport

pytestmark = pytest.mark.asyncio

VERSIONS = pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])


class Clients(ExitStack):
    """Opens sockets, and closes them after the test."""

    def open_tcp(self, port: TlsPort) -> socket.socket:
        return self.enter_context(socket.create_connection(port.address, timeout=10))

    async def shake_hands(
        self, tcp: socket.socket, context: ssl.SSLContext, session: ssl.SSLSession | None = None
    ) -> ssl.SSLSocket:
        client = await asyncio.to_thread(
            context.wrap_socket, tcp, server_hostname="localhost", session=session, suppress_ragged_eofs=False
        )
        return self.enter_context(client)

    async def connect(
        self, port: TlsPort, context: ssl.SSLContext | None = None, session: ssl.SSLSession | None = None
    ) -> tuple[ssl.SSLSocket, Recorder]:
        """Return both ends of a new connection."""
        count = len(port.accepted)
        client = await self.shake_hands(self.open_tcp(port), context or client_context(port.ca), session)
        await eventually(lambda: len(port.accepted) > count)
        return client, port.accepted[count]

    async def expect_alert(
        self, alert: str, port: TlsPort, context: ssl.SSLContext, session: ssl.SSLSession | None = None
    ) -> None:
        """Connect, and expect a refusal. In TLS 1.3, the client sees it only when it reads."""
        with (
            pytest.raises(ssl.SSLError, match=alert),
            await self.shake_hands(self.open_tcp(port), context, session) as client,
        ):
            await read_all(client)


@pytest.fixture
def clients() -> Iterator[Clients]:
    with Clients() as made:
        yield made


@pytest_asyncio.fixture
async def port(tmp_path: Path) -> AsyncIterator[TlsPort]:
    async with TlsPort(tmp_path).listening() as made:
        yield made


def build_context(port: TlsPort, version: ssl.TLSVersion, certificate: Certificate | None = None) -> ssl.SSLContext:
    context = client_context(port.ca, certificate=certificate)
    context.maximum_version = version
    return context


async def read_all(client: socket.socket) -> bytes:
    return await asyncio.to_thread(b"".join, iter(lambda: client.recv(65536), b""))


async def await_failures(port: TlsPort, expected: dict[str, int]) -> None:
    await eventually(lambda: sum(port.tls.failures.values()) >= sum(expected.values()))
    assert {reason.value: count for reason, count in port.tls.failures.items() if count} == expected


@VERSIONS
async def test_a_connection_negotiates_http_and_ends_with_close_notify(
    port: TlsPort, clients: Clients, version: ssl.TLSVersion
) -> None:
    context = build_context(port, version)
    context.set_alpn_protocols(["h2", "http/1.1"])
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF
    client, server = await clients.connect(port, context)
    assert (client.selected_alpn_protocol(), server.transport.get_extra_info("peercert")) == ("http/1.1", None)
    session = weakref.ref(server.transport.get_extra_info("ssl_object"))
    server.transport.write(b"bye")
    server.transport.close()
    assert await read_all(client) == b"bye"
    await server.await_event("lost")
    assert session() is None


@VERSIONS
async def test_only_a_valid_certificate_of_the_named_ca_is_accepted(
    port: TlsPort, clients: Clients, version: ssl.TLSVersion, caplog: pytest.LogCaptureFixture
) -> None:
    await clients.expect_alert("EXPIRED", port, build_context(port, version, issue(port.ca, valid_seconds=-60)))
    await clients.expect_alert("UNKNOWN_CA", port, build_context(port, version, issue(create_authority())))
    await await_failures(port, {"client-certificate": 2})
    assert (port.accepted, caplog.messages) == ([], ["TLS handshake failed"])
    _, server = await clients.connect(port, build_context(port, version, issue(port.ca, "shop")))
    assert server.transport.get_extra_info("peercert")["subject"] == ((("commonName", "shop"),),)


async def test_a_cipher_without_aead_is_refused(port: TlsPort, clients: Clients) -> None:
    context = build_context(port, ssl.TLSVersion.TLSv1_2)
    context.set_ciphers("ALL:!AESGCM:!CHACHA20")
    await clients.expect_alert("HANDSHAKE_FAILURE", port, context)
    await await_failures(port, {"protocol": 1})


@pytest.mark.parametrize("method", [b"PUT", b"DELETE"])
async def test_plain_http_gets_an_explanation(port: TlsPort, clients: Clients, method: bytes) -> None:
    with clients.open_tcp(port) as client:
        await asyncio.to_thread(client.sendall, method + b" / HTTP/1.1\r\n\r\n" + bytes(1 << 20))
        response = await read_all(client)
    assert response.startswith(b"HTTP/1.0 400 ")
    assert b"Use https://" in response
    await await_failures(port, {"plain-http": 1})


async def test_a_forged_record_ends_the_connection(port: TlsPort, clients: Clients) -> None:
    client, server = await clients.connect(port)
    os.write(client.fileno(), b"\x17\x03\x03\x00\x20" + bytes(32))
    await server.await_event("lost")
    assert isinstance(server.error, ssl.SSLError)
    assert not server.received


async def test_a_silent_client_is_closed_after_the_timeout(tmp_path: Path, clients: Clients) -> None:
    async with TlsPort(tmp_path, handshake_seconds=0.05).listening() as port:
        assert await read_all(clients.open_tcp(port)) == b""
        await await_failures(port, {"timeout": 1})


async def test_no_handshake_times_out_while_the_replica_is_behind_with_the_steps(tmp_path: Path, clients: Clients):
    async with TlsPort(tmp_path, handshake_seconds=0.05).listening() as port:
        steps = port.tls._steps = WorkQueue(lambda _: False)
        steps.add(print)
        silent = clients.open_tcp(port)
        await eventually(lambda: port.tls._handshakes)
        first_timers = list(port.tls._handshakes.values())
        await eventually(lambda: list(port.tls._handshakes.values()) != first_timers)
        assert not any(port.tls.failures.values())
        steps.discard(print)
        assert await read_all(silent) == b""


async def test_silent_clients_make_room_for_others_and_end_with_the_listener(tmp_path: Path, clients: Clients) -> None:
    async with TlsPort(tmp_path, max_handshakes=2).listening() as port:
        oldest, newer = clients.open_tcp(port), clients.open_tcp(port)
        await clients.connect(port)
        assert await read_all(oldest) == b""
        await await_failures(port, {"too-many-handshakes": 1})
    assert await read_all(newer) == b""


def create_hello(port: TlsPort) -> bytes:
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        client_context(port.ca).wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
    return outgoing.read()


def is_answered(client: socket.socket) -> bool:
    return bool(select.select([client], [], [], 0)[0])


async def test_handshakes_that_begin_together_are_spread_over_turns_of_the_loop(
    port: TlsPort, clients: Clients, replace_clocks
) -> None:
    crowd, hello = [clients.open_tcp(port) for _ in range(20)], create_hello(port)
    await clients.connect(port)  # so the crowd was accepted too
    replace_clocks(slice_time=functools.partial(next, itertools.count(0.0)))  # each step fills a slice
    for client in crowd:
        client.sendall(hello)
    answered = [0]
    while answered[-1] < len(crowd):
        await asyncio.sleep(0)
        answered.append(sum(map(is_answered, crowd)))
    assert max(later - earlier for earlier, later in itertools.pairwise(answered)) == 1


async def test_in_a_crowd_each_new_connection_first_advances_the_oldest_handshakes(tmp_path: Path) -> None:
    port = TlsPort(tmp_path, max_handshakes=512)
    hello, crowd = create_hello(port), []
    for _ in range(140):
        protocol = port.tls.wrap(asyncio.Protocol())
        crowd.append(RecordingTransport(protocol))
        protocol.data_received(hello)
    assert [bool(client.written) for client in crowd] == [True] * 12 + [False] * 128


async def test_a_bug_after_a_handshake_ends_only_its_connection(
    port: TlsPort, clients: Clients, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    context = client_context(port.ca)
    context.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF  # Debian 12's Python sets it by default
    with monkeypatch.context() as patch:
        patch.setattr(Recorder, "connection_made", lambda *_: 1 / 0)
        patch.setattr(Recorder, "connection_lost", lambda *_: None)
        client = await clients.shake_hands(clients.open_tcp(port), context)
        with pytest.raises(ssl.SSLError, match="EOF"):  # SSLEOFError only in later Pythons than 3.11.2
            await read_all(client)
    assert caplog.messages == ["a connection failed"]
    await clients.connect(port)


@VERSIONS
async def test_removing_a_ca_ends_only_its_connections_and_sessions(
    port: TlsPort, clients: Clients, version: ssl.TLSVersion
) -> None:
    kept_ca = create_authority("intermediate", issuer=create_authority("unnamed root"))
    port.reload({"ca.crt": port.ca.pem + kept_ca.pem})
    removed = build_context(port, version, issue(port.ca))
    session = None
    for context in (build_context(port, version), build_context(port, version, issue(kept_ca)), removed):
        first, _ = await clients.connect(port, context)
        session = first.session
        second, _ = await clients.connect(port, context, session)
        assert second.session_reused == (version is ssl.TLSVersion.TLSv1_2)
    port.reload({"ca.crt": kept_ca.pem})
    assert [server.transport.is_closing() for server in port.accepted] == [False] * 4 + [True] * 2
    await clients.expect_alert("UNKNOWN_CA", port, removed, session)


async def test_a_handshake_that_began_before_its_ca_was_removed_is_refused(port: TlsPort, clients: Clients) -> None:
    early = clients.open_tcp(port)
    await clients.connect(port)  # connections are accepted in order
    port.reload({"ca.crt": create_authority().pem})
    with suppress(OSError):
        await clients.shake_hands(early, client_context(port.ca, certificate=issue(port.ca)))
    await await_failures(port, {"client-certificate": 1})
    assert len(port.accepted) == 1


async def test_a_ca_that_is_renewed_with_its_key_keeps_its_connections(port: TlsPort, clients: Clients) -> None:
    _, server = await clients.connect(port, client_context(port.ca, certificate=issue(port.ca)))
    port.reload({"ca.crt": issue(None, "test CA", key=port.ca.key, is_authority=True).pem})
    assert not server.transport.is_closing()


@pytest.mark.parametrize("file", ["tls.crt", "tls.key", "ca.crt"])
async def test_a_broken_file_keeps_the_last_good_files(port: TlsPort, clients: Clients, file: str) -> None:
    port.reload({file: issue(None).key_pem})
    assert port.reloader.failures == {"data-tls": 1}
    await clients.connect(port, client_context(port.ca, certificate=issue(port.ca)))


async def test_our_client_verifies_the_name_the_ca_and_the_expiry(port: TlsPort) -> None:
    for problem, certificate in {
        "Hostname mismatch": issue(port.ca, "localhost", names=["127.0.0.1"]),
        "unable to get local issuer": issue(create_authority()),
        "has expired": issue(port.ca, valid_seconds=-60),
    }.items():
        port.reload(certificate.entries)
        with pytest.raises(ssl.SSLCertVerificationError, match=problem):
            await port.build_client().connect(Recorder(), *port.address)
    assert not port.accepted

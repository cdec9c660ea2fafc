"""The steps of connecting, on real sockets, with asyncio's event loop and with uvloop."""

import asyncio
import contextlib
import socket
import ssl

import pytest
import uvloop

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv.network.steps import Attempt, StepFailed
from tests.support.certificates import client_context, create_authority, issue
from tests.support.log.virtual_cluster import frame

AUTHORITY = create_authority()


@pytest.fixture(params=[asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def run(request):
    with asyncio.Runner(loop_factory=request.param) as runner:
        yield runner.run


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(20)
        yield listener


def resolve_to(monkeypatch, *listeners):
    found = [(socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP, "", each.getsockname()) for each in listeners]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)


def serve(listener):
    """Answer one request, never confirm the end of TLS, and wait for the end of TCP. Return the names sent by SNI."""
    names, context = [], ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.sni_callback = lambda _, name, __: names.append(name)
    issue(AUTHORITY, names=["kafka.test"]).load_into(context)
    plain, _ = listener.accept()
    with plain.dup() as raw, context.wrap_socket(plain, server_side=True) as tls:
        tls.sendall(frame(tls.recv(65536)[8:12] + bytes(6)))
        raw.settimeout(20)  # asyncio gives up on the confirmation after 30 s
        with contextlib.suppress(ConnectionResetError):
            while raw.recv(65536):
                pass
    return names


async def connect_with_tls(host="kafka.test", number=0):
    async def read_credentials():
        return Credentials(context=client_context(AUTHORITY))

    return await connect(Address(host, 9093), Attempt(host, number), read_credentials=read_credentials)


async def visit(listener, **options):
    served = asyncio.create_task(asyncio.to_thread(serve, listener))
    await (await connect_with_tls(**options)).abort()
    return await served


def test_tls_gets_the_name_without_its_final_dot(run, listener, monkeypatch):
    resolve_to(monkeypatch, listener)
    assert run(visit(listener, host="kafka.test.")) == ["kafka.test"]


def test_an_address_that_drops_packets_is_passed_over(run, listener, monkeypatch):
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        resolve_to(monkeypatch, full, listener)
        assert run(visit(listener)) == ["kafka.test"]


def test_the_next_attempt_passes_over_an_address_that_accepts_and_keeps_silent(run, listener, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        resolve_to(monkeypatch, silent, listener)
        assert run(visit(listener, number=1)) == ["kafka.test"]


def test_a_cancelled_handshake_closes_its_socket(run, listener, monkeypatch):
    async def main():
        connecting = asyncio.create_task(connect_with_tls())
        with (await asyncio.to_thread(listener.accept))[0] as accepted:
            accepted.settimeout(20)
            assert await asyncio.to_thread(accepted.recv, 65536)
            connecting.cancel()
            assert await asyncio.to_thread(accepted.recv, 65536) == b""

    resolve_to(monkeypatch, listener)
    run(main())


def test_the_step_that_has_failed_is_named(run, monkeypatch):
    with pytest.raises(StepFailed, match="the DNS look-up has failed: this is no valid host name"):
        run(connect_with_tls("kafka..test"))
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        resolve_to(monkeypatch, closed)
        with pytest.raises(StepFailed, match="the TCP handshake has failed: Connection refused"):
            run(connect_with_tls())

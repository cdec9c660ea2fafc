"""A port serves a second certificate for one name that its first certificate lacks."""

import asyncio
import socket
import ssl
import sys
import weakref

import pytest
import pytest_asyncio

from sharedlogkv_replica.aio.tls_server import Fallback, HandshakeFailure
from tests.support.certificates import client_context, create_authority, issue
from tests.support.eventually import eventually
from tests.support.replica.tls_port import TlsPort

pytestmark = pytest.mark.asyncio

NAME = "store.demo.svc"
INTERNAL_CA = create_authority("internal CA")


def build_fallback(common_name):
    certificate = issue(INTERNAL_CA, common_name, names=[NAME])
    return {"internal.crt": certificate.pem, "internal.key": certificate.key_pem}


@pytest_asyncio.fixture
async def port(tmp_path):
    port = TlsPort(tmp_path)
    port.reload(build_fallback("internal"))
    fallback = Fallback(NAME, tmp_path / "internal.crt", tmp_path / "internal.key")
    port.tls = port.build_server("data", fallback=fallback, alpn=("h2",))
    async with port.listening():
        yield port


async def connect(port, name, context):
    tcp = socket.create_connection(port.address, timeout=10)
    return await asyncio.to_thread(context.wrap_socket, tcp, server_hostname=name)


async def read_subject(port, name):
    with await connect(port, name, client_context(port.ca, INTERNAL_CA)) as client:
        return client.getpeercert()["subject"][0][0][1]


async def test_only_the_missing_name_gets_the_fallback(port):
    subjects = [await read_subject(port, name) for name in (NAME, NAME.upper(), "localhost", "127.0.0.1")]
    assert subjects == ["internal", "internal", "test", "test"]


@pytest.mark.parametrize("names", [[NAME], ["*.demo.svc"], []])
async def test_a_certificate_with_the_name_stays_in_use(port, names):
    port.reload(issue(port.ca, NAME, names=names).entries)
    assert await read_subject(port, NAME) == NAME


async def test_each_certificate_is_renewed_while_the_other_is_broken(port):
    port.reload({"tls.crt": "garbage", **build_fallback("renewed")})
    assert await read_subject(port, NAME) == "renewed"
    port.reload({"internal.key": "garbage"})
    port.reload(issue(port.ca, "second").entries)
    assert [await read_subject(port, name) for name in (NAME, "localhost")] == ["renewed", "second"]


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_the_fallback_has_the_ports_protocols_and_client_cas(port, version):
    context = client_context(INTERNAL_CA, certificate=issue(port.ca, "shop"))
    context.maximum_version = version
    context.set_alpn_protocols(["h2"])
    with await connect(port, NAME, context) as client:
        await eventually(lambda: port.accepted)
        assert client.selected_alpn_protocol() == "h2"
        assert port.accepted[0].transport.get_extra_info("peercert")["subject"] == ((("commonName", "shop"),),)
        port.reload({"ca.crt": create_authority().pem})
        await port.accepted[0].await_event("lost")
    with pytest.raises(ssl.SSLError, match="UNKNOWN_CA"), await connect(port, NAME, context) as client:
        await asyncio.to_thread(client.recv, 1)


async def test_a_name_that_is_not_ascii_fails_the_handshake_without_a_traceback(port, monkeypatch):
    printed = []
    monkeypatch.setattr(sys, "unraisablehook", lambda unraisable: printed.append(unraisable.exc_type))
    port.reload(build_fallback("renewed"))
    hello = ssl.MemoryBIO()
    with pytest.raises(ssl.SSLWantReadError):
        client_context(port.ca).wrap_bio(ssl.MemoryBIO(), hello, server_hostname="stoore").do_handshake()
    with socket.create_connection(port.address, timeout=10) as tcp:
        tcp.sendall(hello.read().replace(b"stoore", "störe".encode()))
        await asyncio.to_thread(tcp.recv, 1024)  # the alert; the failure is counted when the client closes
    await eventually(lambda: port.tls.failures[HandshakeFailure.PROTOCOL])
    assert printed == []
    weakref.finalize(set(), b"\xff".decode, "ascii")  # the same error from another place
    assert printed == [UnicodeDecodeError]

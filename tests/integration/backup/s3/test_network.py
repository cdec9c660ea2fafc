"""S3 behind dead addresses and slow links."""

import socket
import ssl
from types import SimpleNamespace

import pytest

from sharedlogkv.cli.errors import ExitStatus
from tests.integration.backup.s3.transfers import KEY, LARGE, SMALL, fail, load, save
from tests.support.certificates import create_authority, issue
from tests.support.host_names import resolve_names, silent_port
from tests.support.mock_s3 import mock_s3


@pytest.mark.usefixtures("s3")
def test_one_attempt_reaches_a_name_with_a_final_dot_and_a_dead_address(monkeypatch, tmp_path):
    authority, context = create_authority(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    issue(authority, names=["s3.test"]).load_into(context)
    (bundle := tmp_path / "ca.crt").write_text(authority.pem)
    with mock_s3(context) as server, silent_port(accepts=False) as dead, monkeypatch.context() as patch:
        resolve_names(patch, {"s3.test.": [dead, server.server_port]})
        for name, value in {"ENDPOINT_URL": "https://s3.test.", "CA_BUNDLE": bundle, "MAX_ATTEMPTS": 1}.items():
            patch.setenv(f"AWS_{name}", str(value))
        save(timeout_seconds=100_000)
    assert server.objects == {KEY: SMALL}


@pytest.mark.usefixtures("s3")
def test_the_failed_step_is_named(monkeypatch):
    with silent_port(accepts=False) as dead:
        for ports, step in (({}, "the DNS look-up"), ({"127.0.0.1": [dead]}, "the TCP handshake")):
            resolve_names(monkeypatch, ports)
            status, message = fail(load, timeout_seconds=0.1)
            assert (status, step in message) == (ExitStatus.UNAVAILABLE, True)


def test_an_upload_that_flows_outlasts_the_timeout(s3, monkeypatch):
    send, link = socket.socket.sendall, SimpleNamespace(seconds=0.0)

    def send_a_kilobyte_a_second(sock, data):
        if (timeout_seconds := sock.gettimeout()) is not None:  # the server has no timeout
            link.seconds += len(data) / 1000
            if len(data) / 1000 > timeout_seconds:
                raise TimeoutError
        send(sock, data)

    monkeypatch.setattr(socket.socket, "sendall", send_a_kilobyte_a_second)
    save(LARGE, timeout_seconds=100)
    assert s3.objects == {KEY: LARGE}
    assert 250 < link.seconds < 300

"""The URLs in the list of members, by the replica's settings and by what the client has sent."""

import socket

import pytest

from sharedlogkv_replica.aio.file_reloader import FileReloader
from sharedlogkv_replica.aio.tls_server import TlsServer
from sharedlogkv_replica.core.control_records import UrlAnnouncement
from sharedlogkv_replica.etcd_api.client_urls import Address, ClientUrls
from tests.support.certificates import issue

OWN, PEER = "http://10.0.0.1:2379", "http://10.0.0.2:2379"
SOCKET, LOOPBACK = Address("10.0.0.1", 2379), Address("127.0.0.1", 2379)


def build(*configured, listen_host=None, peer_host=None, tls=None):
    return ClientUrls(configured, listen_host=listen_host, peer_host=peer_host, tls=tls)


def announce(*urls, is_configured=False):
    return [UrlAnnouncement(url, "store", is_configured) for url in urls]


@pytest.mark.parametrize(
    "authority",
    [
        b"10.0.0.1:2379",
        b"10.0.0.1",
        b"10.0.0.1:9",
        b"10.0.0.2:2379",
        b"",
        b"http://10.0.0.1:2379",
        b"#initially=[10.0.0.1:2379]",
        b"10.0.0.1:2379,10.0.0.2:2379",
        b"user@store:2379",
        b"store:0",
        b"store:65536",
        b"0.0.0.0:2379",
        b"[::]:2379",
        b"[:::]:2379",
        b"\xff:2379",
    ],
)
def test_the_list_has_each_replica_once_whatever_a_direct_client_sends(authority):
    assert build(peer_host="10.0.0.1").list_all(announce(OWN, PEER), authority, SOCKET) == [OWN, PEER]


@pytest.mark.parametrize(
    ("local", "authority", "url"),
    [
        (LOOPBACK, b"localhost:2379", "http://localhost:2379"),
        (LOOPBACK, b"localhost:9", "http://127.0.0.1:2379"),
        (Address("::1", 2379), b"[::1]", "http://[::1]:2379"),
    ],
)
def test_a_single_replica_lists_its_socket(local, authority, url):
    assert build(listen_host=local.host).list_all([], authority, local) == [url]


@pytest.mark.parametrize(
    ("local", "authority", "url"),
    [
        (SOCKET, b"balancer:443", "http://balancer:443"),
        (SOCKET, b"balancer", "http://balancer:2379"),
        (SOCKET, b"localhost:12379", "http://localhost:12379"),
        (LOOPBACK, b"127.0.0.1:12379", "http://127.0.0.1:12379"),
        (LOOPBACK, b"service:2379", "http://service:2379"),
    ],
    ids=["load balancer", "without a port", "NAT", "port-forward", "sidecar"],
)
def test_a_client_behind_something_keeps_its_url_beside_those_of_the_replicas(local, authority, url):
    assert build(peer_host="10.0.0.1").list_all(announce(OWN, PEER), authority, local) == [OWN, PEER, url]


def test_a_client_of_another_machine_gets_no_loopback_address():
    announcements = announce("http://127.0.1.1:2379", "http://127.0.1.1:2479")
    assert build(peer_host="127.0.1.1").list_all(announcements, b"", SOCKET) == [OWN, "http://10.0.0.1:2479"]


def test_configured_urls_win_and_those_of_the_peers_join_them():
    announcements = announce(PEER) + announce("http://b:1", "http://a:1", "https://c:1", is_configured=True)
    assert build("http://b:1").list_all(announcements, b"balancer:443", SOCKET) == ["http://b:1", "http://a:1"]


@pytest.mark.parametrize(
    ("host", "names", "expected"),
    [
        ("10.0.0.1", ["store.example", "10.0.0.1"], ["10.0.0.1"]),
        ("node.example", ["store.example", "*.example"], ["node.example"]),
        ("10.0.0.1", ["localhost", "store.example"], ["store.example"]),
        ("127.0.0.1", ["store.example", "localhost"], ["localhost"]),
        ("10.0.0.1", ["one.example", "two.example"], ["two.example"]),
        ("10.0.0.1", ["a.example", "b.example"], ["a.example", "b.example"]),
        ("10.0.0.1", ["*.example"], ["10.0.0.1"]),
    ],
)
def test_with_tls_the_host_is_one_that_the_certificate_has(host, names, expected, tmp_path, monkeypatch):
    monkeypatch.setattr(socket, "gethostname", lambda: "two")
    certificate, files = issue(None, names=names), {"certificate_file": tmp_path / "crt", "key_file": tmp_path / "key"}
    files["certificate_file"].write_text(certificate.pem)
    files["key_file"].write_text(certificate.key_pem)
    urls = build(listen_host=host, tls=TlsServer("etcd", FileReloader(), **files))
    assert urls.list_own(2379) == [f"https://{name}:2379" for name in expected]
    assert urls.list_all([], b"", Address(host, 2379)) == urls.list_own(2379)

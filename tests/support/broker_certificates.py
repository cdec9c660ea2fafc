"""Certificates of brokers and trust stores as real clusters have them, and a server that presents them."""

import contextlib
import queue
import socketserver
import ssl
import threading
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes

from sharedlogkv.inputs.files import offer_as_file
from tests.support.certificates import Certificate, create_authority, issue


class Case(NamedTuple):
    """The broker's chain, the client's trust store, and the verdict of Kafka's Java client for a host."""

    chain: Sequence[Certificate]
    trusted: Sequence[Certificate]
    is_accepted: bool = True
    host: str = "localhost"

    @property
    def ca(self) -> str:
        return "".join(each.pem for each in self.trusted)


def omit(kind: str, certificate: Certificate, issuer: Certificate | None = None) -> Certificate:
    """Return the certificate without the extensions whose class has `kind` in its name."""
    old = certificate.parsed
    kept = [each for each in old.extensions if kind not in type(each.value).__name__]
    times = (old.not_valid_before_utc.replace(tzinfo=None), old.not_valid_after_utc.replace(tzinfo=None))
    builder = x509.CertificateBuilder(old.issuer, old.subject, old.public_key(), old.serial_number, *times, kept)
    return Certificate(builder.sign((issuer or certificate).key, hashes.SHA256()), certificate.key)


def list_chain_cases() -> dict[str, Case]:
    root, twin, third = (omit("KeyIdentifier", create_authority("root")) for _ in range(3))
    middle, sibling = create_authority("middle", issuer=root), create_authority("sibling", issuer=root)
    leaf, deep, own = issue(root), issue(middle), issue(None)
    bare = omit("KeyIdentifier", leaf, root)
    expired = issue(None, "root", names=(), key=root.key, is_authority=True, valid_seconds=-60)
    for_clients = [x509.ExtendedKeyUsage([x509.OID_CLIENT_AUTH])]
    client_root = issue(None, "root", names=(), key=root.key, is_authority=True, extensions=for_clients)
    return {
        "the root CA": Case([deep, middle], [root]),
        "only the issuing CA": Case([deep, middle, root], [middle]),
        "an issuing CA that the broker does not send": Case([deep], [middle]),
        "an issuing CA beside its expired root": Case([deep, middle], [expired, middle]),
        "only the broker's certificate": Case([leaf], [leaf]),
        "a self-signed certificate": Case([own], [own]),
        "self-signed certificates of one name": Case([own], [issue(None), own, issue(None)]),
        "no key identifiers": Case([bare], [root]),
        "a CA without key usage": Case([leaf], [omit("KeyUsage", root)]),
        "a CA for clients": Case([leaf], [client_root]),
        "an expired copy first": Case([leaf], [expired, root]),
        "an expired copy last": Case([leaf], [root, expired]),
        "an expired copy from the broker": Case([leaf, expired], [root]),
        "a namesake first": Case([bare], [twin, root]),
        "a namesake last": Case([bare], [root, twin]),
        "namesakes, and the CA from the broker": Case([bare, root], [twin, root, third]),
        "a common name without SAN": Case([issue(root, "localhost", names=())], [root]),
        "an IP address": Case([leaf], [root], host="127.0.0.1"),
        "only namesakes": Case([bare, root], [twin, third], False),
        "another issuing CA": Case([deep, middle, root], [sibling], False),
        "a missing issuing CA": Case([deep], [root], False),
        "another broker's certificate": Case([leaf, root], [issue(root)], False),
        "an issuer that is a trusted broker": Case([issue(leaf, "forged"), leaf], [leaf], False),
        "an expired certificate": Case([issue(root, valid_seconds=-60)], [root], False),
        "a certificate for clients": Case([issue(root, extensions=for_clients)], [root], False),
        "a common name beside another SAN": Case([issue(root, "localhost", names=["other"])], [root], False),
        "another IP address": Case([issue(root, names=["127.0.0.9"])], [root], False, "127.0.0.1"),
    }


def list_name_cases() -> dict[str, Case]:
    """Return the cases whose hosts need DNS."""
    root = create_authority()
    return {
        f"{name} for {host}": Case([issue(root, names=[name])], [root], is_accepted, host)
        for name, host, is_accepted in [
            ("*.kafka.localhost", "b-1.kafka.localhost", True),
            ("*.kafka.localhost", "b-1.kafka.localhost.", True),
            ("b*.kafka.localhost", "b-1.kafka.localhost", True),
            ("KAFKA.localhost", "kafka.localhost", True),
            ("b*.kafka.localhost", "c-1.kafka.localhost", False),
            ("*.kafka.localhost", "a.b.kafka.localhost", False),
            ("*.kafka.localhost", "kafka.localhost", False),
        ]
    }


@contextlib.contextmanager
def present(chain: Sequence[Certificate], client_ca: str | None = None) -> Iterator[tuple[int, queue.Queue[bool]]]:
    """Serve TLS. Yield the port, and a queue that tells for each connection whether a request has arrived."""
    context, verdicts = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), queue.Queue[bool]()
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    with offer_as_file("".join(each.pem for each in chain) + chain[0].key_pem) as path:
        context.load_cert_chain(path)
    if client_ca:
        context.load_verify_locations(cadata=client_ca)
        context.verify_mode = ssl.CERT_REQUIRED

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            try:
                with context.wrap_socket(self.request, server_side=True, do_handshake_on_connect=False) as connection:
                    connection.do_handshake()
                    verdicts.put(bool(connection.recv(1024)))
            except OSError:
                verdicts.put(False)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.005,)).start()
        try:
            yield server.server_address[1], verdicts
        finally:
            server.shutdown()

"""Debian's sslscan examines all three ports of a replica. The pipeline installs it."""

import re
from pathlib import Path
from xml.etree import ElementTree

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa

from tests.support.certificates import create_authority, issue
from tests.support.replica.led_store import ADMIN_PORT, HTTP_PORT, PEER_PORT
from tests.support.replica.tls_store import TlsStore
from tools.commands import run

FORWARD_SECRET_AEAD = re.compile(r"(TLS_(AES|CHACHA20)|ECDHE-).*(GCM|POLY1305).*")


@pytest.mark.parametrize("key_type", ["ECDSA", "RSA"])
def test_sslscan_finds_no_weak_protocol_or_cipher(tmp_path: Path, key_type: str) -> None:
    ca = create_authority()
    key = rsa.generate_private_key(65537, 2048) if key_type == "RSA" else None
    store = TlsStore(tmp_path, issue(ca, key=key), ca, replicas=1)
    with store.running():
        for port in (HTTP_PORT, ADMIN_PORT, PEER_PORT):
            text = run("sslscan", "--timeout=10", "--xml=-", f"{store.replicas[0].host}:{port}")
            print(text)
            report = ElementTree.fromstring(text)
            assert select(report, "protocol[@enabled='1']", "version") == {"1.2", "1.3"}
            assert select(report, "cipher", "sslversion") == {"TLSv1.2", "TLSv1.3"}
            assert select(report, "cipher", "strength") <= {"strong", "acceptable"}
            assert all(map(FORWARD_SECRET_AEAD.fullmatch, select(report, "cipher", "cipher")))
            assert min(map(int, select(report, "group", "bits"))) >= 112
            assert select(report, "renegotiation", "supported") == {"0"}
            assert select(report, "heartbleed", "vulnerable") == {"0"}


def select(report: ElementTree.Element, element: str, attribute: str) -> set[str]:
    return {found.attrib[attribute] for found in report.iterfind(f"ssltest/{element}")}

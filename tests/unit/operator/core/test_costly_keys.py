"""The operator does not load a tenant's key if that could block its event loop."""

import base64

import pytest

from sharedlogkv_operator.core import certificates
from tests.support.certificates import create_authority

CA = create_authority()
DH = bytes.fromhex("301b020100301306092a864886f70d0103013006020117020105040302010b")  # the prime 23
X9_42 = DH.replace(bytes.fromhex("06092a864886f70d010301"), bytes.fromhex("06072a8648ce3e0201"))


def to_pem(der, headers=b""):
    return b"-----BEGIN PRIVATE KEY-----\n" + headers + base64.encodebytes(der) + b"-----END PRIVATE KEY-----\n"


@pytest.mark.parametrize(
    "key",
    [to_pem(DH), to_pem(DH, b"Comment: a\n\n"), to_pem(X9_42), to_pem(bytes(20_000))],
    ids=["Diffie-Hellman", "with a header", "X9.42", "huge"],
)
def test_a_costly_key_is_refused_before_it_is_loaded(key, monkeypatch):
    monkeypatch.setattr(certificates, "load_pem_private_key", lambda *_, **__: pytest.fail("the key was loaded"))
    assert certificates.parse_key_pair(CA.pem.encode(), key) is None
    with pytest.raises(ValueError, match="has a damaged private key"):
        certificates.check_key_pair(CA.pem.encode(), key)

"""The certificates and keys of a `client.properties`, and the places of its files."""

import base64
import subprocess
from pathlib import Path
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa, x25519
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
    pkcs12,
)
from cryptography.x509 import load_pem_x509_certificates

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.login import Tls
from sharedlogkv.kafka.properties import key_stores
from sharedlogkv.kafka.properties.disk import read_client_properties
from tests.support.certificates import create_authority, issue, mount_secret
from tests.support.client_properties import parse, refuse

FOLDER = Path(__file__).with_name("files")
ROOT = create_authority("root")
INTERMEDIATE = create_authority("intermediate", issuer=ROOT)
CLIENT = issue(INTERMEDIATE)
CHAIN = CLIENT.pem + INTERMEDIATE.pem
ENCRYPTION = BestAvailableEncryption(b"s3cret\\n")
ENCRYPTED_KEY = CLIENT.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, ENCRYPTION).decode()
OTHERS = [create_authority("stranger").parsed, INTERMEDIATE.parsed]
FILES = {
    "ca.pem": ROOT.pem,
    "chain.pem": CHAIN,
    "key.pem": ENCRYPTED_KEY,
    "old-key.pem": CLIENT.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, ENCRYPTION),
    "other-key.pem": ROOT.key_pem,
    "both.pem": ENCRYPTED_KEY + CHAIN,
    "user.p12": pkcs12.serialize_key_and_certificates(b"user", CLIENT.key, CLIENT.parsed, OTHERS, ENCRYPTION),
    "open.p12": pkcs12.serialize_key_and_certificates(b"user", CLIENT.key, CLIENT.parsed, OTHERS, NoEncryption()),
    **{path.name: path.read_bytes() for path in FOLDER.glob("keytool-*")},
}
SSL = "security.protocol=SSL\n"


def continue_lines(pem: str) -> str:
    return " \\\n  ".join(pem.splitlines())


@pytest.mark.parametrize(
    "settings",
    [
        "ssl.keystore.location=user.p12\nssl.keystore.password=s3cret\\\\n",
        "ssl.keystore.location=user.p12\nssl.keystore.password=s3cret\\n\nssl.ca.location=probe",
        "ssl.keystore.location=C:\\users\\new\\open.p12",
        "ssl.keystore.location=C:\\\\users\\\\new\\\\open.p12",
        "ssl.keystore.type=PEM\nssl.keystore.location=both.pem\nssl.key.password=s3cret\\\\n",
        "ssl.certificate.location=chain.pem\nssl.key.location=key.pem\nssl.key.password=s3cret\\n",
        "ssl.certificate.location=chain.pem\nssl.key.location=old-key.pem\nssl.key.password=s3cret\\n",
        (
            f"ssl.keystore.certificate.chain={continue_lines(CHAIN)}\nssl.keystore.key={continue_lines(ENCRYPTED_KEY)}\n"
            "ssl.key.password=s3cret\\\\n"
        ),
        "ssl.certificate.pem={}\nssl.key.pem={}".format(*(pem.replace("\n", "\\n") for pem in (CHAIN, CLIENT.key_pem))),
    ],
    ids=range(9),
)
def test_every_form_of_a_client_certificate_gives_its_chain_and_its_plain_key(settings: str) -> None:
    assert parse(SSL + settings, FILES).login.tls == Tls(None, CHAIN, CLIENT.key_pem)


@pytest.mark.parametrize("name", ["keytool-truststore.p12", "keytool-truststore-java8.p12", "keytool-ca.pem"])
def test_a_trust_store_of_keytool_is_read_whatever_its_type_says(name: str) -> None:
    text = f"{SSL}ssl.truststore.type=JKS\nssl.truststore.location={name}\nssl.truststore.password=changeit"
    assert parse(text, FILES).login.tls == Tls(FILES["keytool-ca.pem"].decode())


def test_inline_authorities_are_read_without_any_line_break() -> None:
    text = SSL + "ssl.truststore.certificates=" + "\\\n".join((ROOT.pem + INTERMEDIATE.pem).splitlines())
    assert load_pem_x509_certificates(parse(text).login.tls.ca.encode()) == [ROOT.parsed, INTERMEDIATE.parsed]


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        (
            "ssl.truststore.location=keytool-truststore.jks",
            "keytool -importkeystore -srckeystore keytool-truststore.jks -destkeystore keytool-truststore.jks.p12",
        ),
        ("ssl.keystore.location=user.p12\nssl.keystore.password=s3cret", "its password is wrong"),
        ("ssl.certificate.location=chain.pem\nssl.key.location=key.pem", "its password is not given"),
        ("ssl.keystore.location=keytool-truststore.p12\nssl.keystore.password=changeit", "it may be a trust store"),
        ("ssl.certificate.location=chain.pem\nssl.key.location=other-key.pem", "is not that of the first certificate"),
        ("ssl.certificate.location=chain.pem", "is of no use without the client's private key"),
        ("ssl.keystore.location=user.p12\nssl.key.location=key.pem", "both give a client certificate"),
        ("ssl.ca.location=absent.pem", "line 2: ssl.ca.location can't be used: absent.pem is missing"),
        ("ssl.ca.location=key.pem", "key.pem has no certificate"),
        ("ssl.ca.location=-----BEGIN PRIVATE KEY----- s3cret", "must be the path of a file"),
        ("ssl.ca.location=absent.pem\\\nssl.key.password=s3cret", "ssl.ca.location must be the path of a file"),
        ("ssl.ca.location=a/ca.pem\nssl.keystore.location=b/ca.pem", "names a second file ca.pem"),
        ("ssl.ca.pem=-----BEGIN CERTIFICATE----- s3crets3crets3cret -----END CERTIFICATE-----", "damaged certificate"),
    ],
)
def test_an_unusable_store_is_named_with_the_remedy(settings: str, words: str) -> None:
    assert words in refuse(SSL + settings, FILES)


def test_a_store_that_takes_hours_to_decrypt_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_stores, "CPU_SECONDS", 1)
    store = FILES["keytool-truststore.p12"]
    # The store ends with its MAC's salt of 20 bytes, and 10,000 rounds. A shorter salt makes room for more rounds.
    slow = store[:-26] + b"\x04\x12" + bytes(18) + bytes.fromhex("02047fffffff")
    text = f"{SSL}ssl.keystore.location=slow.p12\nssl.keystore.password=s3cret"
    assert "needs more than 1 s to open" in refuse(text, {"slow.p12": slow})


@pytest.mark.parametrize(
    "settings",
    [
        f"{SSL}ssl.certificate.location=chain.pem\nssl.key.location=slow.pem",
        (
            "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\n"
            "sasl.oauthbearer.token.endpoint.url=https://a.example\nsasl.oauthbearer.assertion.private.key.file=slow.pem"
        ),
    ],
    ids=["TLS", "assertion"],
)
def test_a_plain_key_that_takes_minutes_to_check_is_refused(settings: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_stores, "CPU_SECONDS", 1)
    p, q, e = 2**11213 - 1, 2**4423 - 1, 65537  # Mersenne primes
    d = pow(e, -1, (p - 1) * (q - 1))
    numbers = rsa.RSAPrivateNumbers(p, q, d, d % (p - 1), d % (q - 1), pow(q, -1, p), rsa.RSAPublicNumbers(e, p * q))
    key = numbers.private_key(unsafe_skip_rsa_key_validation=True)
    pem = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    assert "needs more than 1 s to open" in refuse(settings, {**FILES, "slow.pem": pem})


def test_a_slow_start_of_python_does_not_count_as_time_to_open_a_key(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "sitecustomize.py").write_text("import time\nwhile time.process_time() < 1.5: pass")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setattr(key_stores, "CPU_SECONDS", 1)
    text = f"{SSL}ssl.keystore.location=keytool-truststore.p12\nssl.keystore.password=changeit"
    assert "it may be a trust store" in refuse(text, FILES)


def test_a_key_of_another_kind_is_refused() -> None:
    pem = x25519.X25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    text = f"{SSL}ssl.certificate.location=chain.pem\nssl.key.location=odd.pem"
    assert "use an RSA or EC key" in refuse(text, {**FILES, "odd.pem": pem})


def test_a_key_that_needs_much_memory_to_decrypt_is_refused() -> None:
    def der(tag: int, *parts: bytes) -> bytes:
        content = b"".join(parts)
        return bytes([tag, len(content)]) + content

    def algorithm(oid: str, parameters: bytes) -> bytes:
        return der(0x30, der(6, bytes.fromhex(oid)), parameters)

    cost = der(0x30, der(4, bytes(8)), der(2, (1 << 17).to_bytes(3)), der(2, b"\x08"), der(2, b"\x01"))  # 128 MiB
    scrypt, aes = algorithm("2b06010401da47040b", cost), algorithm("60864801650304012a", der(4, bytes(16)))
    key = der(0x30, algorithm("2a864886f70d01050d", der(0x30, scrypt, aes)), der(4, bytes(16)))  # RFC 7914, section 7
    pem = "-----{0} ENCRYPTED PRIVATE KEY-----\n".format
    files = {**FILES, "big.pem": pem("BEGIN") + base64.encodebytes(key).decode() + pem("END")}
    text = f"{SSL}ssl.certificate.location=chain.pem\nssl.key.location=big.pem\nssl.key.password=s3cret"
    assert "needs more than 64 MiB to open" in refuse(text, files)


def test_opened_stores_are_remembered_up_to_a_total_size(monkeypatch: pytest.MonkeyPatch) -> None:
    def count_processes(name: str) -> int:
        run.reset_mock()
        parse(f"{SSL}ssl.truststore.location={name}\nssl.truststore.password=changeit", FILES)
        return run.call_count

    monkeypatch.setattr(subprocess, "run", run := Mock(wraps=subprocess.run))
    monkeypatch.setattr(key_stores, "_answers", key_stores._Answers(len(FILES["keytool-ca.pem"]) * 2))
    first, second = "keytool-truststore.p12", "keytool-truststore-java8.p12"
    assert [count_processes(name) for name in (first, first, second, second, first)] == [1, 0, 1, 0, 1]


def test_a_path_counts_as_written_except_in_a_mounted_secret(tmp_path: Path) -> None:
    written = tmp_path / "ca.pem"
    written.write_text(ROOT.pem)
    entries = {"client.properties": f"{SSL}ssl.ca.location={written}", "ca.pem": INTERMEDIATE.pem}
    mount_secret(tmp_path / "secret", entries)
    (tmp_path / "copy").mkdir()
    for name, text in entries.items():
        (tmp_path / "copy" / name).write_text(text)

    def read_ca(folder: str) -> str:
        return read_client_properties(tmp_path / folder / "client.properties").login.tls.ca

    assert (read_ca("copy"), read_ca("secret")) == (ROOT.pem, INTERMEDIATE.pem)
    written.unlink()
    assert read_ca("copy") == INTERMEDIATE.pem
    (tmp_path / "copy/ca.pem").unlink()
    with pytest.raises(UnusableFile, match=f"line 2: ssl.ca.location can't be used: {written} can't be read"):
        read_ca("copy")

"""Files as editors save them, and the message for a file that can't be used."""

import os
import ssl
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat

from sharedlogkv.inputs.files import Content, UnusableFile, create_client_context, load_key_pair, read_file
from sharedlogkv.inputs.saved import parse_certificates, parse_password, parse_private_key, parse_token
from tests.support.certificates import create_authority, issue
from tests.support.saved_forms import PEM_FORMS, SAVED_FORMS

CA = create_authority()
CLIENT = issue(CA)


def encrypt(form):
    return CLIENT.key.private_bytes(Encoding.PEM, form, BestAvailableEncryption(b"phrase"))


def damage(pem):
    lines = pem.splitlines(keepends=True)
    return "".join([lines[0], *lines[2:]]).encode()


@pytest.mark.parametrize("save", SAVED_FORMS.values(), ids=SAVED_FORMS)
def test_a_token_and_a_password_are_the_same_in_every_form(save):
    assert parse_token(save("s3cret")) == "s3cret"
    assert parse_password(save(" pässword ")) == " pässword "
    assert parse_password(save(" \n pässword \n\t \n")) == " pässword "


@pytest.mark.parametrize("save", PEM_FORMS.values(), ids=PEM_FORMS)
def test_pem_is_the_same_in_every_form(save):
    content = save(CLIENT.pem + CLIENT.key_pem + CA.pem)
    assert parse_certificates(content) == CLIENT.pem + CA.pem
    assert parse_private_key(content) == CLIENT.key_pem


def test_joined_files_may_each_have_a_byte_order_mark():
    assert parse_certificates(CA.pem.encode("utf-8-sig") + CLIENT.pem.encode("utf-8-sig")) == CA.pem + CLIENT.pem


@pytest.mark.parametrize(
    ("parse", "content", "cause"),
    [
        (parse_password, b"\r\n", "is empty"),
        (parse_password, b"caf\xe9", "is not text"),
        (parse_password, "s3cret".encode("utf-16-le"), "is not text"),
        (parse_token, b"Bearer s3cret", "must contain only the token"),
        (parse_certificates, b"", "is empty"),
        (parse_certificates, CA.parsed.public_bytes(Encoding.DER)[:-1], "has no certificate in the format PEM"),
        (parse_certificates, CA.pem[:200].encode(), "is cut off"),
        (parse_certificates, (CA.pem[:200] + "\n" + CA.pem).encode(), "is cut off"),
        (parse_certificates, f"# CA {' '.join(CA.pem.split())}".encode(), "has no certificate, except in lines that"),
        (parse_certificates, CA.key_pem.encode(), "has no certificate, but a block PRIVATE KEY"),
        (parse_private_key, CA.pem.encode(), "has no private key, but a block CERTIFICATE"),
        (parse_private_key, encrypt(PrivateFormat.PKCS8), "has a private key with a passphrase"),
        (parse_private_key, encrypt(PrivateFormat.TraditionalOpenSSL), "has a private key with a passphrase"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_an_unusable_file_is_named_with_the_cause_and_without_its_content(parse, content, cause):
    with pytest.raises(UnusableFile, match=f"^the/file {cause}") as raised:
        Content("the/file", content).parse(parse)
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    ("chain", "key", "message"),
    [
        (damage(CLIENT.pem), CLIENT.key_pem.encode(), "tls.crt has a damaged certificate"),
        (CLIENT.pem.encode(), damage(CLIENT.key_pem), "tls.key has a private key that is damaged"),
        (
            CLIENT.pem.encode(),
            CA.key_pem.encode(),
            "the key in tls.key is not that of the first certificate in tls.crt",
        ),
    ],
    ids=["certificate", "key", "pair"],
)
def test_of_a_certificate_and_its_key_the_broken_file_is_named(chain, key, message):
    with pytest.raises(UnusableFile, match=f"^{message}"):
        load_key_pair(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), Content("tls.crt", chain), Content("tls.key", key))


def test_a_context_trusts_only_the_given_cas_also_without_files_in_memory(monkeypatch):
    for _ in range(2):
        context = create_client_context(Content("ca.crt", PEM_FORMS["UTF-16"](CA.pem)))
        assert context.get_ca_certs(binary_form=True) == [CA.parsed.public_bytes(Encoding.DER)]
        monkeypatch.delattr(os, "memfd_create", raising=False)


def test_a_path_that_is_no_readable_file_is_named(tmp_path):
    with pytest.raises(FileNotFoundError, match="missing can't be read: No such file"):
        read_file(tmp_path / "missing")
    with pytest.raises(UnusableFile, match="can't be read: Is a directory"):
        read_file(tmp_path)
    with pytest.raises(UnusableFile, match="/dev/zero is larger than 64 MiB"):
        read_file(Path("/dev/zero"))

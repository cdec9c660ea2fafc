"""The configuration of TLS and SASL, and changes of its files."""

from dataclasses import replace
from pathlib import Path

import pytest

from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.librdkafka import build_properties
from sharedlogkv.kafka.login import Login, Password, Tls
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity, TokenEndpoint
from tests.support.certificates import create_authority, issue
from tests.support.saved_forms import PEM_FORMS, SAVED_FORMS

FILE = Path("file")
OAUTH = KafkaSecurity(True, None, None, None, "OAUTHBEARER", "shop", FILE, TokenEndpoint("https://login"))


def sasl(password_file: Path, mechanism: str = "SCRAM-SHA-512") -> KafkaSecurity:
    return KafkaSecurity(tls=False, sasl_mechanism=mechanism, sasl_username="alice", sasl_password_file=password_file)


@pytest.mark.parametrize(
    ("security", "protocol"),
    [
        (PLAINTEXT, "PLAINTEXT"),
        (sasl(FILE), "SASL_PLAINTEXT"),
        (KafkaSecurity(tls=True), "SSL"),
        (KafkaSecurity(True, FILE, FILE, FILE, "PLAIN", "alice", FILE), "SASL_SSL"),
    ],
)
def test_a_consistent_configuration_is_accepted(security: KafkaSecurity, protocol: str) -> None:
    assert list(security.contradictions()) == []
    assert security.for_brokers("kafka:9092", [protocol]) == security


@pytest.mark.parametrize(
    ("security", "words"),
    [
        (KafkaSecurity(ca_file=FILE), "TLS is not switched on"),
        (KafkaSecurity(tls=True, certificate_file=FILE), "only of use together"),
        (KafkaSecurity(tls=True, key_file=FILE), "only of use together"),
        (KafkaSecurity(sasl_username="alice"), "a mechanism, a user name and the file of a password"),
        (KafkaSecurity(sasl_mechanism="SCRAM-SHA-512", sasl_username="alice"), "a mechanism, a user name and the file"),
        (sasl(FILE, "PLAIN"), "PLAIN without TLS"),
        (replace(OAUTH, tls=False), "OAUTHBEARER without TLS"),
        (replace(OAUTH, token_endpoint=None), "exactly one source"),
        (replace(OAUTH, sasl_mechanism="PLAIN"), "need --kafka-sasl-mechanism OAUTHBEARER"),
        (replace(OAUTH, token_endpoint=TokenEndpoint("http://login")), "must begin with https://"),
    ],
)
def test_a_contradiction_in_the_configuration_is_reported(security: KafkaSecurity, words: str) -> None:
    (told,) = security.contradictions()
    assert words in told


@pytest.mark.parametrize("form", PEM_FORMS)
@pytest.mark.asyncio
async def test_the_credentials_are_the_same_for_every_saved_form(tmp_path: Path, form: str) -> None:
    ca = create_authority()
    client = issue(ca)
    files = [tmp_path / name for name in ("ca", "certificate", "key", "password")]
    for file, text in zip(files, (ca.pem, client.pem, client.key_pem), strict=False):
        file.write_bytes(PEM_FORMS[form](text))
    files[3].write_bytes(SAVED_FORMS.get(form, str.encode)(" secret "))
    security = KafkaSecurity(True, *files[:3], "PLAIN", "alice", files[3])
    assert security.read() == Login(Tls(ca.pem, client.pem, client.key_pem), Password("PLAIN", "alice", " secret "))
    assert len((await security.read_credentials()).context.get_ca_certs()) == 1


@pytest.mark.asyncio
async def test_a_plain_connection_needs_no_properties_and_no_credentials() -> None:
    assert build_properties(PLAINTEXT.read()) == {}
    assert await PLAINTEXT.read_credentials() == Credentials()


@pytest.mark.asyncio
async def test_a_key_with_a_passphrase_is_an_error_and_does_not_ask_on_the_terminal(tmp_path: Path) -> None:
    encrypted = tmp_path / "both.pem"
    key = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"
    encrypted.write_text(issue(None).pem + key)
    with pytest.raises(OSError, match=f"{encrypted} has a private key with a passphrase"):
        await KafkaSecurity(tls=True, certificate_file=encrypted, key_file=encrypted).read_credentials()

"""Our connections and librdkafka's trust the same brokers as Kafka's Java client."""

import os
import socket
import ssl
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path

import pytest
import uvloop
from confluent_kafka.admin import AdminClient

from sharedlogkv.kafka.cluster.address import Address
from sharedlogkv.kafka.cluster.credentials import Credentials
from sharedlogkv.kafka.cluster.handshake import connect
from sharedlogkv.kafka.librdkafka import build_properties
from sharedlogkv.kafka.login import Login, Tls
from sharedlogkv.kafka.trust import load_context
from sharedlogkv.network.sockets import name_for_tls
from sharedlogkv.network.steps import StepFailed
from tests.support.broker_certificates import Case, list_chain_cases, list_name_cases, omit, present
from tests.support.certificates import create_authority, issue

CHAINS, NAMES = list_chain_cases(), list_name_cases()


def judge(case: Case, tls: Tls, client_ca: str | None = None) -> tuple[bool, bool]:
    """Return whether our connection sends a request, and whether librdkafka does."""

    async def read_credentials() -> Credentials:
        return Credentials(Login(tls), load_context(tls))

    with present(case.chain, client_ca) as (port, ours), pytest.raises(StepFailed):  # The server answers no request.
        uvloop.run(connect(Address(case.host, port), read_credentials=read_credentials))
    with present(case.chain, client_ca) as (port, theirs):
        settings = {"bootstrap.servers": f"{case.host}:{port}", "log_level": 0, "reconnect.backoff.ms": 0}
        with AdminClient(build_properties(Login(tls)) | settings):
            return any(ours.queue), theirs.get(timeout=60)


@pytest.mark.parametrize("name", CHAINS)
def test_a_chain_gets_the_verdict_of_java(name: str) -> None:
    case = CHAINS[name]
    needs_flag = name == "only the broker's certificate"  # librdkafka can't set OpenSSL's PARTIAL_CHAIN
    assert judge(case, Tls(case.ca)) == (case.is_accepted, case.is_accepted and not needs_flag)


@pytest.mark.parametrize("case", NAMES.values(), ids=NAMES)
def test_a_name_gets_the_verdict_of_java(case: Case) -> None:
    context, name = load_context(Tls(case.ca)), name_for_tls(case.host)
    verdict = nullcontext() if case.is_accepted else pytest.raises(ssl.SSLError, match="Hostname mismatch")
    with present(case.chain) as (port, _), socket.create_connection(("127.0.0.1", port)) as plain, verdict:
        context.wrap_socket(plain, server_hostname=name).close()


def test_both_follow_brokers_that_change_between_cas_of_one_name() -> None:
    old, new = (omit("KeyIdentifier", create_authority()) for _ in range(2))
    for issuer in (old, new, old):
        case = Case([omit("KeyIdentifier", issue(issuer), issuer)], [new, old])
        assert judge(case, Tls(case.ca)) == (True, True)


def test_the_bundle_completes_the_chain_of_a_lone_client_certificate() -> None:
    root = create_authority("root")
    upper = create_authority("upper", issuer=root)
    lower = create_authority("lower", issuer=upper)
    case, user = Case([issue(root)], [root, upper, lower]), issue(lower)
    assert judge(case, Tls(case.ca, user.pem, user.key_pem), root.pem) == (True, True)


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """The empty folder of the system's CAs."""
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "bundle.pem"))
    monkeypatch.setenv("SSL_CERT_DIR", f"{tmp_path}/missing:{tmp_path}")
    load_context.cache_clear()
    yield tmp_path
    load_context.cache_clear()


@pytest.mark.parametrize(("file", "is_trusted"), [("bundle.pem", True), ("e01009c6.0", True), ("other.pem", False)])
def test_both_find_the_same_cas_of_the_system(system: Path, file: str, is_trusted: bool) -> None:
    """In a folder, OpenSSL finds a CA by the hash of its name."""
    case = CHAINS["only the issuing CA"]
    (system / file).write_text(case.ca)
    assert judge(case, Tls()) == (is_trusted, is_trusted)


def test_the_file_for_librdkafka_ends_with_the_properties() -> None:
    properties = build_properties(Login(Tls(create_authority().pem)))
    path = Path(os.fsdecode(properties["ssl.ca.location"].encode()))  # a copy of the text
    assert "CERTIFICATE" in path.read_text()
    del properties
    assert not path.exists()

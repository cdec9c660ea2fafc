"""With Secrets in the form that Strimzi gives them, the stores of the example log in. Strimzi itself does not run."""

import base64
import secrets
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import pkcs12

from sharedlogkv_operator.clients.kafka import ConfluentAdmin
from sharedlogkv_operator.core.model.kafka_login import StoreLogin, build_login
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.core.records import Entry, Position
from sharedlogkv_replica.log.kafka.log import KafkaLog, parse_location
from tests.support.certificates import Certificate, create_authority, issue
from tests.support.log.fenced_contract import claim
from tests.support.log.kafka import KafkaSite
from tests.support.log.secured_kafka import SecuredKafka, User
from tests.support.log.site import read_to
from tests.support.strimzi import LOGINS, list_acls, mount_login, parse_spec, read_example

pytestmark = [pytest.mark.asyncio, pytest.mark.secured]

Entries = dict[str, bytes]


def build_pkcs12(prefix: str, certificate: Certificate, key: Any = None) -> Entries:
    password = secrets.token_hex(16).encode()
    encryption = serialization.BestAvailableEncryption(password)
    bundle = pkcs12.serialize_key_and_certificates(prefix.encode(), key, certificate.parsed, None, encryption)
    return {f"{prefix}.p12": bundle, f"{prefix}.password": password}


def create_user(kafka: SecuredKafka, authority: Certificate, user: dict[str, Any]) -> tuple[str, str, Entries]:
    """Act as Strimzi's User Operator. Return the principal, the listener, and the entries of the Secret."""
    name = user["metadata"]["name"]
    if user["spec"]["authentication"]["type"] == "tls":
        own = issue(authority, name, names=(), key=rsa.generate_private_key(65537, 2048))
        texts = {"ca.crt": create_authority("clients-ca v0").pem, "user.crt": own.pem, "user.key": own.key_pem}
        entries = {key: text.encode() for key, text in texts.items()}
        return f"User:CN={name}", kafka.ssl, {**entries, **build_pkcs12("user", own, own.key)}
    password = secrets.token_hex(16)
    kafka.set_password(name, password, user["spec"]["authentication"]["type"].upper())
    jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{name}" password="{password}";'
    return f"User:{name}", kafka.sasl, {"password": password.encode(), "sasl.jaas.config": jaas.encode()}


@pytest.mark.parametrize("login", LOGINS)
async def test_the_operator_and_a_leader_work_with_strimzis_secrets(
    secured_kafka: SecuredKafka, site: KafkaSite, tmp_path: Path, login: str
) -> None:
    user, store = read_example(login)
    kafka, ca = parse_spec(store).kafka, secured_kafka.ca
    key = serialization.load_pem_private_key(ca.with_suffix(".key").read_bytes(), None)
    authority = Certificate(x509.load_pem_x509_certificate(ca.read_bytes()), key)
    principal, servers, of_user = create_user(secured_kafka, authority, user)
    cluster = user["metadata"]["labels"]["strimzi.io/cluster"]
    # Strimzi is replacing its CA, and the brokers still use the former one.
    cas = {"ca.crt": create_authority("cluster-ca v1").pem.encode(), "ca-2027-01-31T10-00-00Z.crt": ca.read_bytes()}
    entries = {
        f"{cluster}-cluster-ca-cert": {**cas, **build_pkcs12("ca", authority)},
        user["metadata"]["name"]: of_user,
    }
    security = parse_config(["--log=memory:"], mount_login(kafka, entries, tmp_path)).kafka_security
    secured_kafka.grant(User(principal, servers, security), site.topic, list_acls(user))

    objects = {
        name: {"data": {key: base64.b64encode(value).decode() for key, value in data.items()}}
        for name, data in entries.items()
    }
    admin = ConfluentAdmin(
        servers, metrics=Metrics(), login=StoreLogin(build_login(kafka, objects)), request_seconds=30
    )
    try:
        observed = await admin.describe_topic(site.topic)
    finally:
        await admin.close()

    location = parse_location(f"kafka://{servers}/{site.topic}")
    log = site.keep(KafkaLog(location, expected_id=observed.id, security=security, query_timeout_seconds=30))
    await log.open()
    writer = log.fenced_writer()
    await claim(writer)
    offset = await writer.append([Entry(b"key", b"value")], timeout_seconds=30)
    assert (await read_to(log, Position(offset + 1)))[-1] == (offset, b"key", b"value", None)

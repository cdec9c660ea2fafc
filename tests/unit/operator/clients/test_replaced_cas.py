"""The operator and the pods trust the same CAs while Strimzi replaces one."""

import base64
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec import structs

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.login import Login
from sharedlogkv_operator.clients.store_logins import _parse_login
from sharedlogkv_operator.core.children.kafka_settings import build_environment
from sharedlogkv_operator.core.errors import KafkaRefused
from sharedlogkv_operator.core.model.kafka_login import build_login
from sharedlogkv_operator.core.model.kafka_spec import KafkaSpec, PropertiesFile, SecretKey
from sharedlogkv_replica.config import parse_config
from tests.support.certificates import create_authority, issue
from tests.support.strimzi import LOGINS, Secrets, mount_login, parse_spec, read_example

OLD, NEW, OTHER = (create_authority(name) for name in ("v0", "v1", "other"))
USER = issue(OTHER)
CA_SECRET, REPLACED = "my-cluster-cluster-ca-cert", "ca-2027-01-31T10-00-00Z.crt"
SPECS = {
    **{name: parse_spec(read_example(name)[-1]).kafka for name in LOGINS},
    "properties": KafkaSpec("kafka:9093", client_properties_secret_ref=PropertiesFile(CA_SECRET)),
}


def build_secrets(cas: dict[str, str]) -> Secrets:
    others = dict.fromkeys(("tls.crt", "ca-clients.crt", "client.crt", "password", f"{REPLACED}.bak"), OTHER.pem)
    others["client.properties"] = "security.protocol=SSL\nssl.truststore.location=/certs/ca.crt"
    user = {"password": "secret", "ca.crt": OTHER.pem, "user.crt": USER.pem, "user.key": USER.key_pem}
    texts = {CA_SECRET: others | cas, "prices": user}
    return {name: {key: text.encode() for key, text in entries.items()} for name, entries in texts.items()}


def read_in_operator(kafka: KafkaSpec, secrets: Secrets) -> Login:
    objects = {
        name: {"data": {key: base64.b64encode(data).decode() for key, data in entries.items()}}
        for name, entries in secrets.items()
    }
    if file := kafka.client_properties_secret_ref:
        return _parse_login(objects[file.name], file, kafka.bootstrap_servers).login
    return build_login(kafka, objects)


def read_trusted(kafka: KafkaSpec, secrets: Secrets, folder: Path) -> str:
    login = parse_config(["--log=memory:"], mount_login(kafka, secrets, folder)).kafka_security.read()
    assert login == read_in_operator(kafka, secrets)
    return login.tls.ca


def change_tls(**fields: object) -> KafkaSpec:
    return structs.replace(SPECS["tls"], tls=structs.replace(SPECS["tls"].tls, **fields))


@pytest.mark.parametrize("kafka", SPECS.values(), ids=SPECS)
def test_a_replaced_ca_is_trusted_until_its_entry_is_removed(kafka: KafkaSpec, tmp_path: Path) -> None:
    for cas in ({"ca.crt": OLD.pem}, {"ca.crt": NEW.pem, REPLACED: OLD.pem}, {"ca.crt": NEW.pem}):
        assert read_trusted(kafka, build_secrets(cas), tmp_path) == "".join(cas.values())


@pytest.mark.parametrize("kafka", SPECS.values(), ids=SPECS)
def test_a_ca_may_be_binary(kafka: KafkaSpec, tmp_path: Path) -> None:
    secrets = build_secrets({})
    secrets[CA_SECRET]["ca.crt"] = NEW.parsed.public_bytes(Encoding.DER)
    assert read_trusted(kafka, secrets, tmp_path) == NEW.pem


def test_a_replaced_ca_is_found_before_the_kubelet_has_linked_it(tmp_path: Path) -> None:
    variables = mount_login(SPECS["tls"], build_secrets({"ca.crt": NEW.pem, REPLACED: OLD.pem}), tmp_path)
    (tmp_path / REPLACED).unlink()
    assert parse_config(["--log=memory:"], variables).kafka_security.read().tls.ca == NEW.pem + OLD.pem


def test_without_the_field_only_the_named_entries_are_mounted(tmp_path: Path) -> None:
    secrets = build_secrets({"ca.crt": NEW.pem, REPLACED: OLD.pem, "ca.key": NEW.key_pem})
    assert read_trusted(change_tls(trust_replaced_cas=False), secrets, tmp_path) == NEW.pem
    assert {path.name for path in tmp_path.glob("[!.]*")} == {"ca.crt", "client.crt", "client.key"}


def test_the_field_changes_no_variable_so_older_images_still_start() -> None:
    assert build_environment(SPECS["tls"]) == build_environment(change_tls(trust_replaced_cas=False))


def test_the_named_entry_wins_over_the_secrets_own_ca_crt(tmp_path: Path) -> None:
    secrets = build_secrets({"ca.crt": OTHER.pem, "root.pem": NEW.pem, REPLACED: OLD.pem})
    kafka = change_tls(ca_secret_ref=SecretKey(CA_SECRET, "root.pem"))
    assert read_trusted(kafka, secrets, tmp_path) == NEW.pem + OLD.pem


@pytest.mark.parametrize("entry", ["ca.key", "combined.pem"])
def test_a_secret_with_a_foreign_private_key_is_refused(entry: str) -> None:
    with pytest.raises(KafkaRefused, match=f"the entry {entry} .* has a private key"):
        read_in_operator(SPECS["tls"], build_secrets({"ca.crt": NEW.pem, entry: NEW.key_pem}))


def test_the_clients_own_key_may_share_the_secret(tmp_path: Path) -> None:
    kafka = change_tls(ca_secret_ref=SecretKey("prices", "ca.crt"))
    assert read_trusted(kafka, build_secrets({}), tmp_path) == OTHER.pem


def test_a_damaged_entry_is_named(tmp_path: Path) -> None:
    secrets = build_secrets({"ca.crt": NEW.pem, REPLACED: OLD.pem[:99]})
    with pytest.raises(KafkaRefused, match=f"{REPLACED} .* is cut off"):
        read_in_operator(SPECS["tls"], secrets)
    with pytest.raises(UnusableFile, match=f"{REPLACED} is cut off"):
        read_trusted(SPECS["tls"], secrets, tmp_path)

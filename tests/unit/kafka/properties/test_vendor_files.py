"""Files in the shapes that the services hand out, also after an editor or a program has saved them."""

import re
from pathlib import Path

import javaproperties
import pytest
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12

from sharedlogkv.kafka.login import (
    AwsIam,
    ClientSecret,
    Encoding,
    Google,
    Login,
    OAuthBearer,
    OAuthClient,
    Password,
    Tls,
)
from tests.support.certificates import create_authority, issue
from tests.support.client_properties import SECRET, parse
from tests.support.saved_forms import SAVED_FORMS

FOLDER = Path(__file__).with_name("files")
CA = (FOLDER / "keytool-ca.pem").read_text()
CLIENT = issue(create_authority())
FILES = {
    "ca.pem": CA,
    "service.cert": CLIENT.pem,
    "service.key": CLIENT.key_pem,
    "client.truststore.jks": (FOLDER / "keytool-truststore.p12").read_bytes(),
    "client.keystore.p12": pkcs12.serialize_key_and_certificates(
        b"service_key", CLIENT.key, CLIENT.parsed, None, BestAvailableEncryption(b"s3cret")
    ),
}

TOKEN_URL = "https://login.example/oauth2/token"
API_KEY = Login(Tls(), Password("PLAIN", "KEY7", "s3cret/Ab+9="))
POOL = Login(
    Tls(),
    OAuthBearer(
        OAuthClient(TOKEN_URL, "shop", ClientSecret("s3cret", (Encoding.NONE, Encoding.URL)), "kafka"),
        (("logicalCluster", "lkc-1"), ("identityPoolId", "pool-1")),
    ),
)
CERTIFICATE = Login(Tls(CA, CLIENT.pem, CLIENT.key_pem))
CONNECTION_STRING = "Endpoint=sb://shop.servicebus.example/;SharedAccessKeyName=shop;SharedAccessKey=s3cret="
LOGINS = {
    "aiven-java": CERTIFICATE,
    "aiven-kcat": CERTIFICATE,
    "confluent-java": API_KEY,
    "confluent-librdkafka": API_KEY,
    "confluent-oauth-java": POOL,
    "confluent-oauth-librdkafka": POOL,
    "event-hubs": Login(Tls(), Password("PLAIN", "$ConnectionString", CONNECTION_STRING)),
    "google-oauth": Login(Tls(), OAuthBearer(Google())),
    "msk-iam": Login(Tls(), OAuthBearer(AwsIam())),
    "msk-iam-role": Login(
        Tls(), OAuthBearer(AwsIam(None, "arn:aws:iam::123456789012:role/shop", "prices", sts_region="eu-west-1"))
    ),
    "redpanda": Login(Tls(), Password("SCRAM-SHA-256", "shop", "s3cret")),
    "strimzi-oauth": Login(
        Tls(CA),
        OAuthBearer(OAuthClient(TOKEN_URL, "shop", ClientSecret("s3cret", (Encoding.URL, Encoding.NONE)), None, CA)),
    ),
}


def separate_with(separator: str):
    return lambda text: re.sub(r"(?m)^([a-z.]+) ?= ?", rf"\1{separator}", text).encode()


FORMS = {
    **SAVED_FORMS,
    "colons": separate_with(": "),
    "blanks": separate_with(" "),
    "tabs": separate_with("\t=\t"),
    "values on the next line": lambda text: re.sub(r"(?m)^([a-z.]+) ?= ?(?!\\| \\)", "\\1=\\\\\n  ", text).encode(),
    "values in two parts": lambda text: re.sub(r"(?m)^([a-z.]+ ?= ?\w\w)", "\\1\\\\\n    ", text).encode(),
    "trailing blanks": lambda text: text.replace("\n", " \t\n").encode(),
    "indented": lambda text: re.sub(r"(?m)^", "    ", text).encode(),
    "comments in Latin-1": lambda text: f"! Société \\\n{text}".encode("latin-1"),
    "stored by Java": lambda text: javaproperties.dumps(javaproperties.loads(text)).encode("latin-1"),
}


def read(name: str) -> str:
    return (FOLDER / f"{name}.properties").read_text()


@pytest.mark.parametrize("name", sorted(path.stem for path in FOLDER.glob("*.properties")))
def test_a_file_gives_its_login_in_every_saved_form(name: str) -> None:
    properties = parse(read(name), FILES)
    assert properties.login == LOGINS[name]
    assert SECRET not in repr(properties)
    for form, save in FORMS.items():
        assert parse(save(read(name)), FILES) == properties, form


def test_the_brokers_the_client_id_and_the_ignored_settings_are_named() -> None:
    properties = parse(read("confluent-java"))
    assert properties.bootstrap_servers == "pkc-1.eu-west-1.aws.confluent.example:9092"
    assert properties.client_id == "ccloud-java-client-5e1f"
    assert properties.ignored == (
        *("client.dns.lookup", "session.timeout.ms", "acks"),
        *("schema.registry.url", "basic.auth.credentials.source", "basic.auth.user.info"),
    )


def test_the_needed_files_are_named() -> None:
    properties = parse(read("aiven-java"), FILES)
    assert properties.files == ("/opt/aiven/client.truststore.jks", "/opt/aiven/client.keystore.p12")
    assert (properties.bootstrap_servers, properties.client_id, properties.ignored) == (None, None, ("ssl.protocol",))

"""`check-kafka` with a `client.properties`, and the spec that it prints."""

import base64
import os
import re
import shlex
import threading
from pathlib import Path

import jsonschema
import msgspec
import pytest
import yaml

from sharedlogkv.api.names import KAFKA_AUDIENCES
from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv_operator.core.model.kafka_login import build_login
from sharedlogkv_operator.core.model.kafka_spec import KafkaSpec
from sharedlogkv_replica.errors import ConfigError
from sharedlogkv_replica.kafka_check import command
from sharedlogkv_replica.kafka_check.results import ALL_MODES, LEADER, WRITERS, Outcome, Result, Unconfirmed
from sharedlogkv_replica.kafka_check.store_spec import describe_store, plan_login
from tests.support.certificates import create_authority, issue
from tests.support.client_properties import SECRET
from tools.project import REPOSITORY

FILES = Path(__file__).parent / "properties/files"
MSK = "b-1.shop.abc.c2.kafka.eu-west-1.amazonaws.com:9098"
ROLE = "arn:aws:iam::123456789012:role/shop"
PROVIDER = "projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"
OAUTH = "kafka --kafka-tls=true --kafka-sasl-mechanism=OAUTHBEARER"
COPIES = Result("copies", Outcome.OK, "", fields={"topic": {"replicationFactor": 3, "minInSyncReplicas": 2}})


def forbid_unknown_fields(schema: object) -> object:
    if not isinstance(schema, dict) or schema.get("x-kubernetes-preserve-unknown-fields"):
        return schema
    closed = {"additionalProperties": False} if schema.get("type") == "object" and "properties" in schema else {}
    return {key: forbid_unknown_fields(value) for key, value in schema.items()} | closed


@pytest.fixture(scope="module")
def validator() -> jsonschema.Draft4Validator:
    crd = yaml.load((REPOSITORY / "crds/sharedlogkvs.sharedlog.dev.yaml").read_text(), yaml.CSafeLoader)
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    return jsonschema.Draft4Validator(forbid_unknown_fields(schema))


@pytest.fixture(autouse=True)
def credentials(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Work in a folder with the files that the tests name."""
    monkeypatch.chdir(tmp_path)
    ca = create_authority()
    client = issue(ca)
    files = {"ca.pem": ca.pem, "service.cert": client.pem, "service.key": client.key_pem, "my secret": SECRET}
    files |= {path.name: path.read_text() for path in FILES.glob("*.properties")}
    files["msk-ca.properties"] = files["msk-iam.properties"] + "ssl.truststore.location=ca.pem"
    files["token.properties"] = (
        "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:my%20secret"
    )
    for name, text in files.items():
        Path(name).write_text(text)


def parse_target(words: str):
    return command.parse_target(shlex.split(words), {}, program="p")


def describe(words: str, *results: Result) -> str:
    target = parse_target(words)
    return "\n".join(describe_store(target, plan_login(target), [COPIES, *results]))


def read_spec(output: str) -> dict:
    return yaml.safe_load(output[output.index("\nspec:") :])["spec"]


def read_secret(output: str) -> dict[str, str]:
    """Return the file of each key in the printed command."""
    words = shlex.split(output.split("\n\n")[1]) if "create secret" in output else []
    return dict(word.split("=", 2)[1:] for word in words if word.startswith("--from-file="))


def list_marked(output: str) -> list[str]:
    return re.findall(r"^ +([\w.]+): .* # EDIT: ", output, re.MULTILINE)


@pytest.mark.parametrize(
    "words",
    [
        "kafka",
        "[2001:db8::1]:9093,10.0.0.1 --kafka-tls=true",
        (
            "kafka --kafka-tls=true --kafka-ca-file=ca.pem --kafka-certificate-file=service.cert "
            "--kafka-key-file=service.key"
        ),
        "kafka --kafka-sasl-mechanism=SCRAM-SHA-512 --kafka-sasl-username=no --kafka-sasl-password-file='my secret'",
        (
            f"{OAUTH} --kafka-oauth-token-url=login.example/t --kafka-oauth-audience=urn:kafka "
            "--kafka-oauth-scope='a b' --kafka-oauth-ca-file=ca.pem "
            "--kafka-sasl-username=0123 --kafka-sasl-password-file='my secret' --kafka-sasl-extensions=pool=p-1"
        ),
    ],
)
def test_the_operator_logs_in_with_the_printed_spec_as_the_check_did(words: str, validator) -> None:
    output = describe(words)
    spec = read_spec(output)
    validator.validate(spec)
    assert (list_marked(output), SECRET in output) == ([], False)
    data = {key: base64.b64encode(Path(path).read_bytes()).decode() for key, path in read_secret(output).items()}
    kafka = msgspec.convert(add_defaults(spec, validator.schema)["kafka"], KafkaSpec)
    assert build_login(kafka, {"kafka-login": {"data": data}}) == parse_target(words).security.read()


def add_defaults(value: object, schema: dict) -> object:
    if not isinstance(value, dict) or "properties" not in schema:
        return value
    fields = schema["properties"]
    defaults = {name: field["default"] for name, field in fields.items() if "default" in field}
    return defaults | {name: add_defaults(each, fields[name]) for name, each in value.items()}


def test_a_properties_file_goes_into_a_secret_with_the_files_that_it_names(validator) -> None:
    output = describe("--command-config strimzi-oauth.properties --bootstrap-server kafka:9093")
    validator.validate(read_spec(output))
    assert read_spec(output) == {
        "kafka": {"bootstrapServers": "kafka:9093", "clientPropertiesSecretRef": {"name": "kafka-login"}},
        "topic": {"replicationFactor": 3, "minInSyncReplicas": 2},
    }
    assert read_secret(output) == {"client.properties": "strimzi-oauth.properties", "ca.pem": "ca.pem"}
    assert (list_marked(output), SECRET in output) == ([], False)


@pytest.mark.parametrize(
    ("words", "marked", "audience"),
    [
        (f"{MSK} --command-config msk-iam.properties", ["roleArn"], "sts.amazonaws.com"),
        (f"{MSK} --command-config msk-ca.properties", ["name", "roleArn"], "sts.amazonaws.com"),
        ("--command-config google-oauth.properties", ["workloadIdentityProvider", "serviceAccountEmail"], "//iam"),
        (
            (
                "--command-config google-oauth.properties --kafka-token-file=token "
                f"--kafka-google-workload-identity-provider={PROVIDER}"
            ),
            ["serviceAccountEmail"],
            f"//iam.googleapis.com/{PROVIDER}",
        ),
        (f"{OAUTH} --kafka-token-file=token", ["audience"], "AUDIENCE"),
        (
            f"{OAUTH} --kafka-oauth-token-url=login.example --kafka-oauth-client-assertion-file=token",
            ["audience"],
            "AUDIENCE",
        ),
    ],
)
def test_a_login_without_a_password_marks_what_the_check_cannot_know(
    words: str, marked: list[str], audience: str, validator
) -> None:
    output = describe(words)
    validator.validate(read_spec(output))
    assert list_marked(output) == [*marked, "serviceAccountName"]
    assert f"kubectl annotate serviceaccount kafka-store {KAFKA_AUDIENCES}={audience}" in output
    assert "after you have settled each comment with EDIT" in output
    assert ("\n# EDIT: " in output) == (audience in ("AUDIENCE", "//iam")), "a command has a placeholder"
    if "workloadIdentityProvider" not in marked:
        kafka = msgspec.convert(add_defaults(read_spec(output), validator.schema)["kafka"], KafkaSpec)
        assert f"={kafka.audience}\n" in output


def test_the_role_of_the_file_and_the_region_of_the_option_are_printed() -> None:
    output = describe("kafka --command-config msk-iam-role.properties --kafka-aws-region=us-east-1")
    assert read_spec(output)["kafka"]["sasl"]["awsIam"] == {"roleArn": ROLE, "region": "us-east-1"}


def test_a_token_that_expires_a_local_broker_and_a_prefix_are_marked() -> None:
    output = describe("localhost --command-config token.properties --prefix shop.")
    assert list_marked(output) == ["bootstrapServers", "name", "name"]
    assert (read_secret(output)["my_secret"], read_spec(output)["topic"]["name"]) == ("my secret", "shop.NAME")


def test_the_fields_of_all_results_are_merged(validator) -> None:
    declared = {"topic": {"declaredConfig": {"unclean.leader.election.enable": Unconfirmed("false", "ask")}}}
    slow = {"leader": {"leaseSeconds": 6}, "podTemplate": {"env": [{"name": "A", "value": "9"}]}}
    results = [Result("", Outcome.WARNING, "", fields=fields) for fields in (declared, slow)]
    output = describe(f"{MSK} --command-config msk-iam.properties", *results)
    spec = read_spec(output)
    validator.validate(spec)
    assert spec["topic"] == {**COPIES.fields["topic"], "declaredConfig": {"unclean.leader.election.enable": "false"}}
    assert spec["podTemplate"] == {"env": [{"name": "A", "value": "9"}], "serviceAccountName": "kafka-store"}
    assert spec["leader"] == {"leaseSeconds": 6}
    assert "unclean.leader.election.enable" in list_marked(output)


def test_the_spec_has_the_best_write_mode_that_works_or_is_not_printed(validator) -> None:
    for modes, best in ((LEADER, "Leaderless"), (WRITERS, "ReadOnly")):
        spec = read_spec(describe("kafka", Result("", Outcome.FAILED, "", modes, {"leader": {"leaseSeconds": 6}})))
        validator.validate(spec)
        assert (spec["writeMode"], "leader" in spec, "name" in spec["topic"]) == (best, False, best == "ReadOnly")
    for outcome in (Outcome.FAILED, Outcome.SKIPPED):
        assert describe("kafka", Result("", outcome, "", ALL_MODES)) == ""


@pytest.mark.parametrize(
    ("words", "servers", "client_id"),
    [
        ("", "pkc-1.eu-west-1.aws.confluent.example:9092", "ccloud-java-client-5e1f"),
        ("a:1", "a:1", "ccloud-java-client-5e1f"),
        ("--bootstrap-server SASL_SSL://a:1 --kafka-client-id mine", "a:1", "mine"),
    ],
)
def test_the_command_line_wins_over_the_file(words: str, servers: str, client_id: str) -> None:
    target = parse_target(f"--command-config confluent-java.properties {words}")
    assert (target.location.bootstrap_servers, target.client_id) == (servers, client_id)
    line = command.describe_properties(target, target.security.read_properties())
    assert ("a:1 of the command line replaces its bootstrap.servers" in line) == bool(words)


def test_properties_from_a_pipe_must_be_saved_before_the_printed_command() -> None:
    os.mkfifo("pipe")
    threading.Thread(target=Path("pipe").write_text, args=["bootstrap.servers=kafka"], daemon=True).start()
    output = describe(f"--command-config {Path('pipe').absolute()}")
    assert read_secret(output) == {"client.properties": "client.properties"}
    assert "# EDIT: put the checked properties into the file client.properties\n" in output


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("a --bootstrap-server b", "not allowed with"),
        ("--bootstrap-server a --bootstrap-server b", "has the two values a and b"),
        ("a --command-config x --kafka-client-properties-file y", "has the two values x and y"),
        ("redpanda.properties", "is the file redpanda.properties; give it with --command-config"),
        ("--bootstrap-server a:0", "--bootstrap-server has the broker 'a:0'"),
        ("--command-config msk-iam.properties", "give the BROKERS with --bootstrap-server"),
        ("a --command-config absent", "absent can't be read"),
        ("a --command-config aiven-java.properties", "aiven-java.properties, line 5: ssl.keystore.location can't"),
        ("a --command-config redpanda.properties --kafka-tls=true --kafka-sasl-username=a", "remove --kafka-tls, --k"),
        ("a --command-config redpanda.properties --kafka-aws-region=eu-west-1", "need a login to that cloud"),
        ("a --command-config redpanda.properties --kafka-token-file=token", "need a login to that cloud"),
        ("SASL_SSL://a --command-config aiven-kcat.properties", "the broker has the prefix SASL_SSL://"),
        ("a --command-config msk-iam.properties", "give it with --kafka-aws-region"),
        (f"{MSK} --command-config msk-iam.properties --kafka-ambient-identity=false", "needs --kafka-token-file"),
    ],
)
def test_an_unusable_combination_is_refused(
    words: str, message: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("AWS_REGION", "AWS_DEFAULT_REGION"):
        monkeypatch.delenv(name, raising=False)
    with pytest.raises((SystemExit, ConfigError, UnusableFile)) as raised:
        parse_target(words)
    assert message in f"{raised.value}{capsys.readouterr().err}"

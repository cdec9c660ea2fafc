"""The two programs meet in environment variables, ports, paths and the /status document, and nowhere else.

They never import each other, so this is the one place that imports both, and holds each to what the other relies on.
"""

import hashlib
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from sharedlogkv.api import names
from sharedlogkv.api.status import OwnershipStatus
from sharedlogkv.kafka.login import MECHANISMS, AwsIam, Google
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.access.access_file import Issuer, build_access_file
from sharedlogkv_operator.core.autoscaler.observation import read_sample
from sharedlogkv_operator.core.children import manifests
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.core.model.resource import StartSource, parse_resource
from sharedlogkv_operator.core.model.resource import WriteMode as SpecWriteMode
from sharedlogkv_replica.config import SETTINGS, Config, parse_config
from sharedlogkv_replica.core.access.access_policy import CallerLimits, parse_access_policy
from sharedlogkv_replica.core.control_records import Ownership, Restore, RestorePhase, encode_control_record
from sharedlogkv_replica.core.health.readiness import Reason
from sharedlogkv_replica.core.reads.read_consistency import ConsistencyLevel
from sharedlogkv_replica.core.records import Batch, Offset, records_from
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_api.admin import AdminHandler
from sharedlogkv_replica.http_server.messages import Request, Response
from sharedlogkv_replica.log.kafka.security import PLAINTEXT, KafkaSecurity, TokenEndpoint
from sharedlogkv_replica.log.memory import MemoryLog
from tests.support.certificates import create_authority
from tests.support.log.memory import MemoryBroker
from tests.support.operator.crd import CRD
from tests.support.operator.objects import build_resource, build_resource_body
from tests.support.operator.statuses import parse_replica_status
from tests.support.replica.access import open_guard
from tests.support.replica.app import build_replica
from tests.support.replica.status import describe_replica
from tools.generate.reference.resource import list_words

ROOT = Path(__file__).parents[2]
TOPIC_ID = "31p46z8rQ1CUmOLGhmY2OQ"
POD = {
    "metadata.name": "store-abc",
    "status.podIP": "10.0.0.1",
    "metadata.labels['topology.kubernetes.io/zone']": "zone-a",
}


def container(write_mode: str, **kafka: object) -> Mapping[str, object]:
    """The container that the operator writes for the smallest resource with that write mode."""
    spec = {"kafka": {"bootstrapServers": "kafka-1:9092,kafka-2:9092", **kafka}, "writeMode": write_mode}
    body = build_resource_body(spec=spec, metadata={"namespace": "team"})
    deployment = manifests.build_deployment(
        parse_resource(body), topic_id=TOPIC_ID, owner="c/demo/store", default_image="image"
    )
    found = deployment["spec"]["template"]["spec"]["containers"][0]  # type: ignore[index] # a manifest, nested
    assert isinstance(found, Mapping)
    return found


def environment(write_mode: str, **kafka: object) -> dict[str, str]:
    """The environment that a replica gets, as the kubelet makes it of the container."""
    made: dict[str, str] = {}
    for variable in container(write_mode, **kafka)["env"]:  # type: ignore[attr-defined] # a list of mappings
        value = variable.get("value") or POD[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        made[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda match: made[match[1]], value)
    return made


def replica_config(write_mode: str, **kafka: object) -> Config:
    """What the replica makes of the environment that the operator gives it."""
    return parse_config([], environment(write_mode, **kafka))


@pytest.mark.parametrize("write_mode", [mode.value for mode in SpecWriteMode])
def test_the_replica_takes_the_environment_that_the_operator_gives(write_mode: str) -> None:
    config = replica_config(write_mode)
    assert config.log == "kafka://kafka-1:9092,kafka-2:9092/team.store"
    assert (config.topic_id, config.write_mode, config.name) == (TOPIC_ID, WriteMode(write_mode), "store-abc")
    assert (config.http_port, config.admin_port) == (names.HTTP_PORT, names.ADMIN_PORT)


def test_the_replica_takes_the_settings_for_history_console_and_bootstrap() -> None:
    def parse(**spec):
        deployment = manifests.build_deployment(
            build_resource(spec=spec), topic_id=TOPIC_ID, owner="o", default_image="i"
        )
        variables = deployment["spec"]["template"]["spec"]["containers"][0]["env"]
        config = parse_config(
            [], {each["name"]: each["value"] for each in variables if "$" not in each.get("value", "$")}
        )
        return config.idempotency_seconds, config.console, config.await_restore

    fields = {
        "history": {"retentionSeconds": "1d", "recordUsers": False},
        "console": {"enabled": False},
        "bootstrap": {"store": {"name": "a"}},
    }
    assert parse(writeMode="Leader") == (None, True, False)
    assert parse(writeMode="Leader", **fields) == (600, False, True)


@pytest.mark.parametrize("source", StartSource)
def test_the_replica_takes_each_source_of_a_start(source: StartSource) -> None:
    resource = build_resource(spec={"writeMode": "Leader", "startFrom": source.value})
    deployment = manifests.build_deployment(resource, topic_id="t", owner="o", default_image="i")
    given = {"SLKV_REPLICA_START_FROM": read_template_variables(deployment)["SLKV_REPLICA_START_FROM"]}
    assert parse_config([], environment("Leader") | given).start_from.name == source.name


def test_the_replica_takes_the_login_that_the_operator_gives() -> None:
    assert replica_config("Leaderless").kafka_security == PLAINTEXT
    certificate = {"name": "user", "certificate": "user.crt", "privateKey": "user.key"}
    security = replica_config(
        "Leaderless",
        tls={"caSecretRef": {"name": "ca", "key": "ca.crt"}, "clientCertificateSecretRef": certificate},
        sasl={
            "mechanism": "SCRAM-SHA-256",
            "username": "alice",
            "passwordSecretRef": {"name": "user", "key": "password"},
        },
    ).kafka_security
    folder = Path("/etc/sharedlogkv/kafka")
    assert security == KafkaSecurity(
        True,
        folder / "ca.crt",
        folder / "client.crt",
        folder / "client.key",
        "SCRAM-SHA-256",
        "alice",
        folder / "password",
    )


def test_the_replica_takes_the_token_endpoint_that_the_operator_gives() -> None:
    entry = {"name": "user", "key": "entry"}
    oauth = {"tokenUrl": "https://login", "scope": "a b", "caSecretRef": entry}
    sasl = {"mechanism": "OAUTHBEARER", "username": "shop", "passwordSecretRef": entry, "oauth": oauth}
    endpoint = replica_config("Leaderless", tls={}, sasl=sasl).kafka_security.token_endpoint
    assert endpoint == TokenEndpoint("https://login", "a b", Path("/etc/sharedlogkv/kafka/oauth-ca.crt"))


def test_the_replica_takes_the_identities_that_the_operator_gives() -> None:
    def parse(**fields: object) -> KafkaSecurity:
        return replica_config("Leaderless", tls={}, sasl={"mechanism": "OAUTHBEARER", **fields}).kafka_security

    token, role = Path("/etc/sharedlogkv/sharedlogkv-token/token"), "arn:aws:iam::123456789012:role/store"
    provider = "projects/1/locations/global/workloadIdentityPools/pool/providers/cluster"
    aws = parse(awsIam={"roleArn": role, "region": "eu-west-1"})
    assert (aws.cloud, aws.token_file) == (AwsIam("eu-west-1", role), token)
    google = parse(google={"workloadIdentityProvider": provider, "serviceAccountEmail": "a@b.example"})
    assert (google.cloud, google.token_file) == (Google(provider, "a@b.example"), token)
    direct = parse(serviceAccountToken={"audience": "kafka"}, extensions={"pool": "p-1,p-2", "zone": "z"})
    assert (direct.token_file, direct.sasl_extensions) == (token, (("pool", "p-1,p-2"), ("zone", "z")))
    asserted = parse(username="shop", oauth={"tokenUrl": "https://login", "clientAssertion": {"audience": "login"}})
    assert asserted.token_endpoint.assertion_file == token
    nameless = parse(oauth={"tokenUrl": "https://login", "audience": "kafka", "clientAssertion": {"audience": "login"}})
    assert (nameless.sasl_username, nameless.token_endpoint.audience) == (None, "kafka")


def test_a_mounted_properties_file_may_not_use_the_identity_of_the_node() -> None:
    security = replica_config("Leaderless", clientPropertiesSecretRef={"name": "kafka"}).kafka_security
    assert security.properties_file == Path("/etc/sharedlogkv/kafka/client.properties")
    assert not security.allows_ambient


def test_both_know_the_same_mechanisms_and_so_does_the_resource() -> None:
    spec = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]
    assert tuple(list_words(spec["kafka"]["properties"]["sasl"]["properties"]["mechanism"])) == MECHANISMS


def test_both_know_the_same_write_modes_and_so_does_the_resource() -> None:
    schema = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["writeMode"]
    assert list_words(schema) == [mode.value for mode in SpecWriteMode] == [mode.value for mode in WriteMode]


def test_every_variable_of_the_operator_is_a_setting_of_the_replica() -> None:
    sources = [*(ROOT / "operator").rglob("*.py"), Path(names.__file__)]
    given = {name for path in sources for name in re.findall(r'"(SLKV_REPLICA_\w+)"', path.read_text())}
    unknown = given - {setting.variable for setting in SETTINGS}
    assert len(given) > 50
    assert not unknown, f"declare {unknown} in the replica's config.py, or correct the operator's spelling"


def test_the_replica_understands_the_access_file_of_the_operator() -> None:
    user = {
        "name": "shop",
        "commonNames": ["till"],
        "serviceAccounts": [{"name": "web"}],
        "rules": [{"prefix": "", "actions": ["read", "write", "admin", "monitor"]}],
        "limits": {"connections": 2},
    }
    access = {"users": [user], "limits": {"requestsPerSecond": 5}, "corsOrigins": ["https://app.example"]}
    file = build_access_file(
        build_resource(spec={"access": access, "tls": {"clientCASecretRef": {"name": "ca", "key": "ca.crt"}}}),
        built_in_tokens={"admin": b"token"},
        secrets={"ca": {"ca.crt": create_authority().pem.encode()}},
        issuer=Issuer("https://cluster.example", ()),
    )
    policy = parse_access_policy(file.content)
    assert policy.by_token_hash[hashlib.sha256(b"token").digest()].name == "admin"
    assert policy.by_common_name["till"].name == policy.by_subject["system:serviceaccount:demo:web"].name == "shop"
    assert policy.limits["shop"] == CallerLimits(requests_per_second=5, connections=2)
    assert policy.issuer == "https://cluster.example"
    assert policy.cors_origins == {b"https://app.example"}
    assert policy.anonymous is None


def test_the_operator_runs_a_program_that_the_package_has() -> None:
    command = container("Leaderless")["command"]
    assert isinstance(command, list)
    assert re.search(rf'^{command[0]} = "sharedlogkv_replica\.', (ROOT / "pyproject.toml").read_text(), re.MULTILINE)


def test_the_pod_gets_more_time_to_stop_than_the_replica_takes() -> None:
    config = replica_config("Leaderless")
    assert config.drain_seconds < config.stop_seconds < manifests.TERMINATION_GRACE_SECONDS - 5


def test_a_replica_that_may_lead_is_told_what_it_needs_for_it() -> None:
    config = replica_config("Leader")
    assert (config.peer_address, config.peer_port) == ("10.0.0.1", constants.PEER_PORT)
    assert config.peer_secret_file is not None
    assert config.lease_seconds == 3
    assert config.zone == "zone-a"
    assert (config.default_consistency, config.default_max_lag_seconds) == (ConsistencyLevel.EVENTUAL, 1)


def test_the_operator_understands_the_status_that_the_replica_gives() -> None:
    log = MemoryLog(MemoryBroker())
    replica = build_replica(log, name="r", value_limit_bytes=1024)
    replica.store.apply([(Offset(0), b"key", b"x" * 597, None)])
    replica.store.max_bytes = 1000
    status = parse_replica_status(describe_replica(replica))
    sample = read_sample(status)
    assert sample is not None
    assert (sample.position, sample.served_requests) == (0, 0)
    assert 0 < sample.cpu_limit <= 1
    assert status.store.size_ratio == 0.9
    assert status.start is not None
    assert (status.start.source, status.start.phase, status.matches_digest) == ("log", "replaying", False)
    document: dict[str, Any] = describe_replica(replica)
    document["log"]["unavailableSeconds"] += 12
    assert parse_replica_status(document).log.unavailable_seconds == 12
    assert (status.ready, status.reason, status.log.lag_seconds) == (False, Reason.STARTING.value, 0.0)


@pytest.mark.parametrize("record", [None, Ownership("c/demo/store", "topic-1", "s1")])
def test_the_operator_understands_the_owner_that_the_replica_reports(record: Ownership | None) -> None:
    log = MemoryLog(MemoryBroker())
    replica = build_replica(log, name="r", value_limit_bytes=1024)
    assert parse_replica_status(describe_replica(replica)).ownership is None, "the log was not read yet"
    replica.state.has_map = True
    if record is not None:
        replica.ownership.apply(record)
    expected = (None, None, None) if record is None else ("c/demo/store", "topic-1", "s1")
    assert parse_replica_status(describe_replica(replica)).ownership == OwnershipStatus(*expected)


@pytest.mark.parametrize(
    ("phase", "state"),
    [(None, "None"), ("awaited", "Awaited"), ("clearing", "Running"), ("loading", "Running"), ("finished", "Finished")],
)
def test_the_operator_understands_the_restore_that_the_replica_reports(phase, state):
    replica = build_replica(
        MemoryLog(MemoryBroker()),
        name="a",
        write_mode=WriteMode.LEADERLESS,
        write_timeout_seconds=1,
        value_limit_bytes=9,
    )
    replica.state.has_map = True
    if phase is not None:
        replica.state.apply(Batch(records_from(0, [encode_control_record(Restore(RestorePhase(phase)))]), 1, 0))
    assert parse_replica_status(describe_replica(replica)).restore.state == state


@pytest.mark.parametrize("path", ["/livez", "/readyz", "/status"])
def test_the_paths_that_are_probed_exist(path: str) -> None:
    log = MemoryLog(MemoryBroker())
    replica = build_replica(log, name="r", value_limit_bytes=1024)
    handler = AdminHandler(replica, metrics=lambda: b"", guard=open_guard(), move_clients=lambda _: 0)
    answer = handler.route(Request(b"GET", path.encode()))()
    assert isinstance(answer, Response)
    assert answer.status in (200, 503)


def test_the_probes_of_the_pod_are_paths_of_the_replica() -> None:
    found = container("Leaderless")
    probes = {found[kind]["httpGet"]["path"] for kind in ("livenessProbe", "readinessProbe")}  # type: ignore[index] # nested
    assert probes == {"/livez", "/readyz"}

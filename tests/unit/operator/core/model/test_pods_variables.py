"""Reading a replica's variables from a pod that has other containers too."""

import copy
from typing import Any

import pytest

from sharedlogkv_operator.core.children.kafka_settings import parse_applied_kafka_spec
from sharedlogkv_operator.core.children.manifests import build_deployment, parse_bootstrap_servers
from sharedlogkv_operator.core.children.write_mode import Workload, choose_write_mode, parse_template_mode
from sharedlogkv_operator.core.model.pods import read_template_variables, read_variables
from sharedlogkv_operator.core.model.resource import WriteMode
from tests.support.operator.objects import build_resource

Manifest = dict[str, Any]

SIDECAR = {"name": "mesh", "env": [{"name": "SLKV_REPLICA_WRITE_MODE", "value": "ReadOnly"}]}
KAFKA = {"bootstrapServers": "kafka:9093", "tls": {"caSecretRef": {"name": "ca", "key": "ca.crt"}}}
RESOURCE = build_resource(spec={"kafka": KAFKA, "writeMode": "Leaderless"})


@pytest.fixture
def deployment() -> Manifest:
    """Return a Leaderless Deployment with a sidecar as its first container."""
    found: Manifest = copy.deepcopy(build_deployment(RESOURCE, topic_id="t", owner="c/demo/store", default_image="i"))
    found["spec"]["template"]["spec"]["containers"].insert(0, SIDECAR)
    return found


def test_settings_are_read_from_the_replica_container(deployment: Manifest) -> None:
    assert parse_template_mode(deployment) == "Leaderless"
    assert parse_bootstrap_servers(deployment) == "kafka:9093"
    assert parse_applied_kafka_spec(deployment, RESOURCE.spec.kafka.bootstrap_servers) == RESOURCE.spec.kafka


def test_a_pod_with_a_sidecar_delays_a_change_of_the_write_mode(deployment: Manifest) -> None:
    pod = deployment["spec"]["template"]
    assert choose_write_mode(WriteMode.LEADER, Workload(None, [], [pod])) is WriteMode.READ_ONLY


def test_variables_without_a_plain_value_are_left_out(deployment: Manifest) -> None:
    variables = read_template_variables(deployment)
    assert variables["SLKV_REPLICA_TOPIC_ID"] == "t"
    assert "SLKV_REPLICA_NAME" not in variables


@pytest.mark.parametrize("spec", [None, {}, {"containers": None}, {"containers": [SIDECAR]}])
def test_a_pod_without_a_replica_has_no_variables(spec: object) -> None:
    assert read_variables({"spec": spec}) == {}
    assert read_template_variables({"spec": {"template": {"spec": spec}}}) == {}

"""Reads the example for Strimzi."""

from pathlib import Path
from typing import Any, Final

import yaml

from sharedlogkv_operator.core.children.kafka_settings import FOLDER, build_environment, build_volumes
from sharedlogkv_operator.core.model.kafka_spec import KafkaSpec
from sharedlogkv_operator.core.model.resource import Spec, parse_resource
from tests.support.certificates import mount_secret
from tests.support.log.secured_kafka import Right
from tests.support.operator.objects import build_resource_body
from tools.project import REPOSITORY

LOGINS: Final = ("tls", "scram")

Secrets = dict[str, dict[str, bytes]]


def read_example(name: str) -> list[dict[str, Any]]:
    """Return the manifests of a file of the example."""
    return list(yaml.safe_load_all((REPOSITORY / f"examples/strimzi/{name}.yaml").read_text()))


def parse_spec(store: dict[str, Any]) -> Spec:
    """Return the spec of a store, with the CRD's defaults."""
    return parse_resource(build_resource_body(spec=store["spec"], metadata=store["metadata"])).spec


def mount_login(kafka: KafkaSpec, secrets: Secrets, folder: Path) -> dict[str, str]:
    """Fill or update the login's volume as the kubelet does. Return the variables of a replica."""
    files = {}
    for source in build_volumes(kafka)[0]["projected"]["sources"]:
        entries, items = secrets[source["secret"]["name"]], source["secret"].get("items")
        files |= {item["path"]: entries[item["key"]] for item in items} if items else entries
    mount_secret(folder, files)
    return {name: value.replace(FOLDER, str(folder)) for name, value in build_environment(kafka).items() if value}


def list_acls(user: dict[str, Any]) -> dict[Right, str]:
    """Return the ACLs of a KafkaUser, each with the name of its resource."""
    return {
        (acl["resource"]["type"].replace("Id", "-id"), operation): acl["resource"]["name"]
        for acl in user["spec"]["authorization"]["acls"]
        for operation in acl["operations"]
    }

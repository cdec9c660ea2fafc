"""Reads the example for Strimzi."""

from typing import Any, Final

import yaml

from sharedlogkv_operator.core.model.resource import Spec, parse_resource
from tests.support.log.secured_kafka import Right
from tests.support.operator.objects import build_resource_body
from tools.project import REPOSITORY

LOGINS: Final = ("tls", "scram")


def read_example(name: str) -> list[dict[str, Any]]:
    """Return the manifests of a file of the example."""
    return list(yaml.safe_load_all((REPOSITORY / f"examples/strimzi/{name}.yaml").read_text()))


def parse_spec(store: dict[str, Any]) -> Spec:
    """Return the spec of a store, with the CRD's defaults."""
    return parse_resource(build_resource_body(spec=store["spec"], metadata=store["metadata"])).spec


def list_acls(user: dict[str, Any]) -> dict[Right, str]:
    """Return the ACLs of a KafkaUser, each with the name of its resource."""
    return {
        (acl["resource"]["type"].replace("Id", "-id"), operation): acl["resource"]["name"]
        for acl in user["spec"]["authorization"]["acls"]
        for operation in acl["operations"]
    }

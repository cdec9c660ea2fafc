"""Recognizes an operator or a CRD of an older release. The demo's stores may need features that these lack."""

import re
from collections.abc import Iterator
from typing import Any

from tools.project import VERSION


def is_older_operator(deployment: dict[str, Any]) -> bool:
    """Return whether the Deployment's label names a version before this checkout's."""
    version = _parse_version(deployment["metadata"].get("labels", {}).get("app.kubernetes.io/version", ""))
    return bool(version) and version < _parse_version(VERSION)


def is_older_crd(installed: dict[str, Any], wanted: dict[str, Any]) -> bool:
    """Return whether the installed CRD lacks a field. A label would not tell, because the CRD in crds/ has none."""
    return bool(_list_fields(wanted) - _list_fields(installed))


def _parse_version(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)[:3]]


def _list_fields(crd: dict[str, Any]) -> set[str]:
    def walk(path: str, schema: dict[str, Any]) -> Iterator[str]:
        yield path
        for name, child in schema.get("items", schema).get("properties", {}).items():
            yield from walk(f"{path}.{name}", child)

    return {path for each in crd["spec"]["versions"] for path in walk(each["name"], each["schema"]["openAPIV3Schema"])}

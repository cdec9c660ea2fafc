"""The CustomResourceDefinition, and what an API server does with its schema.

It is parsed once and by libyaml, because Python's parser takes most of a second.
"""

import copy
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Any, Final

import yaml

from tools import project

Schema = dict[str, Any]

CRD: Final[dict[str, Any]] = yaml.load(project.CRD.read_text(), yaml.CSafeLoader)
SPEC: Final[Schema] = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
STATUS: Final[Schema] = CRD["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]

_TYPES: Final = {
    "object": Mapping,
    "array": list | tuple,
    "string": str,
    "boolean": bool,
    "integer": int,
    "number": int | float,
}


def fill_defaults(value: Any, schema: Schema = SPEC) -> Any:
    """Return the value with the schema's defaults, as an API server stores it."""
    if isinstance(value, list):
        return [fill_defaults(item, schema.get("items", {})) for item in value]
    if not isinstance(value, dict):
        return value
    fields = schema.get("properties", {})
    defaults = {name: copy.deepcopy(field["default"]) for name, field in fields.items() if "default" in field}
    return {name: fill_defaults(item, fields.get(name, {})) for name, item in (defaults | value).items()}


def check_status(status: Mapping[str, object]) -> None:
    """Fail the test if an API server would prune or reject a part of the status."""
    problems = list(_find_problems(status, STATUS, "status"))
    assert not problems, "; ".join(problems)


def _find_problems(value: Any, schema: Schema, path: str) -> Iterator[str]:
    if schema.get("x-kubernetes-preserve-unknown-fields"):
        return
    if not _is_valid(value, schema):
        yield f"the CRD rejects {value!r:.200} in {path}"
    elif isinstance(value, Mapping):
        for name, item in value.items():
            if (field := schema.get("properties", {}).get(name, schema.get("additionalProperties"))) is None:
                yield f"an API server would prune {path}.{name}: add the field to the CRD"
            else:
                yield from _find_problems(item, field, f"{path}.{name}")
    elif isinstance(value, list | tuple):
        for item in value:
            yield from _find_problems(item, schema["items"], f"{path}[]")


def _is_valid(value: Any, schema: Schema) -> bool:
    """Return True if the value itself fits the schema. Its items are not checked."""
    if not isinstance(value, _TYPES[schema["type"]]) or isinstance(value, bool) != (schema["type"] == "boolean"):
        return False
    if (limit := schema.get("maxLength", schema.get("maxItems"))) is not None and len(value) > limit:
        return False
    if schema.get("format") == "date-time" and not _is_time(value):
        return False
    if keys := schema.get("x-kubernetes-list-map-keys"):
        return len({tuple(item.get(key) for key in keys) for item in value}) == len(value)
    return value in schema.get("enum", [value]) and all(name in value for name in schema.get("required", ()))


def _is_time(text: str) -> bool:
    try:
        return datetime.fromisoformat(text).tzinfo is not None
    except ValueError:
        return False

"""The page of the resource and the operator, from the CRD and the operator's declarations."""

import re
from collections.abc import Iterator, Mapping
from types import ModuleType
from typing import Any, Final

import yaml

from sharedlogkv.api import names, reasons
from sharedlogkv_operator import config
from sharedlogkv_operator.core import children, constants
from sharedlogkv_operator.core.autoscaler.decision import Limit, Rule
from sharedlogkv_operator.core.model import pods
from sharedlogkv_operator.core.model.conditions import CONDITION_TYPES, FAULT_PREFIX, STABLE_CONDITIONS
from sharedlogkv_operator.core.model.events import CONDITIONS_WITH_EVENTS, EventReason
from sharedlogkv_operator.metrics import Metrics
from tools.generate.markdown import (
    format_names,
    format_page,
    format_table,
    format_terms,
    format_text,
    format_value,
    name_series,
)
from tools.generate.reference.docstrings import describe_members, read_constants, read_section
from tools.project import CRD

Schema = Mapping[str, Any]

_KUBERNETES_OBJECTS: Final = re.compile(
    r"resources|podTemplate\.\w+|jobTemplate\.env|networkPolicy\.clients|conditions"
)
"""Kubernetes documents the fields inside these fields."""


def render() -> str:
    """Return the page."""
    (version,) = yaml.load(CRD.read_text(), yaml.CSafeLoader)["spec"]["versions"]
    schema = version["schema"]["openAPIV3Schema"]
    name_rules = (rule["message"] for rule in schema["x-kubernetes-validations"])
    status_fields = ((path, meaning) for path, _, meaning in _list_fields(schema["properties"]["status"]))
    settings = (
        (f"`{each.variable}`", config.describe_default(each), format_text(each.help)) for each in config.SETTINGS
    )
    metrics = ((name_series(m.name, m.type), m.type, m.documentation) for m in Metrics().registry.collect())
    labels = [
        *_describe_constants(names, r"\w+_LABEL"),
        *_describe_constants(constants, r"\w+_LABEL"),
        *_describe_constants(pods, "DELETION_COST|MEMORY_LABEL|SECRETS_VERSION"),
    ]
    annotations = [each for module in (names, constants) for each in _describe_constants(module, r"\w+_ANNOTATION")]
    informative = [(name, meaning) for name, meaning in CONDITION_TYPES.items() if name not in STABLE_CONDITIONS]
    graces = " or ".join(f"{seconds} seconds (`{reason}`)" for reason, seconds in reasons.GRACE_SECONDS.items())
    return format_page(
        "# The resource and its operator",
        "## The resource",
        f"A store is a `{constants.KIND}` of `{constants.API_VERSION}`, with the short name `slkv`. `kubectl scale` "
        "works on it, and `kubectl get all` and `kubectl delete all` leave it out.",
        "\n".join(f"- {message}." for message in name_rules if message.startswith("metadata.name")),
        "`kubectl explain slkv.spec` shows the same descriptions. Durations and sizes may have units "
        "(docs/limits.md#durations-sizes-and-addresses).",
        format_table(("field of the spec", "default", "meaning"), _list_fields(schema["properties"]["spec"])),
        format_table(("field of the status", "meaning"), status_fields),
        "## Annotations",
        format_terms(("annotation of a store", "meaning"), annotations),
        "## Children",
        f"The operator applies a store's children on the server side as `{constants.FIELD_MANAGER}`. It corrects its "
        "own fields, and keeps yours.",
        format_terms(("kind", "purpose"), read_section(children.__name__, "Children")),
        format_terms(("label or annotation that the operator sets", "meaning"), labels),
        "## Conditions",
        "Scripts should wait only for these conditions, as with `kubectl wait --for=condition=Ready`:",
        format_terms(("condition", "True means"), ((name, CONDITION_TYPES[name]) for name in STABLE_CONDITIONS)),
        "`Ready` and `Available` are False only for a fault that the operator has observed. If it can't observe the "
        "store, they stay as they were, or become Unknown.",
        "The other conditions and all reasons are informative. They keep their names (docs/production.md#promises), "
        "but a release may add others, and may reword any message.",
        format_terms(("condition", "True means"), informative),
        "## Reasons",
        "The reason of `Ready` is the column `STATUS` of `kubectl get slkv`. docs/operations.md#runbook explains each "
        "reason.",
        format_table(
            ("situation", "reasons"), ((text, format_names(words)) for text, words in group_reasons().items())
        ),
        "## Events",
        f"A healthy store posts no Warning. A change becomes one when a replica crashes, when all are lost, or after "
        f"{graces} without progress. The message then begins with `{FAULT_PREFIX.rstrip(': ')}`.",
        f"Each transition of {format_names(CONDITIONS_WITH_EVENTS)} is an event. So are these:",
        format_terms(("event", "meaning"), describe_members(EventReason)),
        "## The operator's settings",
        "A flag such as `--replica-image` overrides its variable. The Kubernetes credentials come from `KUBECONFIG`, "
        "otherwise from the pod's service account, otherwise from `~/.kube/config`.",
        format_table(("variable", "default", "meaning"), settings),
        format_terms(("request", "meaning"), read_section("sharedlogkv_operator.manager.http", "Endpoints")),
        "## The operator's metrics",
        format_table(("metric", "type", "meaning"), metrics),
    )


def group_reasons() -> dict[str, list[str]]:
    """Return all reasons of conditions by situation."""
    return {kind.value: [reason.value for reason in reasons.select(kind)] for kind in reasons.Kind} | {
        "A rule of the autoscaler has decided.": [rule.value for rule in Rule],
        "A limit holds the autoscaler back.": [limit.value for limit in Limit],
        "The autoscaler reports its state.": [reason.value for reason in reasons.ScalingReason],
    }


def list_words(field: Schema) -> list[str]:
    """Return the words of an enum, each in its first spelling."""
    words: dict[str, str] = {}
    for word in field.get("enum", ()):
        words.setdefault(word.lower(), word)
    return list(words.values())


def _describe_constants(module: ModuleType, pattern: str) -> Iterator[tuple[str, str]]:
    """Yield the value and the docstring of each constant with such a name."""
    docstrings = read_constants(module.__name__)
    return ((value, docstrings[name]) for name, value in vars(module).items() if re.fullmatch(pattern, name))


def _list_fields(schema: Schema, prefix: str = "") -> Iterator[tuple[str, str, str]]:
    """Yield the path, the default and the meaning of each field."""
    for name, field in schema.get("properties", {}).items():
        path = prefix + name
        is_own = not _KUBERNETES_OBJECTS.fullmatch(path)
        default = "(required)" if name in schema.get("required", ()) else ""
        if "default" in field and not (is_own and "properties" in field):
            default = format_value(field["default"])
        yield f"`{path}`", default, format_text(field["description"]) + _describe_limits(field)
        if is_own:
            yield from _list_fields(field, f"{path}.")
            yield from _list_fields(field.get("items", {}), f"{path}[].")


def _describe_limits(field: Schema) -> str:
    if any(word not in field["description"] for word in list_words(field)):
        return f" One of {format_names(list_words(field))}."
    if "maximum" in field:
        return f" From {field['minimum']:,} to {field['maximum']:,}."
    return f" At least {field['minimum']:,}." if "minimum" in field else ""

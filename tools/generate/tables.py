"""The tables of fields, settings and metrics, in Markdown. Each is read from the declarations that the product uses."""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import yaml

from sharedlogkv_operator import config as operator_config
from sharedlogkv_operator.metrics import Metrics
from sharedlogkv_replica.config import SETTINGS
from sharedlogkv_replica.metrics import DECLARATIONS
from tools.generate.chart_values import VALUES, leaves
from tools.project import CHART, CRD

Schema = Mapping[str, Any]

_KUBERNETES_OBJECTS: Final = re.compile(r"resources|podTemplate\.\w+")
"""Kubernetes documents the fields inside these fields."""


def format_table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a Markdown table."""
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (header, *rows)]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def _format_text(text: str) -> str:
    """Return a description in Markdown. A browser would hide a placeholder such as `<name>` as an unknown tag."""
    return re.sub(r'"?([\w./-]*<\w+>(?:[\w./<>-]*[\w>])?(?:\.(?="))?)"?', r"`\1`", text)


def _format_value(value: object) -> str:
    return f"`{value if isinstance(value, str) and value else json.dumps(value)}`"


def _list_fields(schema: Schema, prefix: str = "") -> Iterator[tuple[str, str, str]]:
    """Yield the path, the default and the meaning of each field."""
    for name, field in schema.get("properties", {}).items():
        path = prefix + name
        is_group = "properties" in field and not _KUBERNETES_OBJECTS.fullmatch(path)
        default = "(required)" if name in schema.get("required", ()) else ""
        if "default" in field and not is_group:
            default = _format_value(field["default"])
        yield f"`{path}`", default, _format_text(field["description"]) + _describe_limits(field)
        if is_group:
            yield from _list_fields(field, f"{path}.")


def list_words(field: Schema) -> list[str]:
    """Return the words of an enum, each in its first spelling."""
    words: dict[str, str] = {}
    for word in field.get("enum", ()):
        words.setdefault(word.lower(), word)
    return list(words.values())


def _describe_limits(field: Schema) -> str:
    if any(word not in field["description"] for word in list_words(field)):
        return f" One of {', '.join(map(_format_value, list_words(field)))}."
    if "maximum" in field:
        return f" From {field['minimum']:,} to {field['maximum']:,}."
    return f" At least {field['minimum']:,}." if "minimum" in field else ""


def _read_crd(part: str) -> Schema:
    (version,) = yaml.safe_load(CRD.read_text())["spec"]["versions"]
    schema: Schema = version["schema"]["openAPIV3Schema"]["properties"][part]
    return schema


def _spec_fields() -> str:
    return format_table(("field of the spec", "default", "meaning"), _list_fields(_read_crd("spec")))


def _status_fields() -> str:
    rows = ((path, meaning) for path, _, meaning in _list_fields(_read_crd("status")))
    return format_table(("field of the status", "meaning"), rows)


def _chart_values() -> str:
    root, rows = json.loads((CHART / "values.schema.json").read_text()), []
    for path in leaves(VALUES):
        schema, value = root, VALUES
        for name in path.split("."):
            schema, value = schema["properties"][name], value[name]
        rows.append((f"`{path}`", _format_value(value), _format_text(schema["description"])))
    return format_table(("Value", "Default", "Meaning"), rows)


def _operator_settings() -> str:
    rows = (
        (f"`{each.variable}`", operator_config.describe_default(each), _format_text(each.help))
        for each in operator_config.SETTINGS
    )
    return format_table(("variable", "default", "meaning"), rows)


def _operator_metrics() -> str:
    rows = (
        (_name_series(metric.name, metric.type), metric.type, metric.documentation)
        for metric in Metrics().registry.collect()
    )
    return format_table(("metric", "type", "meaning"), rows)


def _replica_settings() -> str:
    defaults = {None: "(required)", "": ""}
    rows = (
        (
            f"`{each.flag}`",
            f"`{each.variable}`",
            defaults.get(each.default, f"`{each.default}`"),
            _format_text(each.help),
        )
        for each in SETTINGS
    )
    return format_table(("option", "variable", "default", "meaning"), rows)


def _replica_metrics() -> str:
    rows = (
        (_name_series(name, kind), kind, f"{text} Labels: {', '.join(labels)}." if labels else text)
        for name, kind, labels, text in DECLARATIONS.values()
    )
    return format_table(("metric", "type", "meaning"), rows)


def _name_series(name: str, kind: str) -> str:
    return f"`{name}_total`" if kind == "counter" else f"`{name}`"


TABLES: Final[Mapping[str, Callable[[], str]]] = {
    "spec fields": _spec_fields,
    "status fields": _status_fields,
    "chart values": _chart_values,
    "operator settings": _operator_settings,
    "operator metrics": _operator_metrics,
    "replica settings": _replica_settings,
    "replica metrics": _replica_metrics,
}
"""The function that returns each table, by the name in the table's marker."""

"""The fields of a spec that have no effect, because another release has written them."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from msgspec import inspect

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model import saved_spec
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.resource import IgnoredFields, Resource, Spec

_SPEC_TYPE: Final = inspect.type_info(Spec)


def add_ignored_fields(resource: Resource, pruned: IgnoredFields) -> Resource:
    """Return the resource with its pruned fields, and with the stored fields that this operator does not know."""
    unknown = tuple(sorted(_list_unknown(resource.raw.get("spec"), _SPEC_TYPE, "spec")))
    return replace(resource, ignored=replace(pruned, unknown=unknown))


def describe_ignored_fields(ignored: IgnoredFields) -> Finding | None:
    """Return the finding for the condition `FieldsIgnored`; None if all fields have their effect."""
    messages = []
    if ignored.unknown:
        messages.append(f"this operator does not know {', '.join(ignored.unknown)}: upgrade it")
    if ignored.pruned:
        remedy = f"can't be written back ({ignored.error})" if ignored.error else "return with the next upgrade"
        messages.append(
            f"an older CRD has removed {', '.join(ignored.pruned)}. The values {remedy}. "
            f"To give them up, remove the annotation {saved_spec.ANNOTATION}"
        )
    return Finding(Reason.RELEASE_MISMATCH, "; ".join(messages)) if messages else None


def _list_unknown(value: object, type_: inspect.Type, path: str) -> Iterator[str]:
    if isinstance(type_, inspect.UnionType):
        for member in type_.types:
            yield from _list_unknown(value, member, path)
    elif isinstance(type_, inspect.CollectionType) and isinstance(value, list):
        for index, item in enumerate(value):
            yield from _list_unknown(item, type_.item_type, f"{path}[{index}]")
    elif isinstance(type_, inspect.StructType) and isinstance(value, Mapping):
        types = {field.encode_name: field.type for field in type_.fields}
        for name, field in value.items():
            yield from _list_unknown(field, types[name], f"{path}.{name}") if name in types else [f"{path}.{name}"]

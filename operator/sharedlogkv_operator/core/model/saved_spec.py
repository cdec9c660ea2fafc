"""The copy of a spec that outlives a rollback of the CRD (ADR 23).

A rollback installs an older schema, and the API server then prunes the newer fields. It leaves annotations alone, so an
annotation keeps a copy of the spec. A field of the copy that the stored spec lacks was either pruned, or removed by a
user. Two facts tell these cases apart:

- Pruning leaves the field's owner in `metadata.managedFields`. A removal ends the ownership.
- Pruning leaves `metadata.generation` unchanged. This also reveals a value that a default has replaced, and a pruned
  field inside an atomic list, which has no owner of its own.

All releases share the annotation. So its format may gain members, but must not change.
"""

import base64
import json
import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from sharedlogkv.api.names import GROUP
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.resource import PartialResource

ANNOTATION: Final = f"{GROUP}/saved-spec"
MAX_PLAIN_BYTES: Final = 16 << 10
"""A longer copy is compressed. All annotations share 256 KiB, and `kubectl apply` keeps a copy of its own there."""
MAX_UNPACKED_BYTES: Final = 4 << 20

_ABSENT: Final = object()
_UNKNOWN: Final = object()


class SavedSpec(ApiStruct, frozen=True):
    """The content of the annotation.

    Attributes:
        uid: the resource's uid. A manifest that was exported from another resource brings a copy that does not count.
        generation: the resource's generation when the copy was made.
        spec: the whole spec.
        unowned: the paths without an owner, such as the defaults after a server-side apply.
        stored: the spec without its pruned fields; None if none is pruned.
    """

    uid: str
    generation: int
    spec: JsonObject
    unowned: tuple[str, ...] = ()
    stored: JsonObject | None = None


def build_annotation(resource: PartialResource, whole: JsonObject) -> str:
    """Return the annotation's value for the whole spec of a resource: JSON, or base64 of compressed JSON."""
    identity, stored = resource.identity, get_object(resource.raw, "spec")
    unowned = tuple(sorted(_list_unowned(whole, _read_owners(resource), "spec")))
    saved = SavedSpec(identity.uid, identity.generation, whole, unowned, None if stored == whole else stored)
    encoded = msgspec.json.encode(saved, order="sorted")
    return (encoded if len(encoded) <= MAX_PLAIN_BYTES else base64.b64encode(zlib.compress(encoded))).decode()


def find_whole_spec(resource: PartialResource) -> JsonObject:
    """Return the stored spec with its pruned fields. Changes that users have made since the pruning stay."""
    current, saved = get_object(resource.raw, "spec"), _parse_annotation(resource)
    if saved is None or saved.spec == current:
        return current
    is_unedited = saved.generation == resource.identity.generation
    before = current if is_unedited else saved.stored or _UNKNOWN
    owners = _read_owners(resource)
    merge = _Merge(saved.unowned if owners is not None else ("spec",))
    return _drop_former_default(merge.merge_objects(saved.spec, before, current, owners, "spec"), saved.spec, owners)


def _drop_former_default(whole: JsonObject, saved: JsonObject, owners: "Owners") -> JsonObject:
    """Return the spec without a routing that a CRD before 0.4.0 has filled in. It would count as the user's choice."""
    name, service = "trafficDistribution", get_object(whole, "service")
    is_unowned = owners is not None and f"f:{name}" not in get_object(owners, "f:service")
    if name in service and is_unowned and name not in get_object(saved, "service"):
        return {**whole, "service": {field: value for field, value in service.items() if field != name}}
    return whole


def build_spec_patch(whole: JsonObject, stored: JsonObject) -> JsonObject:
    """Return the merge patch that turns the stored spec into the whole one (RFC 7386)."""
    return dict.fromkeys(stored) | {
        name: build_spec_patch(value, get_object(stored, name)) if isinstance(value, Mapping) else value
        for name, value in whole.items()
    }


def list_differences(whole: object, stored: object, path: str = "spec") -> Iterator[str]:
    """Yield the paths of the fields of a whole spec that the stored spec lacks, or has with another value."""
    if isinstance(whole, Mapping) and isinstance(stored, Mapping):
        for name, value in whole.items():
            yield from list_differences(value, stored.get(name, _ABSENT), f"{path}.{name}")
    elif isinstance(whole, list) and isinstance(stored, list) and len(whole) == len(stored):
        for index, (item, stored_item) in enumerate(zip(whole, stored, strict=True)):
            yield from list_differences(item, stored_item, f"{path}[{index}]")
    elif whole != stored:
        yield path


def _parse_annotation(resource: PartialResource) -> SavedSpec | None:
    """Return the copy; None if it is missing, damaged or of another resource."""
    text = resource.annotations.get(ANNOTATION, "").encode()
    try:
        if not text.startswith(b"{"):
            text = zlib.decompressobj().decompress(base64.b64decode(text), MAX_UNPACKED_BYTES)
        saved = msgspec.json.decode(text, type=SavedSpec)
    except (ValueError, RecursionError, zlib.error, msgspec.DecodeError):
        return None
    return saved if saved.uid == resource.identity.uid else None


# --- owners ----------------------------------------------------------------------------------------------------------

Owners = JsonObject | None
"""A node of the format FieldsV1: `f:NAME` for fields, and `k:KEYS` for the items of a keyed list. An empty node owns
the whole value, and None owns nothing."""


def _read_owners(resource: PartialResource) -> Owners:
    """Return the union of all managers' fields in the spec."""
    entries = get_objects(resource.raw, "metadata", "managedFields")
    return _unite([get_object(entry, "fieldsV1", "f:spec") for entry in entries]) or None


def _unite(nodes: Sequence[JsonObject]) -> JsonObject:
    names = {name for node in nodes for name in node} - {"."}
    return {name: _unite([get_object(node, name) for node in nodes]) for name in names}


def _descend(owners: Owners, name: str) -> Owners:
    if not owners:
        return owners
    return get_object(owners, name) if name in owners else None


def _name_items(items: Sequence[object], owners: Owners) -> list[str | None]:
    """Return the name of each item's node; None unless the list is keyed and the item has an owner."""
    keys = {name: json.loads(name[2:]) for name in owners or () if name.startswith("k:")}
    fields = sorted({field for key in keys.values() for field in key})

    def identify(item: JsonObject) -> str:
        return repr([item.get(field) for field in fields])

    names = {identify(key): name for name, key in keys.items()}
    return [names.get(identify(item)) if isinstance(item, Mapping) else None for item in items]


def _index_items(items: object, owners: Owners) -> dict[str | None, object]:
    """Return the items of a list by the names of their nodes."""
    return dict(zip(_name_items(items, owners), items, strict=True)) if isinstance(items, list) else {}


def _list_unowned(value: object, owners: Owners, path: str) -> Iterator[str]:
    """Yield the topmost paths of a value that have no owner."""
    if owners is None:
        yield path
    elif owners and isinstance(value, Mapping):
        for name, field in value.items():
            yield from _list_unowned(field, _descend(owners, f"f:{name}"), f"{path}.{name}")
    elif owners and isinstance(value, list):
        for item, name in zip(value, _name_items(value, owners), strict=True):
            step = name or "k:"
            yield from _list_unowned(item, _descend(owners, step), f"{path}.{step}")


# --- the merge -------------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class _Merge:
    """Merges three values of one path.

    They are `saved` from the copy, `current` from the stored spec, and `before`: the saved value as it was stored
    before any user's change. `before` is `_UNKNOWN` if a user has changed the spec before an operator saw the pruning.
    """

    unowned: Sequence[str]

    def merge_objects(
        self, saved: JsonObject, before: object, current: JsonObject, owners: Owners, path: str
    ) -> JsonObject:
        merged = dict(current)
        for name, value in saved.items():
            earlier = before.get(name, _ABSENT) if isinstance(before, Mapping) else _UNKNOWN
            node, field_path = _descend(owners, f"f:{name}"), f"{path}.{name}"
            if name in current:
                merged[name] = self._merge(value, earlier, current[name], node, field_path)
                continue
            has_own_owner = bool(owners) and node is not None
            if (has_own_owner or earlier is _ABSENT) and not self._is_given_up(value, node, field_path):
                merged[name] = value
        return merged

    def _merge(self, saved: object, before: object, current: object, owners: Owners, path: str) -> object:
        if saved == current:
            return current
        if isinstance(saved, Mapping) and isinstance(current, Mapping):
            return self.merge_objects(saved, before, current, owners, path)
        if isinstance(saved, list) and isinstance(current, list):
            return self._merge_lists(saved, before, current, owners, path)
        return saved if current == before and not self._is_given_up(saved, owners, path) else current

    def _merge_lists(
        self, saved: Sequence[object], before: object, current: Sequence[object], owners: Owners, path: str
    ) -> Sequence[object]:
        """Merge the fields of the items. No schema prunes a whole item, so a missing item stays away."""
        merged = []
        is_unedited = current == before and len(saved) == len(current)
        saved_items, earlier_items = _index_items(saved, owners), _index_items(before, owners)
        for index, (item, name) in enumerate(zip(current, _name_items(current, owners), strict=True)):
            if name is not None:
                saved_item, earlier = saved_items.get(name, _UNKNOWN), earlier_items.get(name, _UNKNOWN)
            else:
                saved_item, earlier = saved[index] if is_unedited else _UNKNOWN, item
            if saved_item is _UNKNOWN:
                merged.append(item)
            else:
                step = name or "k:"
                merged.append(self._merge(saved_item, earlier, item, _descend(owners, step), f"{path}.{step}"))
        return merged

    def _is_given_up(self, saved: object, owners: Owners, path: str) -> bool:
        """Return True if a part of the value has lost its owner since the copy was made, so a user has removed it.

        If a user removes a section, the owners of its pruned fields remain. So some owner is not enough.
        """
        return not all(
            any(f"{now}.".startswith(f"{then}.") for then in self.unowned) for now in _list_unowned(saved, owners, path)
        )

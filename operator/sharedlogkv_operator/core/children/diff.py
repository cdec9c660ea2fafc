"""Compare the wanted children of a store with the live children.

A manifest can't be compared with a live object directly. The API server adds defaults, drops `false` and rewrites
`1024Mi` as `1Gi`, and admission webhooks change even more. So the operator first applies a manifest in a dry run. It
then labels the child with a digest of two things: the manifest, and the values that the dry run gave to its fields.

Later passes compute the digest from the live object, without a request. It differs from the label if the manifest has
changed, or if another program has changed one of the manifest's fields.

A webhook may give such a field another value in each write, so that the label never matches. `AlteredWrites` has the
digests of these children. The operator writes such a child again after its own restart, and Secrets every 10 minutes.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.adoption import is_leftover, is_owned
from sharedlogkv_operator.core.children.manifests import Manifest, add_metadata, compute_digest
from sharedlogkv_operator.core.errors import KubeRefused
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.resource import Identity
from sharedlogkv_operator.core.text import shorten

DIFFERENCES_SHOWN: Final = 10
TEXT_LIMIT: Final = 120

GATED_VALUES: Final = (
    ("spec.template.spec.hostUsers", False, "UserNamespacesSupport"),
    ("spec.jobTemplate.spec.template.spec.hostUsers", False, "UserNamespacesSupport"),
    ("spec.trafficDistribution", "PreferSameZone", "ServiceTrafficDistribution"),
)
"""Values of children that an API server silently drops without a feature gate: path, value and gate."""


@dataclass(frozen=True, slots=True)
class Child:
    """One child of a store.

    Attributes:
        kind: kind of the object.
        wanted: the manifest; None if the child should not exist.
        live: the object in the cluster; None if it does not exist.
    """

    kind: str
    wanted: Manifest | None
    live: JsonObject | None


@dataclass(frozen=True, slots=True)
class Change:
    """A pending write of a child.

    Attributes:
        kind: kind of the object.
        manifest: the manifest with its digest; None to delete the child.
        live: the object before the write; None if it does not exist.
        description: the line for `status.plan`.
    """

    kind: str
    manifest: Manifest | None
    live: JsonObject | None
    description: str


@dataclass(frozen=True, slots=True)
class ForeignChild:
    """An object that has the name of a wanted child, but does not belong to the store.

    Attributes:
        kind: kind of the object.
        name: name of the object.
        owner: description of its owner.
        is_leftover: its owner is a deleted store of the same name, so the garbage collector will delete it.
    """

    kind: str
    name: str
    owner: str
    is_leftover: bool


class AlteredWrites:
    """The children that were stored differently than their dry run. Writing them again would never end.

    The digests can't be stored in a label, because that write would be altered too. So a restart of the operator costs
    one write.
    """

    def __init__(self) -> None:
        self._digests: dict[tuple[str, str], tuple[int, str]] = {}  # by store and kind: generation and digest

    def record(self, identity: Identity, child: Child, *, is_altered: bool) -> None:
        """Note the result of a write. `child.live` is the API server's response."""
        self._digests.pop((identity.key, child.kind), None)
        if is_altered and (digest := self._compute(identity, child)) is not None:
            self._digests[identity.key, child.kind] = digest

    def is_current(self, identity: Identity, child: Child) -> bool:
        """Return True if neither the manifest nor the child has changed since an altered write."""
        recorded = self._digests.get((identity.key, child.kind))
        return recorded is not None and recorded == self._compute(identity, child)

    def _compute(self, identity: Identity, child: Child) -> tuple[int, str] | None:
        if child.wanted is None or child.live is None:
            return None
        return identity.generation, compute_applied_digest(child.wanted, child.live)


def find_foreign_child(identity: Identity, children: Sequence[Child]) -> ForeignChild | None:
    """Return the first foreign object that has the name of a wanted child."""
    for child in children:
        if child.wanted is None or child.live is None or is_owned(child.live, identity):
            continue
        metadata = get_object(child.live, "metadata")
        owner = _describe_owner(metadata)
        return ForeignChild(child.kind, str(metadata["name"]), owner, is_leftover(child.live, identity))
    return None


def is_outdated(identity: Identity, child: Child) -> bool:
    """Return True if the child must be created, applied or deleted."""
    if child.live is None:
        return child.wanted is not None
    if child.wanted is None:
        return is_owned(child.live, identity)
    labels = get_object(child.live, "metadata", "labels")
    return labels.get(constants.DIGEST_LABEL) != compute_applied_digest(child.wanted, child.live)


def plan_apply(wanted: Manifest, live: JsonObject | None, *, dry_run: JsonObject) -> Change:
    """Return the change that applies `wanted`. `dry_run` is the API server's response to a dry run of it.

    Raises:
        KubeRefused: the API server has dropped one of `GATED_VALUES`. Pods must not run with less isolation than asked.
    """
    for path, value, gate in GATED_VALUES:
        *parents, field = path.split(".")
        if get_object(wanted, *parents).get(field) == value and field not in get_object(dry_run, *parents):
            raise KubeRefused(f"this Kubernetes drops {field}: remove it, upgrade, or enable the feature gate {gate}")
    kind, name = str(wanted["kind"]), get_object(wanted, "metadata")["name"]
    description = f"{'create' if live is None else 'change'} {kind} {name}"
    if live is not None:
        found = list(_find_differences(_select_fields(live, wanted), _select_fields(dry_run, wanted)))
        shown = found[:DIFFERENCES_SHOWN] + (["..."] if len(found) > DIFFERENCES_SHOWN else [])
        description += f": {'; '.join(shown) or 'remove fields that are no longer wanted, if any'}"
    manifest = add_metadata(wanted, "labels", {constants.DIGEST_LABEL: compute_applied_digest(wanted, dry_run)})
    return Change(kind, manifest, live, description)


def compute_applied_digest(wanted: Manifest, stored: JsonObject) -> str:
    """Return a digest of the manifest, and of the values that the stored object has in the manifest's fields."""
    # The items of a list response have no kind and no apiVersion.
    fields = {key: value for key, value in wanted.items() if key not in ("kind", "apiVersion")}
    return compute_digest([wanted, _select_fields(stored, fields)])


def _select_fields(stored: object, wanted: object) -> object:
    """Return the values that `stored` has in the fields of `wanted`.

    Named items are matched by name, so items that a webhook adds are left out. Another list is returned whole if it has
    another length.
    """
    if isinstance(stored, Mapping) and isinstance(wanted, Mapping):
        return {key: _select_fields(stored.get(key), value) for key, value in wanted.items()}
    if isinstance(stored, list) and isinstance(wanted, list):
        names = list(map(_read_name, wanted))
        if names and None not in names and len(set(names)) == len(names):
            by_name = {_read_name(item): item for item in reversed(stored)}
            return [_select_fields(by_name.get(name), item) for name, item in zip(names, wanted, strict=True)]
        if len(stored) == len(wanted):
            return list(map(_select_fields, stored, wanted))
    return stored


def _read_name(item: object) -> str | None:
    name = item.get("name") if isinstance(item, Mapping) else None
    return name if isinstance(name, str) else None


def _find_differences(old: object, new: object, path: str = "") -> Iterator[str]:
    """Yield `path: old -> new` for each value that differs."""
    if isinstance(old, Mapping) and isinstance(new, Mapping):
        for key, value in new.items():
            yield from _find_differences(old.get(key), value, f"{path}.{key}" if path else key)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, item in enumerate(new):
            yield from _find_differences(old[index], item, f"{path}[{index}]")
    elif old != new:
        yield f"{path}: {_format_value(old)} -> {_format_value(new)}"


def _format_value(value: object) -> str:
    return shorten(json.dumps(value), TEXT_LIMIT)


def _describe_owner(metadata: JsonObject) -> str:
    for owner in get_objects(metadata, "ownerReferences"):
        if owner.get("controller"):
            return f"{owner.get('kind')} {owner.get('name')}"
    manager = get_object(metadata, "labels").get("app.kubernetes.io/managed-by")
    if manager == constants.FIELD_MANAGER:  # the store was deleted with --cascade=orphan
        return "a former SharedLogKV"
    return str(manager) if manager else "somebody else"

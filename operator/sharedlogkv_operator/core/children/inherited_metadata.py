"""Gives the children the labels and annotations of `spec.inheritedMetadata`.

Most children have them in their manifest, and server-side apply removes the entries that are no longer wanted. A stored
Secret gets them by a separate patch, so that a refused label can't keep a token valid. An annotation of the Secret
lists the inherited keys, by which a later patch finds the keys to remove.
"""

from typing import Final

from sharedlogkv.api import names
from sharedlogkv_operator.core.children.manifests import Manifest, add_metadata
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.resource import InheritedMetadata

KEY_LISTS: Final = {
    "labels": f"{names.GROUP}/applied-labels",
    "annotations": f"{names.GROUP}/applied-annotations",
}


def inherit(manifest: Manifest, inherited: InheritedMetadata) -> Manifest:
    """Return the manifest with the inherited entries. Its own entries win."""
    metadata = get_object(manifest, "metadata")
    if inherited.labels:
        manifest = add_metadata(manifest, "labels", {**inherited.labels, **get_object(metadata, "labels")})
    if inherited.annotations:
        annotations = {**inherited.annotations, **get_object(metadata, "annotations")}
        manifest = add_metadata(manifest, "annotations", annotations)
    return manifest


def inherit_in_new_secret(manifest: Manifest, inherited: InheritedMetadata) -> Manifest:
    """Return the manifest of a Secret with the inherited entries, and with the lists of their keys."""
    key_lists = _list_keys(inherited)
    return add_metadata(inherit(manifest, inherited), "annotations", key_lists) if key_lists else manifest


def find_secret_changes(secret: JsonObject, inherited: InheritedMetadata) -> JsonObject:
    """Return the `metadata` of a merge patch for a stored Secret. It is empty if the Secret is up to date."""
    stored = {field: get_object(secret, "metadata", field) for field in KEY_LISTS}
    wanted: dict[str, dict[str, str | None]] = {
        field: dict.fromkeys(str(stored["annotations"].get(key_list, "")).split())
        for field, key_list in KEY_LISTS.items()
    }
    wanted["labels"] |= inherited.labels
    wanted["annotations"] |= {**dict.fromkeys(KEY_LISTS.values()), **inherited.annotations, **_list_keys(inherited)}
    changes = {
        field: {key: value for key, value in entries.items() if stored[field].get(key) != value}
        for field, entries in wanted.items()
    }
    return {field: entries for field, entries in changes.items() if entries}


def _list_keys(inherited: InheritedMetadata) -> dict[str, str]:
    entries = {"labels": inherited.labels, "annotations": inherited.annotations}
    return {KEY_LISTS[field]: " ".join(sorted(keys)) for field, keys in entries.items() if keys}

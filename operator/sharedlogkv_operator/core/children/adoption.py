"""Decides which objects without a reference to a store are its children, and builds the patch that adopts them.

A restored store has a new uid. Its restored children have no owner, or a reference to the former uid. The same holds
after `kubectl delete --cascade=orphan`. Such objects are recognized by the operator's labels.

The children of a store that was deleted a moment ago have a reference to the former uid, too. They are not adopted,
because a new store must not inherit its tokens or its topic. Their `managedFields` still name the operator, whereas a
restored copy names the tool that has restored it.

Children with a keeper (`core.topic.keeper`) are the exception: they have outlived their store in order to be adopted.
"""

from collections.abc import Mapping
from typing import Final

from sharedlogkv.api import names
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.manifests import build_labels, build_owner_reference
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.pods import read_template_variables
from sharedlogkv_operator.core.model.resource import Identity, Resource

REMOVABLE_FIELDS: Final[Mapping[str, tuple[str, ...]]] = {
    "Deployment": ("f:spec", "f:template", "f:spec"),
    "Service": ("f:spec", "f:ports"),
}
"""The part of each kind in which a manifest may lack fields of an earlier manifest, as a path in `managedFields`."""


def is_owned(live: JsonObject, identity: Identity) -> bool:
    """Return True if the object has an owner reference to this store."""
    return any(owner.get("uid") == identity.uid for owner in get_objects(live, "metadata", "ownerReferences"))


def names_store(owner: JsonObject, identity: Identity) -> bool:
    """Return True if the owner reference names this store or a former store of its name."""
    return (owner.get("kind"), owner.get("name")) == (constants.KIND, identity.name)


def name_keeper(store_name: str) -> str:
    """Return the name of the Secret that keeps the store's children."""
    return f"{store_name}-last-copy"


def names_keeper(owner: JsonObject, store_name: str) -> bool:
    """Return True if the owner reference names a keeper of this store."""
    return (owner.get("kind"), owner.get("name")) == ("Secret", name_keeper(store_name))


def is_kept(live: JsonObject, store_name: str) -> bool:
    """Return True if the store's keeper is an owner of the object."""
    return any(names_keeper(owner, store_name) for owner in get_objects(live, "metadata", "ownerReferences"))


def is_leftover(live: JsonObject, identity: Identity) -> bool:
    """Return True if a former store of this name owns the object, so that the garbage collector will delete it."""
    owners = get_objects(live, "metadata", "ownerReferences")
    stays = is_owned(live, identity) or is_kept(live, identity.name)
    return not stays and any(names_store(owner, identity) for owner in owners)


def is_orphan(live: JsonObject, identity: Identity) -> bool:
    """Return True if the object was a child of a former store of this name, and nothing else controls or deletes it."""
    metadata = get_object(live, "metadata")
    owners = get_objects(metadata, "ownerReferences")
    managers = [entry.get("manager") for entry in get_objects(metadata, "managedFields")]
    is_restored = constants.FIELD_MANAGER not in managers
    return (
        not is_owned(live, identity)
        and (is_restored or not is_leftover(live, identity))
        and build_labels(identity).items() <= get_object(metadata, "labels").items()
        and "deletionTimestamp" not in metadata
        and all(names_store(owner, identity) for owner in owners if owner.get("controller"))
    )


def may_adopt(kind: str, live: JsonObject, resource: Resource) -> bool:
    """Return True if the store adopts the object. A Deployment with another topic has the data of another store."""
    return is_orphan(live, resource.identity) and (kind != "Deployment" or names_topic(live, resource))


def is_owned_or_adoptable(deployment: JsonObject, resource: Resource) -> bool:
    """Return True if the store owns the Deployment, or will adopt it."""
    return is_owned(deployment, resource.identity) or may_adopt("Deployment", deployment, resource)


def names_topic(deployment: JsonObject, resource: Resource) -> bool:
    """Return True if the Deployment's replicas read the resource's topic.

    A new resource takes the topic of kept pods, or of the pods that `moveFrom` names, whatever its spec calls it.
    """
    variables, topic = read_template_variables(deployment), resource.spec.topic
    has_data = is_kept(deployment, resource.identity.name) or variables.get(names.ENV_TOPIC_ID, "") == topic.move_from
    return (has_data and resource.binding is None) or variables.get(constants.ENV_LOG, "").endswith(f"/{topic.name}")


def build_adoption_patch(kind: str, live: JsonObject, identity: Identity) -> JsonObject:
    """Return the merge patch that makes the store the controller of the object, unless the object has changed."""
    metadata = get_object(live, "metadata")
    others = [owner for owner in get_objects(metadata, "ownerReferences") if not names_store(owner, identity)]
    patch = {
        "resourceVersion": metadata["resourceVersion"],
        "ownerReferences": [build_owner_reference(identity), *others],
    }
    if kind != "Secret":  # Without its digest, the child is applied again, and so the operator manages its fields.
        kept = {constants.KEPT_LABEL: "adopted"} if kind == "Deployment" and is_kept(live, identity.name) else {}
        patch["labels"] = {constants.DIGEST_LABEL: None, **kept}
    if (managed_fields := _take_over_fields(kind, live)) is not None:
        patch["managedFields"] = managed_fields
    return {"metadata": patch}


def _take_over_fields(kind: str, live: JsonObject) -> list[JsonObject] | None:
    """Return `managedFields` in which the operator has replaced the restore tool; None if no change is needed.

    The program that creates an object manages all of its fields, and server-side apply never removes a field that has
    another manager. A sidecar or a label could then never be removed. Source: client-go, package `csaupgrade`.
    """
    entries = get_objects(live, "metadata", "managedFields")
    ours = {"manager": constants.FIELD_MANAGER, "operation": "Apply"}
    updates = [entry for entry in entries if entry.get("operation") == "Update" and not entry.get("subresource")]
    if not updates or any(ours.items() <= entry.items() for entry in entries):
        return None
    # Without any managed field, the API server would give all fields to the manager `before-first-apply`.
    fields: JsonObject = {"f:metadata": {"f:labels": {f"f:{names.STORE_LABEL}": {}}}}
    if (path := REMOVABLE_FIELDS.get(kind)) is not None:
        for entry in updates:
            fields = _merge(fields, _select_path(get_object(entry, "fieldsV1"), path))
    return [{**updates[0], **ours, "fieldsV1": fields}, *(entry for entry in entries if entry not in updates)]


def _select_path(fields: JsonObject, path: tuple[str, ...]) -> JsonObject:
    if not path:
        return fields
    selected = _select_path(get_object(fields, path[0]), path[1:])
    return {path[0]: selected} if selected else {}


def _merge(one: JsonObject, other: JsonObject) -> JsonObject:
    return {key: _merge(get_object(one, key), get_object(other, key)) for key in {**one, **other}}

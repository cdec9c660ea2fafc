"""The first step of a pass: writes back the fields that an older CRD has pruned, and saves a copy of the spec.

A pass acts only on the stored spec, never on the copy. Users can write the annotation, so its values must pass the API
server's validation and admission first.
"""

from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core.errors import KubeFailure, ResourceGone
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.resource import IgnoredFields, PartialResource, parse_partial_resource
from sharedlogkv_operator.core.model.saved_spec import (
    ANNOTATION,
    build_annotation,
    build_spec_patch,
    find_whole_spec,
    list_differences,
)
from sharedlogkv_operator.logs import log


async def keep_spec_whole(kube: KubeClient, resource: PartialResource) -> tuple[PartialResource, IgnoredFields]:
    """Return the resource as it is stored afterwards, and the fields that it still lacks.

    A failed write does not stop the pass, and the next pass repeats it.

    Raises:
        ResourceGone: the resource was deleted.
    """
    if resource.identity.deletion_time is not None:
        return resource, IgnoredFields()
    whole, error = find_whole_spec(resource), ""
    if whole != resource.raw.get("spec"):
        try:
            resource = await _write_back(kube, resource, whole)
        except KubeFailure as failure:
            error = str(failure)
    stored = get_object(resource.raw, "spec")
    pruned = tuple(sorted(list_differences(whole, stored)))
    annotation = build_annotation(resource, whole if pruned else stored)
    if resource.annotations.get(ANNOTATION) != annotation:
        try:
            resource = await _patch(kube, resource, {"metadata": {"annotations": {ANNOTATION: annotation}}})
        except KubeFailure as failure:
            log.warning("the copy of a spec was not saved", resource=resource.identity.key, error=str(failure))
    return resource, IgnoredFields(pruned=pruned, error=error)


async def _write_back(kube: KubeClient, resource: PartialResource, whole: JsonObject) -> PartialResource:
    """Write the whole spec. While the older CRD is installed, this changes nothing."""
    written = await _patch(kube, resource, {"spec": build_spec_patch(whole, get_object(resource.raw, "spec"))})
    if written.identity.generation == resource.identity.generation:
        return written
    fields = list(list_differences(written.raw["spec"], resource.raw["spec"]))
    log.info("pruned fields were written back", resource=resource.identity.key, fields=fields)
    # The write has made the operator the owner. A user's server-side apply could not change or remove the fields.
    owners = get_objects(resource.raw, "metadata", "managedFields")
    return await _patch(kube, written, {"metadata": {"managedFields": owners}}) if owners else written


async def _patch(kube: KubeClient, resource: PartialResource, patch: JsonObject) -> PartialResource:
    written = await kube.patch_resource(resource.identity, patch)
    if written is None:
        raise ResourceGone(f"{resource.identity.key} was deleted")
    return parse_partial_resource(written)

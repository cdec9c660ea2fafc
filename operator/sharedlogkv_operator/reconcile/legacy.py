"""Keeps the stores of the release b693092 working: their deprecated fields, and the migration of a running store.

The Deployment of such a store has another selector, and selectors are immutable. So the operator replaces the
Deployment, while the old pods continue to serve reads:

1. `prepare` records that the store may keep its topic, and sets the spec to the store's old behaviour.
2. `orphan_old_replicas` deletes the Deployment without its ReplicaSets. It gives their pods the current store label,
   so the Service keeps selecting them. The pass then creates the new Deployment like any missing child.
3. `stop_old_replicas` deletes the old ReplicaSets as soon as one new replica is ready. Old replicas refuse the tokens
   of new replicas, and can't reach a new leader. So the two kinds must serve together as briefly as possible.

The annotation `MIGRATION_ANNOTATION` records the progress, so a pass may be interrupted anywhere. `kubectl replace`
drops annotations, so `status.topic.exemptFromPrefixes` also shows that a migration has begun. An administrator
ends the exemption from the topic prefixes by removing this field.

Metrics do not keep their old names:

| metric of b693092 | new name |
|---|---|
| `slkv_operator_resources` | `slkv_operator_store_condition`, with other labels |
| `slkv_operator_scaling_looks_total` | `slkv_operator_scaling_syncs_total` |
| `slkv_operator_scaling_look_failures_total` | `slkv_operator_scaling_sync_failures_total` |
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from msgspec import structs

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.clients.kube import KubeClient
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.adoption import is_owned
from sharedlogkv_operator.core.children.manifests import COMPONENT_LABEL
from sharedlogkv_operator.core.children.scaling import read_replicas
from sharedlogkv_operator.core.errors import KubeFailure
from sharedlogkv_operator.core.json_fields import JsonObject, get_object, get_objects
from sharedlogkv_operator.core.model.conditions import TOPIC_USABLE, Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.pods import view_deployment
from sharedlogkv_operator.core.model.resource import Consistency, Identity, Resource, ScalingMode
from sharedlogkv_operator.core.topic.topic_check import ROLLOUT_HELD
from sharedlogkv_operator.logs import log
from sharedlogkv_operator.reconcile.children import describe_failure
from sharedlogkv_operator.reconcile.schedule import BUSY_SECONDS

OLD_STORE_LABEL: Final = f"{names.GROUP}/cluster"
"""The predecessor of `names.STORE_LABEL`. A migrated store's pods keep it, because users' policies select it."""

MIGRATION_ANNOTATION: Final = f"{names.GROUP}/migration"
STARTED: Final = "Started"
FINISHED: Final = "Finished"

OLD_BEHAVIOUR: Final[Mapping[str, JsonObject]] = {
    "access": {"mode": "Open"},
    "tls": {"mode": "Disabled"},
    # Policies add up. Ours would admit all sources to an open store that the owner's own policies protect.
    "networkPolicy": {"enabled": False},
    "service": {"trafficDistribution": "None"},
}
"""The sections of the spec that b693092 lacks, with the values by which a store behaves as it did there."""

DEFAULT_SHED_AT_LAG_SECONDS: Final = 30
DEFAULT_MAX_LAG_SECONDS: Final = 1
"""Both releases have these defaults. The API server has stored them in each resource."""


# --- deprecated fields -----------------------------------------------------------------------------------------------


def translate(resource: Resource) -> Resource:
    """Return the resource with the successors of its deprecated fields and values, and with a warning for each.

    The API server fills in a successor's default, so the operator can't tell whether a user has set it. Therefore a
    deprecated field applies while its successor has the default value.
    """
    spec, warnings = resource.spec, []
    reads, autoscaling, template = spec.reads, spec.autoscaling, spec.pod_template
    if spec.max_lag_seconds is not None and spec.max_lag_seconds != DEFAULT_SHED_AT_LAG_SECONDS:
        warnings.append("replace spec.maxLagSeconds with spec.reads.shedAtLagSeconds")
        if reads.shed_at_lag_seconds == DEFAULT_SHED_AT_LAG_SECONDS:
            reads = structs.replace(reads, shed_at_lag_seconds=spec.max_lag_seconds)
    if reads.max_lag_ms is not None and reads.max_lag_ms != DEFAULT_MAX_LAG_SECONDS * 1000:
        warnings.append("replace spec.reads.maxLagMs with spec.reads.maxLagSeconds")
        if reads.max_lag_seconds == DEFAULT_MAX_LAG_SECONDS:
            reads = structs.replace(reads, max_lag_seconds=reads.max_lag_ms / 1000)
    if reads.default_consistency is Consistency.SESSION:
        warnings.append("replace spec.reads.defaultConsistency Session with Eventual")
        reads = structs.replace(reads, default_consistency=Consistency.EVENTUAL)
    if autoscaling.mode is ScalingMode.EXTERNAL:
        warnings.append("replace spec.autoscaling.mode External with None")
        autoscaling = structs.replace(autoscaling, mode=ScalingMode.NONE)
    if spec.bootstrap and spec.bootstrap.backup and spec.bootstrap.backup.server_side_encryption:
        warnings.append("remove spec.bootstrap.backup.serverSideEncryption, which has no effect on a download")
    if _has_begun(resource):
        template = structs.replace(template, labels={**template.labels, OLD_STORE_LABEL: resource.identity.name})
    spec = structs.replace(spec, reads=reads, autoscaling=autoscaling, pod_template=template)
    return replace(resource, spec=spec, deprecations=tuple(warnings))


# --- the migration of a running store --------------------------------------------------------------------------------


class Migration:
    """The three steps of the migration. They send no request for a running store of a later release."""

    def __init__(self, kube: KubeClient) -> None:
        """Create the steps. All stores share them."""
        self._kube = kube

    async def prepare(self, resource: Resource, *, is_paused: bool) -> bool:
        """Start the migration if the store has an old Deployment. Return True if the resource must be read again.

        After a failure the pass continues, so that it can revoke tokens. It changes no child of such a store, because
        the new Deployment fails its dry run. The next pass tries again.
        """
        try:
            return await self._prepare(resource, is_paused=is_paused)
        except KubeFailure as error:
            log.warning("a store was not prepared for a migration", resource=resource.identity.key, error=str(error))
            return False

    async def _prepare(self, resource: Resource, *, is_paused: bool) -> bool:
        identity, binding = resource.identity, resource.binding
        # Trust only the status, which tenants can't write. A store id shows that new replicas have run.
        if binding is None or binding.store_id is not None:
            return False
        if await self._find_old_deployment(identity) is None:
            return False
        if not binding.exempt_from_prefixes:
            topic = structs.replace(binding, exempt_from_prefixes=True).to_json()
            written = await self._kube.write_status(identity, {**resource.status, "topic": topic})
            return get_object(written or {}, "status", "topic") == topic  # an older CRD drops the field
        if is_paused or MIGRATION_ANNOTATION in resource.annotations:
            return False
        written_sections = set(_find_user_written_sections(resource))
        spec = {name: old for name, old in OLD_BEHAVIOUR.items() if name not in written_sections}
        await self._write_progress(identity, STARTED, spec)
        return True

    async def orphan_old_replicas(self, resource: Resource, outcome: Outcome) -> tuple[Resource, Outcome]:
        """Orphan the old ReplicaSets. Until the old Deployment is gone, a problem keeps the children unchanged."""
        if not _is_under_way(resource) or outcome.problem is not None or outcome.is_beginning_lost:
            return resource, outcome
        identity = resource.identity
        try:
            if (deployment := await self._find_old_deployment(identity)) is not None:
                if MIGRATION_ANNOTATION not in resource.annotations:
                    return resource, outcome  # `prepare` has failed, so the spec lacks the old behaviour
                if outcome.topic is None or outcome.topic.reason not in TOPIC_USABLE:
                    return resource, replace(outcome, problem=outcome.topic)  # new replicas could not start
                if outcome.first_offset is None:  # the old replicas may have the only copy of some keys
                    return resource, replace(outcome, problem=Finding(Reason.KAFKA_UNAVAILABLE, ROLLOUT_HELD.message))
                await self._add_owner(identity, await self._list_old_replica_sets(identity))
                await self._delete(identity, "Deployment", deployment, orphan=True)
                waiting = Finding(Reason.ROLLING_OUT, "the Deployment of the first release is being replaced")
                return resource, replace(outcome, problem=waiting, requeue_seconds=BUSY_SECONDS)
            replica_sets = await self._list_old_replica_sets(identity)
            await self._add_owner(identity, replica_sets)
            await self._add_store_label(identity, replica_sets)
        except KubeFailure as error:
            return resource, replace(outcome, problem=_describe_failure(error))
        count = sum(read_replicas(replica_set) or 0 for replica_set in replica_sets)
        if resource.spec.is_autoscaled and count:  # the deleted Deployment had the autoscaler's count
            resource = replace(resource, spec=structs.replace(resource.spec, replicas=count))
        return resource, outcome

    async def stop_old_replicas(self, resource: Resource, outcome: Outcome) -> Outcome:
        """Finish the migration if a new replica is ready. Until then, count the old replicas in the outcome."""
        identity, replicas = resource.identity, outcome.replicas
        if not _is_under_way(resource) or replicas is None:
            return outcome
        try:
            # Take the selector and the ready count from one read. `replicas.deployment` may still count the old pods.
            deployment = await self._kube.get_child("Deployment", identity.namespace, identity.name)
            if deployment is None or _has_old_selector(deployment):
                return outcome
            new = view_deployment(deployment)
            replica_sets = await self._list_old_replica_sets(identity)
            if outcome.is_beginning_lost or (replicas.wanted and not new.ready):
                old = [view_deployment(replica_set) for replica_set in replica_sets]
                count, ready = sum(view.replicas for view in old), sum(view.ready for view in old)
                both = replace(new, replicas=new.replicas + count, ready=ready)
                return replace(outcome, replicas=replace(replicas, deployment=both))
            for replica_set in replica_sets:
                await self._delete(identity, "ReplicaSet", replica_set)
            await self._write_progress(identity, FINISHED, {})
        except KubeFailure as error:
            return replace(outcome, problem=_describe_failure(error))
        event = Event(False, EventReason.MIGRATED.value, "the replicas of the first release were replaced")
        is_news = replica_sets or resource.annotations.get(MIGRATION_ANNOTATION) == STARTED
        return replace(outcome, events=(*outcome.events, event)) if is_news else outcome

    async def _find_old_deployment(self, identity: Identity) -> JsonObject | None:
        key = ("Deployment", identity.namespace, identity.name)
        # The cache holds only children with the current store label.
        deployment = await self._kube.get_child(*key) or await self._kube.get_child(*key, fresh=True)
        return deployment if deployment and is_owned(deployment, identity) and _has_old_selector(deployment) else None

    async def _list_old_replica_sets(self, identity: Identity) -> Sequence[JsonObject]:
        listed = await self._kube.list_replica_sets(identity.namespace, _build_old_selector_text(identity))
        return [replica_set for replica_set in listed if _has_old_selector(replica_set)]

    async def _add_owner(self, identity: Identity, replica_sets: Sequence[JsonObject]) -> None:
        """Make the store an owner of the ReplicaSets, so that they are deleted with it."""
        owner = {
            "apiVersion": constants.API_VERSION,
            "kind": constants.KIND,
            "name": identity.name,
            "uid": identity.uid,
        }
        for replica_set in replica_sets:
            if not is_owned(replica_set, identity):
                owners = [*get_objects(replica_set, "metadata", "ownerReferences"), owner]
                patch = {"metadata": {"ownerReferences": owners}}
                await self._kube.merge_patch("ReplicaSet", identity.namespace, _read_name(replica_set), patch)

    async def _add_store_label(self, identity: Identity, replica_sets: Sequence[JsonObject]) -> None:
        """Label the old pods and their templates. The old Deployment must be gone, or it would replace these pods."""
        labelled = {"metadata": {"labels": {names.STORE_LABEL: identity.name}}}
        for replica_set in replica_sets:
            if names.STORE_LABEL not in get_object(replica_set, "spec", "template", "metadata", "labels"):
                patch = {"spec": {"template": labelled}}
                await self._kube.merge_patch("ReplicaSet", identity.namespace, _read_name(replica_set), patch)
        for pod in await self._kube.list_pods(identity.namespace, _build_old_selector_text(identity), fresh=True):
            if names.STORE_LABEL not in get_object(pod, "metadata", "labels"):
                await self._kube.merge_patch("Pod", identity.namespace, _read_name(pod), labelled)

    async def _delete(self, identity: Identity, kind: str, live: JsonObject, *, orphan: bool = False) -> None:
        uid = str(get_object(live, "metadata")["uid"])
        await self._kube.delete_child(kind, identity.namespace, _read_name(live), uid=uid, orphan=orphan)

    async def _write_progress(self, identity: Identity, progress: str, spec: JsonObject) -> None:
        """Set the annotation and fields of the spec in one write. The version protects a user's concurrent change."""
        precondition = {"resourceVersion": identity.resource_version} if spec else {}
        metadata = {"uid": identity.uid, **precondition, "annotations": {MIGRATION_ANNOTATION: progress}}
        patch = {"metadata": metadata, "spec": spec}
        await self._kube.merge_patch(constants.KIND, identity.namespace, identity.name, patch)


def _has_begun(resource: Resource) -> bool:
    is_exempt = resource.binding is not None and resource.binding.exempt_from_prefixes
    return is_exempt or MIGRATION_ANNOTATION in resource.annotations


def _is_under_way(resource: Resource) -> bool:
    return _has_begun(resource) and resource.annotations.get(MIGRATION_ANNOTATION) != FINISHED


def _find_user_written_sections(resource: Resource) -> Iterator[str]:
    """Yield the sections of the spec that a user has written. The API server has filled in the others."""
    for entry in get_objects(resource.raw, "metadata", "managedFields"):
        yield from (name.removeprefix("f:") for name in get_object(entry, "fieldsV1", "f:spec"))
    # `kubectl apply` owns no field that it sets to its default value.
    with suppress(ValueError, AttributeError):
        applied = json.loads(resource.annotations.get("kubectl.kubernetes.io/last-applied-configuration", "{}"))
        yield from get_object(applied, "spec")


def _has_old_selector(workload: JsonObject) -> bool:
    return OLD_STORE_LABEL in get_object(workload, "spec", "selector", "matchLabels")


def _build_old_selector_text(identity: Identity) -> str:
    return f"{COMPONENT_LABEL}=replica,{OLD_STORE_LABEL}={identity.name}"


def _read_name(live: JsonObject) -> str:
    return str(get_object(live, "metadata")["name"])


def _describe_failure(error: KubeFailure) -> Finding:
    return describe_failure(error, "the replicas of the first release can't be replaced: ")

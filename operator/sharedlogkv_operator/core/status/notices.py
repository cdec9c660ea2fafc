"""Derives the conditions that exist only while they are True. They affect neither `Ready` nor `Available`."""

from collections.abc import Iterator, Sequence

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.children.memory import describe_oversize
from sharedlogkv_operator.core.model.conditions import (
    STEP_NOTICES,
    TOPIC_NOTICES,
    TRUE,
    Condition,
    Finding,
)
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import AccessMode, PartialResource, Resource
from sharedlogkv_operator.core.move.report import describe_outdated_manifest
from sharedlogkv_operator.core.status.ignored_fields import describe_ignored_fields
from sharedlogkv_operator.core.status.previous import Previous


def list_notices(
    resource: PartialResource, outcome: Outcome, previous: Previous, *, shown: Sequence[Condition]
) -> Iterator[Condition]:
    """Yield the notices of a store. `shown` has its other conditions."""
    yield from _spec_notices(resource, outcome.replicas)
    yield from _topic_notices(outcome, previous)
    yield from _step_notices(outcome, previous)
    yield from _replica_warning(outcome, previous, shown)


def _replica_warning(outcome: Outcome, previous: Previous, shown: Sequence[Condition]) -> Iterator[Condition]:
    """Yield a condition with all reports of replicas that the other conditions leave out."""
    if (replicas := outcome.replicas) is None:
        yield from filter(None, [None if outcome.lacks_deployment else previous.valid("ReplicaWarning")])
        return
    left_out = [
        warning
        for warning in dict.fromkeys((*replicas.warnings, *replicas.refusals))
        if not any(each.reason == warning.reason.value or str(warning) in each.message for each in shown)
    ]
    if left_out:
        yield Finding(left_out[0].reason, "; ".join(map(str, left_out))).to_condition("ReplicaWarning", TRUE)


def _spec_notices(resource: PartialResource, replicas: Replicas | None) -> Iterator[Condition]:
    """Yield the conditions that point out a choice in the spec. They exist only while they are True."""
    if not isinstance(resource, Resource):
        return
    if resource.spec.access.mode is AccessMode.OPEN:
        message = "every client that reaches the store may read and write all keys, because spec.access.mode is Open"
        yield Finding(Reason.ACCESS_OPEN, message).to_condition("Open", TRUE)
    if _is_decrypted(resource, replicas):
        message = "data of an encrypted topic or backup is copied to a plain topic, whose readers see all of it"
        yield Finding(Reason.ENCRYPTION_REMOVED, message).to_condition("Decrypted", TRUE)
    if resource.deprecations:
        yield Finding(Reason.DEPRECATED_FIELDS, "; ".join(resource.deprecations)).to_condition("Deprecated", TRUE)
    if outdated := describe_outdated_manifest(resource):
        yield outdated.to_condition("ManifestOutdated", TRUE)
    if ignored := describe_ignored_fields(resource.ignored):
        yield ignored.to_condition("FieldsIgnored", TRUE)
    if warning := describe_oversize(resource.spec, replicas.pods if replicas else ()):
        yield Finding(Reason.MAX_BYTES_ABOVE_MEMORY, warning).to_condition("Oversized", TRUE)


def _is_decrypted(resource: Resource, replicas: Replicas | None) -> bool:
    """Return True if the plain topic has data that was encrypted, or if a move is about to fill such a topic."""
    if resource.encryption is None:
        return "decrypted" in resource.status or (replicas is not None and replicas.has_decrypted_restore)
    move = resource.move
    return resource.is_moving and move is not None and move.topic_id is not None and move.encryption_key is None


def _topic_notices(outcome: Outcome, previous: Previous) -> list[Condition]:
    """Return the conditions about the topic's settings. They stay as they are while the topic is not observed."""
    if outcome.topic_notices is None:
        return [previous.conditions[type_] for type_ in TOPIC_NOTICES if type_ in previous.conditions]
    return [finding.to_condition(type_, TRUE) for type_, finding in outcome.topic_notices.items()]


def _step_notices(outcome: Outcome, previous: Previous) -> Iterator[Condition]:
    for type_ in STEP_NOTICES:
        if type_ not in outcome.notices:
            yield from filter(None, [previous.valid(type_)])
        elif (finding := outcome.notices[type_]) is not None:
            yield finding.to_condition(type_, TRUE)

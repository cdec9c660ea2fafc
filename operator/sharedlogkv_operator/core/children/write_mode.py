"""Choose the write mode of the replicas while `spec.writeMode` changes.

Leader and Leaderless replicas must never run together: a Leaderless write would bypass the conditions that the leader
checks. So the store first rolls out ReadOnly replicas. Reads continue, and writes wait. The first matching rule wins:

1. If the spec asks for ReadOnly, use it at once.
2. If a replica of the other writing mode runs or can still start, use ReadOnly. A terminating pod can still write.
3. If the Deployment's controller has not seen the latest template, use ReadOnly. It may still act on an earlier one.
4. Otherwise use the mode of the spec.

The rules depend only on the current objects, so a pass may be interrupted anywhere.
Read the Deployment first, then ReplicaSets, then pods. Otherwise an object created in between is missed.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import JsonObject
from sharedlogkv_operator.core.model.pods import is_ended, read_template_variables, read_variables, view_deployment
from sharedlogkv_operator.core.model.resource import WriteMode


@dataclass(frozen=True, slots=True)
class Workload:
    """The objects that run replicas or can start them.

    Attributes:
        deployment: the store's Deployment; None if it does not exist.
        replica_sets: the ReplicaSets of the Deployment.
        pods: the store's pods, including terminating pods.
    """

    deployment: JsonObject | None
    replica_sets: Sequence[JsonObject]
    pods: Sequence[JsonObject]


def choose_write_mode(wanted: WriteMode, workload: Workload) -> WriteMode:
    """Return the write mode for the Deployment's pod template."""
    if wanted is WriteMode.READ_ONLY:
        return wanted
    harmless = {None, WriteMode.READ_ONLY.value, wanted.value}
    is_observed = workload.deployment is None or view_deployment(workload.deployment).is_observed
    return wanted if is_observed and set(_find_modes(workload)) <= harmless else WriteMode.READ_ONLY


def parse_template_mode(owner: JsonObject) -> str | None:
    """Return the write mode in the template of a Deployment or ReplicaSet, or None if it has no replica container."""
    return read_template_variables(owner).get(constants.ENV_WRITE_MODE)


def _find_modes(workload: Workload) -> Iterable[str | None]:
    if workload.deployment is not None:
        yield parse_template_mode(workload.deployment)
    for replica_set in workload.replica_sets:
        if _can_create_pods(replica_set):
            yield parse_template_mode(replica_set)
    for pod in workload.pods:
        if not is_ended(pod):
            yield read_variables(pod).get(constants.ENV_WRITE_MODE)


def _can_create_pods(replica_set: JsonObject) -> bool:
    """Return False only if the ReplicaSet is scaled to zero and its controller has confirmed that."""
    try:
        metadata, spec, status = (replica_set[part] for part in ("metadata", "spec", "status"))
        seen = status["observedGeneration"] >= metadata["generation"]  # type: ignore[index] # opaque values
        return bool(spec["replicas"] or not seen or status["replicas"])  # type: ignore[index] # as above
    except (KeyError, TypeError):
        return True

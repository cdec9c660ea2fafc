"""Decides when all old pods must stop before a new pod starts. The Deployment then has the strategy Recreate.

- The store has another topic. The old pods are still Ready, so a rolling update would serve two stores at one address.
  After a move, the second Deployment serves meanwhile.
- A person has accepted a lost beginning, and a new pod stays unready beside old pods that have more keys.
"""

from typing import Final

from sharedlogkv.api import names
from sharedlogkv.api.topic_move import MoveStatus, Step
from sharedlogkv_operator.core.children.manifests import Manifest
from sharedlogkv_operator.core.children.second_deployment import AT_ONCE
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import has_current_first_offset, read_template_variables, view_deployment
from sharedlogkv_operator.core.model.resource import TopicBinding

RECREATE: Final = {"type": "Recreate"}
MAP_INCOMPLETE: Final = "MapIncomplete"


def has_other_topic(deployment: JsonObject, topic_id: str) -> bool:
    """Return True if the Deployment's pod template names another topic."""
    return read_template_variables(deployment).get(names.ENV_TOPIC_ID, topic_id) != topic_id


def is_rollout_blocked(binding: TopicBinding | None, replicas: Replicas | None) -> bool:
    """Return True if a pod from after an accepted loss waits for the end of the pods from before it."""
    if binding is None or replicas is None or not binding.skips_after_rollout:
        return False
    new = [pod.name for pod in replicas.pods if has_current_first_offset(pod, binding)]
    is_waiting = any(name in new and reason == MAP_INCOMPLETE for name, (reason, _) in replicas.unready.items())
    return is_waiting and len(new) < len(replicas.pods)


def choose_strategy(
    manifest: Manifest, live: JsonObject | None, *, topic_id: str, is_blocked: bool, move: MoveStatus | None = None
) -> Manifest:
    """Return the Deployment's manifest, with another strategy if old pods must stop first."""
    has_moved = move is not None and (move.step, move.topic_id) == (Step.REPLACING, topic_id)
    if live is None or not (has_moved or is_blocked or has_other_topic(live, topic_id) or _is_recreating(live)):
        return manifest
    return {**manifest, "spec": {**get_object(manifest, "spec"), "strategy": AT_ONCE if has_moved else RECREATE}}


def _is_recreating(deployment: JsonObject) -> bool:
    """Return True until a new pod exists. The counts omit terminating pods, so zero pods prove nothing."""
    progress = view_deployment(deployment)
    has_only_new_pods = progress.is_observed and 0 < progress.updated == progress.replicas
    return get_object(deployment, "spec", "strategy") == RECREATE and not has_only_new_pods

"""Decides the operator's part of a rescue in place, which needs no room for more pods (ADR 42).

| state | begins when | the operator | the plugin |
|---|---|---|---|
| Holding | the request names the bound topic | keeps the pods | stops the writes, saves the data, sets `to` |
| Restoring | the topic in `to` is bound | replaces all pods | restores the data |
| none | a new replica reports a finished restore | removes the request | |

Removing the request ends the hold, but only the plugin resumes the writes. While Restoring, it has no effect.
"""

from dataclasses import replace

from sharedlogkv.api import names
from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.rescue import RescueRequest
from sharedlogkv_operator.core.json_fields import get_object
from sharedlogkv_operator.core.model.backup_status import RestoreState
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.events import EventReason
from sharedlogkv_operator.core.model.outcome import Event, Outcome
from sharedlogkv_operator.core.model.rescue import RescueState, RescueStatus, parse_rescue_status
from sharedlogkv_operator.core.model.resource import Identity, Resource, WriteMode


def format_rescue_command(identity: Identity) -> str:
    """Return the command that begins or continues a rescue."""
    return f"kubectl slkv rescue {identity.name} -n {identity.namespace}"


def is_hold_requested(resource: Resource) -> bool:
    """Return True if a rescue of the bound topic is requested."""
    request = RescueRequest.parse(resource.annotations)
    return request is not None and resource.binding is not None and request.topic_id == resource.binding.id


def is_in_place_switch_requested(resource: Resource) -> bool:
    """Return True if the pods are held, and the plugin has saved their data."""
    request, status = RescueRequest.parse(resource.annotations), parse_rescue_status(resource.status)
    if request is None or status is None or not is_hold_requested(resource):
        return False
    return bool(request.to) and (status.topic_id, status.state) == (request.topic_id, RescueState.HOLDING)


def is_rescue_target(resource: Resource) -> bool:
    """Return True if the spec names the topic to which a rescue moves the store."""
    request = RescueRequest.parse(resource.annotations)
    return request is not None and request.to == _name_target(resource)


def find_in_place_obstacle(resource: Resource) -> str | None:
    """Return the reason why the spec does not allow the requested move; None if it does."""
    if not is_rescue_target(resource):
        return f"the spec names {_name_target(resource)}, which is not the rescue's target; has a tool reverted it?"
    request, encryption = RescueRequest.parse(resource.annotations), resource.spec.encryption
    key = "" if encryption is None else f"{encryption.secret_name}/{encryption.key}"
    if request is not None and request.key != key:
        change = f"from {request.key or 'none'} to {key or 'none'}"
        return f"spec.encryption has changed {change} since the rescue's plan; has a tool reverted it?"
    if resource.spec.write_mode is WriteMode.READ_ONLY:
        return "a restore needs writeMode Leader"
    return "spec.suspend is true, so no replica could take the data" if resource.spec.suspend else None


def advance_rescue(resource: Resource, outcome: Outcome) -> Outcome:
    """Return the outcome with the next state of the rescue, or with its end."""
    request, status = RescueRequest.parse(resource.annotations), parse_rescue_status(resource.status)
    binding = resource.binding
    if binding is None:
        return outcome
    if is_hold_requested(resource):
        if is_rescue_target(resource) and resource.next_topic_name is None and outcome.first_offset is not None:
            # The request must not wait here: it would move the store after a later loss, with an outdated backup.
            text = f"topic {binding.name} still exists; rescue the store to a topic with another name"
            return _end(resource, outcome, Event(True, EventReason.RESCUE_FAILED.value, text))
        if status is None and _would_save_plain_data(resource):
            text = "the plugin would save an encrypted store to a plain file; use kubectl-slkv of this release"
            return _end(resource, outcome, Event(True, EventReason.RESCUE_FAILED.value, text))
        is_held = outcome.are_pods_held or (status is not None and status.topic_id == binding.id)
        holding = RescueStatus(binding.id, RescueState.HOLDING, outcome.in_place_problem)
        return replace(outcome, rescue=holding) if is_held else outcome
    if status is None and request is not None and binding.rescued and is_rescue_target(resource):
        status = RescueStatus(request.topic_id, RescueState.RESTORING)  # the resource has lost its status
    if status is None or status.state is RescueState.HOLDING or not binding.rescued:
        return _end(resource, outcome)
    if outcome.restore is None or outcome.restore.state is not RestoreState.FINISHED:
        return replace(outcome, rescue=status)
    text = f"the data of the topic with the id {status.topic_id} was restored into topic {binding.name}"
    return _end(resource, outcome, Event(False, EventReason.RESCUED.value, text))


def choose_rescue_status(resource: Resource, outcome: Outcome) -> RescueStatus | None:
    """Return `status.rescue` after a pass. It stays if the pass has not looked at the rescue."""
    return None if outcome.is_rescue_over else outcome.rescue or parse_rescue_status(resource.status)


def describe_rescue(resource: Resource, outcome: Outcome) -> Finding | None:
    """Return the next step of an unfinished rescue; None if there is none."""
    status, command = choose_rescue_status(resource, outcome), format_rescue_command(resource.identity)
    if status is None:
        return None
    if status.state is RescueState.RESTORING:
        text = f"clients are refused until the saved data is restored into topic {resource.spec.topic.name}"
    elif status.problem is not None:
        text = f"the store can't move to its new topic: {status.problem.removesuffix('.')}"
    else:
        text = "the operator holds back rollouts, scaling and evictions while the data is saved"
    return Finding(Reason.RESCUING, f"{text}. If the rescue was interrupted, run: {command}")


def _would_save_plain_data(resource: Resource) -> bool:
    """Return True for the request of a plugin that knows no encryption. It saves nothing before the hold."""
    request = RescueRequest.parse(resource.annotations)
    is_plain = request is not None and bool(request.run) and not request.file_secret
    return is_plain and (resource.encryption is not None or resource.spec.encryption is not None)


def _name_target(resource: Resource) -> str:
    """Return the value of `to` that matches the spec. It has the brokers as the user has spelled them."""
    brokers = get_object(resource.raw, "spec", "kafka").get("bootstrapServers")
    return f"{brokers}/{resource.next_topic_name or resource.spec.topic.name}"


def _end(resource: Resource, outcome: Outcome, *events: Event) -> Outcome:
    finished = (*outcome.finished_annotations, *(resource.annotations.keys() & {names.RESCUE_ANNOTATION}))
    return replace(outcome, is_rescue_over=True, finished_annotations=finished, events=(*outcome.events, *events))

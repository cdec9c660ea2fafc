"""Decides whether a store is settled. Such a store gets cheap checks instead of passes (ADR 59).

A check asks the replicas and writes the status, but skips the steps that change something. That is safe as long as
the inputs of these steps are the same as in the last pass:

| input of a pass | a change is noticed by |
|---|---|
| the resource, its children, pods and Secrets | the watches; a broken watch counts as a change |
| the topic | `manager.settled_stores`, which asks for all topics of a cluster at once |
| the replicas' reports, the keys of service accounts, and the dates of certificates | the check |
| any other deadline | a pass that the step requests with `Outcome.requeue_seconds`, or the safeguard pass |
"""

from dataclasses import dataclass
from datetime import datetime
from typing import Final, NamedTuple

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import ReplicaStatus
from sharedlogkv_operator.clients.kafka import ListedTopic
from sharedlogkv_operator.core.access.access_file import Issuer
from sharedlogkv_operator.core.json_fields import JsonObject, get_objects
from sharedlogkv_operator.core.model.kafka_login import StoreLogin
from sharedlogkv_operator.core.model.outcome import Outcome, Replicas
from sharedlogkv_operator.core.model.resource import Resource
from sharedlogkv_operator.core.topic.last_copy import find_hold

FIGURES: Final = dict.fromkeys(("message", "log", "start", "replay", "load", "store", "quotas"))
"""The parts of a replica's report that change in a healthy store. A check runs all steps that read them."""

STATUS_FIGURES: Final = dict.fromkeys(("progress", "lagSeconds"))
"""The parts of the status that change in a healthy store."""


class AccessInputs(NamedTuple):
    """The inputs of the access step that no watch reports: the issuer, and the next date in a certificate."""

    issuer: Issuer | None
    valid_until: datetime


@dataclass(frozen=True, slots=True)
class SettledStore:
    """The inputs and the results of a settled store's last pass.

    Attributes:
        resource: the resource, without its body.
        outcome: the results of the steps. A check renews the replicas' reports in it.
        access: the inputs of the access step.
        login: the credentials for Kafka.
    """

    resource: Resource
    outcome: Outcome
    access: AccessInputs
    login: StoreLogin

    def has_same_topic(self, listed: ListedTopic | None) -> bool:
        """Return True if the topic is as the pass has seen it, and has not lost its end."""
        outcome = self.outcome
        if listed is None or (listed.topic, listed.first_offset) != (outcome.seen_topic, outcome.first_offset):
            return False
        return outcome.progress is None or listed.end_offset is None or listed.end_offset >= outcome.progress.position

    def has_same_replicas(self, replicas: Replicas | None) -> bool:
        """Return True if the same replicas answer, and only their `FIGURES` have changed."""
        return _list_facts(replicas) == _list_facts(self.outcome.replicas)


def is_kafka_down(outcome: Outcome) -> bool:
    """Return True if the pass has got no answer from Kafka."""
    return outcome.topic is not None and outcome.topic.reason is Reason.KAFKA_UNAVAILABLE


def is_settled(resource: Resource, outcome: Outcome, status: JsonObject) -> bool:
    """Return True if the pass that led to this status has changed nothing, and has nothing to try again.

    A store whose Kafka is down may be settled too. Otherwise a thousand such stores would keep the operator busy.
    """
    values = {each["type"]: each["status"] for each in get_objects(status, "conditions")}
    is_healthy = (values["Ready"], values["Reconciling"]) == ("True", "False")
    is_pending = outcome.problem or outcome.backup_problem or outcome.requeue_seconds or find_hold(resource)
    has_changed = outcome.events or {**status, **STATUS_FIGURES} != {**resource.status, **STATUS_FIGURES}
    return (is_healthy or is_kafka_down(outcome)) and outcome.replicas is not None and not (is_pending or has_changed)


def _list_facts(replicas: Replicas | None) -> dict[str, ReplicaStatus] | None:
    return None if replicas is None else {pod: _drop_figures(status) for pod, status in replicas.statuses.items()}


def _drop_figures(status: ReplicaStatus) -> ReplicaStatus:
    warnings, refusals = ([each.reason for each in problems] for problems in (status.warnings, status.refusals))
    return structs.replace(status, warnings=warnings, refusals=refusals, **FIGURES)

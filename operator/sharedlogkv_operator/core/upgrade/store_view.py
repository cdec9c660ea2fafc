"""Sums up one store for `core.upgrade.fleet`, from its resource, its Deployment and the pods of its trial."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from typing import Final

from sharedlogkv.api.reasons import Mark, select
from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.children.upgrade import read_image, read_label, read_previous_image
from sharedlogkv_operator.core.json_fields import JsonObject, get_object
from sharedlogkv_operator.core.model.conditions import Condition, ConditionStatus
from sharedlogkv_operator.core.model.pods import PodView, view_deployment
from sharedlogkv_operator.core.model.resource import PartialResource
from sharedlogkv_operator.core.upgrade.trial import Circumstances, Pace, Trial, TrialState, is_rolled_out, judge_trial

HALTED: Final = "UpgradeHalted"

IMAGE_STALLS: Final = frozenset(select(Mark.IMAGE))
"""The reasons of `Stalled` that an image can cause. All others are the store's own problems."""

OUTAGES: Final = frozenset(reason for reason in IMAGE_STALLS if reason.row.outage)
"""The reasons of `Available` that a faulty image can cause although its pods are ready."""


class Canary(Enum):
    """The values of `constants.CANARY_LABEL`."""

    FIRST = "true"
    NOT_FIRST = "false"
    IGNORED = "ignore"


class Health(Enum):
    """The state of a store's replicas. Only a healthy store can show that a new image is at fault."""

    HEALTHY = auto()
    DEGRADED = auto()  # some replica serves, but pods are missing or being replaced, or the status has a problem
    BROKEN = auto()  # no replica serves, or the rollout has missed its progress deadline
    SUSPENDED = auto()


@dataclass(frozen=True, slots=True)
class StoreView:
    """One store.

    Attributes:
        key: `<namespace>/<name>`.
        image: the image in the Deployment.
        pinned_image: `spec.image`.
        previous_image: the default image before the store's latest upgrade.
        canary: None if the label is missing or has an unknown value.
        is_fragile: the rollout stops old pods before new pods are ready, so a faulty image hurts the store.
        halt_message: the message of the condition `UpgradeHalted`; empty without it.
    """

    key: str
    image: str
    pinned_image: str | None
    previous_image: str | None
    canary: Canary | None
    health: Health
    is_fragile: bool
    trial: Trial
    halt_message: str


def view_store(
    resource: PartialResource,
    conditions: Mapping[str, Condition],
    deployment: JsonObject,
    pods: Sequence[PodView],
    *,
    pace: Pace,
    now: datetime,
    advanced_at: datetime | None = None,
) -> StoreView:
    """Return the view of a store that has a Deployment. `conditions` may be newer than `resource.status`."""
    spec = get_object(resource.raw, "spec")
    label = (read_label(resource.raw, constants.CANARY_LABEL) or "").lower()
    canary = next((each for each in Canary if each.value == label), None)
    circumstances = _find_circumstances(
        resource, conditions, advanced_at, is_deployment_paused=view_deployment(deployment).is_paused
    )
    trial = judge_trial(deployment, pods, circumstances, pace=pace, now=now)
    if canary is Canary.IGNORED and trial.state is TrialState.FAILED:
        trial = Trial(TrialState.INCONCLUSIVE)
    return StoreView(
        key=resource.identity.key,
        image=read_image(deployment) or "",
        pinned_image=str(spec["image"]) if spec.get("image") else None,
        previous_image=read_previous_image(deployment),
        canary=canary,
        health=Health.SUSPENDED if spec.get("suspend") else _judge_health(deployment, circumstances),
        is_fragile=get_object(deployment, "spec", "strategy", "rollingUpdate").get("maxUnavailable") not in (0, "0%"),
        trial=trial,
        halt_message=conditions[HALTED].message if HALTED in conditions else "",
    )


def _find_circumstances(
    resource: PartialResource,
    conditions: Mapping[str, Condition],
    advanced_at: datetime | None,
    *,
    is_deployment_paused: bool,
) -> Circumstances:
    true = {type_: each for type_, each in conditions.items() if each.status is ConditionStatus.TRUE}
    has_own_problem = (
        is_deployment_paused
        or resource.identity.deletion_time is not None
        or "TopicReady" not in true
        or "Paused" in true
        or ("Stalled" in true and true["Stalled"].reason not in IMAGE_STALLS)
    )
    available = conditions.get("Available")
    outage = available.message if available is not None and available.reason in OUTAGES else ""
    has_own_volumes = bool(get_object(resource.raw, "spec", "podTemplate").get("volumes"))
    return Circumstances(has_own_problem, outage, has_own_volumes, advanced_at)


def _judge_health(deployment: JsonObject, circumstances: Circumstances) -> Health:
    progress = view_deployment(deployment)
    if progress.available == 0 or progress.is_overdue:
        return Health.BROKEN
    is_healthy = is_rolled_out(deployment) and not circumstances.has_own_problem and not circumstances.outage
    return Health.HEALTHY if is_healthy else Health.DEGRADED

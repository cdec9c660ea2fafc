"""The advice that `kubectl slkv status` prints. The advice for a condition's reason is in its row in `api/reasons.py`.

Texts are Markdown, with links relative to docs/operations.md. Run `make generate` after a change.
"""

from dataclasses import dataclass
from typing import Final

from sharedlogkv.api.reasons import EDIT, LOGS, Reason


@dataclass(frozen=True, slots=True)
class Step:
    """Advice for one problem.

    Attributes:
        text: what to do.
        command: a command that fixes the problem, or shows details. It never deletes data.
        runbook: the page and the section with more details. By default, it is the reason's entry in the runbook.
    """

    text: str
    command: str | None = None
    runbook: str | None = None


STEPS: Final[dict[str, Step]] = {
    reason: Step(reason.row.advice, reason.row.command, reason.row.runbook) for reason in Reason if reason.row.advice
}
"""The advice for each reason that needs some, except for those of scaling."""

SCALING_STEPS: Final = {
    "MetricsUnavailable": Step("Let the operator reach port 9090 of the replicas."),
    **dict.fromkeys(
        ("ApplyStalled", "FetchBound"), Step("Check the brokers and the network. More replicas would not help.")
    ),
    "WriteBound": Step("Give each replica up to one CPU, write less, or split the store."),
    "PinnedLoad": Step("Watches stay where they are. Raise `minReplicas` and restart some clients, or add CPU."),
    "HeavyConnection": Step("Let the client open several connections, or give each replica more CPU."),
    "Ineffective": Step(
        "Clients stay on a busy replica. Let them connect through the Service, and leave `service.moveClients` on."
    ),
    "ZoneBound": Step("Add nodes to the zone, or remove `service.trafficDistribution`."),
    "Straggler": Step("If it recurs, check the replica's node and its CPU limit."),
    **dict.fromkeys(
        ("AtMaximum", "EgressBound"),
        Step("Raise `maxReplicas` or `maxBrokerEgressBytesPerSecond`, if the brokers can send more."),
    ),
    "UnresumableStreams": Step("A scale-down may end watches for good. To accept this, lower `maxReplicas`."),
    "ScalingRefused": Step("Correct the policy in the message, or the operator's permissions."),
    "ScalingPaused": Step("Remove the annotation `sharedlog.dev/pause-scaling`."),
}

_IMAGE: Final = Step(
    "A pod can't pull its image. Correct the image's name, or spec.podTemplate.imagePullSecrets.", EDIT
)
POD_STEPS: Final = {
    "ErrImagePull": _IMAGE,
    "ImagePullBackOff": _IMAGE,
    "Unschedulable": Step(
        "No node suits a pod. Lower spec.resources, relax spec.podTemplate, or add nodes. If only an additional pod "
        "has no room, set spec.rollout to maxSurge 0 and maxUnavailable 1.",
        EDIT,
    ),
    "OOMKilled": Step("A replica ran out of memory. Raise spec.resources.limits.memory.", EDIT),
    "CrashLoopBackOff": Step("A replica ends after each start. Its log has the cause.", f"{LOGS} --previous"),
    "CreateContainerConfigError": Step("A pod lacks a Secret or a setting. Correct what its state names.", EDIT),
    "InvalidImageName": _IMAGE,
}

CREATION_STEPS: Final = {
    "quota": Step(
        "A quota refuses a pod. Raise the quota, or fit spec.resources to it. If only an additional pod has no room, "
        "set spec.rollout to maxSurge 0 and maxUnavailable 1.",
        "{kubectl} describe resourcequotas",
    ),
    "(cpu|memory) limit|usage per|limit to request": Step(
        "A LimitRange refuses the pods. Set requests and limits in spec.resources that it allows.",
        "{kubectl} describe limitranges",
    ),
    "": Step("Kubernetes refuses the pods. Correct spec.podTemplate, or the policy in the message.", EDIT),
}
"""The advice for pods that can't be created, by a pattern in Kubernetes' error. The first match counts."""

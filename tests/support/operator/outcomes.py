"""Parts of the outcome of a pass, for tests of conditions and status."""

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import DeploymentView
from sharedlogkv_operator.core.model.resource import TopicBinding, TopicOrigin, WriteMode
from tests.support.operator.objects import Manifest

BOUND = Finding(Reason.TOPIC_BOUND, "bound")
BINDING = TopicBinding("demo.store", "topic-1", TopicOrigin.CREATED)


def replicas(
    wanted: int = 3, *, troubles: tuple[str, ...] = (), lag: float | None = None, **deployment: object
) -> Replicas:
    """Return replicas that are all ready. `deployment` overrides fields of the Deployment's status."""
    counts = dict.fromkeys(("replicas", "updated", "ready", "available"), wanted)
    fields: Manifest = {"is_observed": True, "failure": "", **counts, **deployment}
    view = DeploymentView(**fields)
    return Replicas(wanted=wanted, deployment=view, troubles=troubles, lag_seconds=lag, write_mode=WriteMode.LEADERLESS)

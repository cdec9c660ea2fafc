"""Parts of the outcome of a pass, for tests of conditions and status."""

from dataclasses import replace
from typing import Any

from msgspec import structs

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import Finding
from sharedlogkv_operator.core.model.outcome import Replicas
from sharedlogkv_operator.core.model.pods import DeploymentView, PodView
from sharedlogkv_operator.core.model.resource import TopicBinding, TopicOrigin, WriteMode
from tests.support.operator.objects import Manifest, build_resource
from tests.support.operator.statuses import build_replica_status

BOUND = Finding(Reason.TOPIC_BOUND, "bound")
BINDING = TopicBinding("demo.store", "topic-1", TopicOrigin.CREATED)


def replicas(
    wanted: int = 3, *, troubles: tuple[str, ...] = (), lag: float | None = None, **deployment: object
) -> Replicas:
    """Return replicas that are all ready. `deployment` overrides fields of the Deployment's status."""
    counts = dict.fromkeys(("replicas", "updated", "ready", "available"), wanted)
    fields: Manifest = {"is_observed": True, "failure": "", **counts, **deployment}
    view = DeploymentView(**fields)
    found = Replicas(wanted, view, WriteMode.LEADERLESS, build_resource().spec, BINDING, troubles=troubles)
    found = in_mode(found, WriteMode.LEADERLESS)
    return found if lag is None else reporting(found, lag_seconds=lag)


def in_mode(found: Replicas, write_mode: WriteMode, *, awaited: WriteMode | None = None) -> Replicas:
    """Return the replicas with this write mode in the pod template. The spec has the same one, or `awaited`."""
    return replace(found, write_mode=write_mode, spec=structs.replace(found.spec, write_mode=awaited or write_mode))


def reporting(found: Replicas, **fields: Any) -> Replicas:
    """Return the replicas with the ready pod `store-1`, whose status has these fields.

    With the field `leader`, the write mode is Leader.
    """
    pod = PodView("store-1", "10.0.0.1", is_ready=True, trouble="", topic_id=BINDING.id)
    found = replace(found, pods=(pod,), statuses={pod.name: build_replica_status(**fields)})
    return in_mode(found, WriteMode.LEADER) if "leader" in fields else found

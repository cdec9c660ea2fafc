"""The result of an evaluation: the desired replica count and its reason."""

from dataclasses import dataclass
from enum import Enum

from sharedlogkv_operator.core.autoscaler.snapshot import Snapshot
from sharedlogkv_operator.core.autoscaler.state import State


class Rule(Enum):
    """The rules, in the order of their evaluation. The module `rules` explains them."""

    OUT_OF_BOUNDS = "OutOfBounds"
    METRICS_UNAVAILABLE = "MetricsUnavailable"
    BOOTING = "Booting"
    APPLY_STALLED = "ApplyStalled"
    FETCH_BOUND = "FetchBound"
    STRAGGLER = "Straggler"
    CROSS_ZONE = "CrossZone"
    READ_STEAL = "ReadSteal"
    CONNECTIONS = "Connections"
    CATCH_UP = "CatchUp"
    DOWN = "Down"
    WRITE_BOUND = "WriteBound"
    PINNED_LOAD = "PinnedLoad"
    HEAVY_CONNECTION = "HeavyConnection"
    REBALANCING = "Rebalancing"
    INEFFECTIVE = "Ineffective"
    ZONE_BOUND = "ZoneBound"
    UNRESUMABLE_STREAMS = "UnresumableStreams"
    STEADY = "Steady"
    MANUAL = "Manual"


class Limit(Enum):
    """A limit that keeps the replica count below a rule's recommendation."""

    MAXIMUM = "AtMaximum"
    EGRESS = "EgressBound"


@dataclass(frozen=True, slots=True)
class Decision:
    """The result of the first rule that matched.

    Attributes:
        desired: the desired number of replicas.
        rule: the rule that matched.
        message: the explanation for users, with the measured figures.
        limit: the limit that capped `desired`, if any.
        removal_order: for a scale-down, the pods in the order in which they should be removed.
        state: the input for the next evaluation.
    """

    desired: int
    rule: Rule
    message: str
    limit: Limit | None
    removal_order: tuple[str, ...]
    state: State


def scale_to(
    snapshot: Snapshot,
    rule: Rule,
    desired: int,
    message: str,
    *,
    limit: Limit | None = None,
    removal_order: tuple[str, ...] = (),
    state: State | None = None,
) -> Decision:
    """Returns a decision for `desired` replicas. `state` defaults to the snapshot's state."""
    return Decision(desired, rule, message, limit, removal_order, state or snapshot.state)


def hold(
    snapshot: Snapshot, rule: Rule, message: str, *, limit: Limit | None = None, state: State | None = None
) -> Decision:
    """Returns a decision that keeps the current replica count."""
    return scale_to(snapshot, rule, snapshot.replicas, message, limit=limit, state=state)


def format_count(replicas: int) -> str:
    """Returns a number of replicas for a message."""
    return "1 replica" if replicas == 1 else f"{replicas} replicas"

"""The state that the autoscaler keeps between evaluations, and the part that survives a restart.

A replacement is saved in `status.scaling.memory`, and the routing in `status.scaling.crossZone`. Rates are not saved,
because they are measured again within seconds. The stabilization window also starts again, so a restart can delay a
scale-down but never cause it.
"""

from dataclasses import dataclass, field

import msgspec

from sharedlogkv_operator.core.autoscaler.model import Estimates
from sharedlogkv_operator.core.autoscaler.observation import History
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject


@dataclass(frozen=True, slots=True)
class Recommendation:
    """The replica counts that the load needed at one time. The stabilization windows compare these entries.

    Attributes:
        at: seconds since the epoch.
        needed: the smallest sufficient count, used to scale up.
        with_reserve: the count including a reserve against flapping, used to scale down.
    """

    at: float
    needed: int
    with_reserve: int


class Replacement(ApiStruct, frozen=True):
    """The replacement of a straggler: an extra replica starts, and then the straggler is removed.

    Attributes:
        pod: the straggler's name.
        base: the replica count before and after the replacement.
        started: seconds since the epoch.
    """

    pod: str
    base: int
    started: float


@dataclass(frozen=True, slots=True)
class State:
    """The autoscaler's state for one store. Times are seconds since the epoch.

    Attributes:
        history: the latest samples.
        estimates: the averaged load.
        recommendations: the entries within the stabilization windows, oldest first.
        observed_since: the time of the first evaluation.
        uneven_since: the time since which a replica is overloaded beside an idle one, or None.
        is_cross_zone: the Service should route clients across zones.
        light_since: with `is_cross_zone`, the time since which one replica would be enough, or None.
        suspect: a pod that lags behind the others, and the time at which this began.
        replacement: the replacement in progress.
        replaced_at: the end of the last replacement.
        scaled_at: the time of the last change of the replica count.
    """

    history: History = field(default_factory=dict)
    estimates: Estimates = field(default_factory=Estimates)
    recommendations: tuple[Recommendation, ...] = ()
    observed_since: float = 0.0
    uneven_since: float | None = None
    is_cross_zone: bool = False
    light_since: float | None = None
    suspect: tuple[str, float] | None = None
    replacement: Replacement | None = None
    replaced_at: float = 0.0
    scaled_at: float = 0.0


class _Saved(ApiStruct, frozen=True):
    """`status.scaling.memory`. `State` describes the fields."""

    scaled_at: float | None = None
    replaced_at: float | None = None
    replacement: Replacement | None = None


def dump_state(state: State) -> JsonObject:
    """Returns the persistent part of the state as JSON. It is empty until the first scaling."""
    return _Saved(state.scaled_at or None, state.replaced_at or None, state.replacement).to_json()


def load_state(memory: object) -> State:
    """Returns the state saved by `dump_state`. Invalid input gives a new state, which only costs time."""
    try:
        saved = msgspec.convert(memory, _Saved)
    except msgspec.ValidationError:
        return State()
    return State(scaled_at=saved.scaled_at or 0.0, replaced_at=saved.replaced_at or 0.0, replacement=saved.replacement)

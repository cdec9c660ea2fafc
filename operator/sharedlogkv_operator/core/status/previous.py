"""The conditions before a pass. Their transition times show how long a state has lasted."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from sharedlogkv.api.reasons import Reason
from sharedlogkv_operator.core.model.conditions import TRUE, Condition, ConditionStatus


@dataclass(frozen=True, slots=True)
class Previous:
    """The conditions before this pass, with the current generation and time."""

    conditions: Mapping[str, Condition]
    generation: int
    now: datetime

    def valid(self, type_: str) -> Condition | None:
        """Return the previous condition. `Ready` describes one spec, so a change of the spec invalidates it."""
        condition = self.conditions.get(type_)
        if condition is None or (type_ == "Ready" and condition.observed_generation != self.generation):
            return None
        return condition

    def was_true(self, type_: str) -> bool:
        """Return True if the condition was True."""
        condition = self.valid(type_)
        return condition is not None and condition.status is TRUE

    def had_reason(self, type_: str, reason: Reason) -> bool:
        """Return True if the condition had this reason."""
        condition = self.valid(type_)
        return condition is not None and condition.reason == reason.value

    def seconds_in(self, type_: str, status: ConditionStatus) -> float:
        """Return the time for which a condition has had this status; 0 if it had another status."""
        condition = self.conditions.get(type_)
        if condition is None or condition.status is not status or condition.last_transition_time is None:
            return 0.0
        return (self.now - condition.last_transition_time).total_seconds()

"""`status.rescue`: the operator's answer to the request in `sharedlogkv/api/rescue.py` (ADR 42)."""

from enum import Enum

import msgspec

from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object


class RescueState(Enum):
    """The progress of a rescue."""

    HOLDING = "Holding"
    RESTORING = "Restoring"


class RescueStatus(ApiStruct, frozen=True):
    """`status.rescue`. `problem` says why the store can't move to the new topic."""

    topic_id: str
    state: RescueState
    problem: str | None = None


def parse_rescue_status(status: JsonObject) -> RescueStatus | None:
    """Return `status.rescue`, or None if no rescue runs."""
    rescue = get_object(status, "rescue")
    return msgspec.convert(rescue, RescueStatus) if rescue else None

"""The request and the status through which `kubectl slkv rescue` and the operator work together (ADR 42)."""

from collections.abc import Mapping
from enum import Enum

import msgspec

from sharedlogkv_operator.core import constants
from sharedlogkv_operator.core.json_fields import ApiStruct, JsonObject, get_object


class RescueRequest(ApiStruct, frozen=True):
    """The annotation's value. The plugin keeps its own notes in further members.

    Attributes:
        topic_id: the topic that the store leaves. So the request has no effect on a later topic.
        to: `<bootstrapServers>/<name>` of the new topic; None until the data is saved.
        key: `<secretName>/<key>` of the encryption that the user has confirmed; None for a plain topic.
        run: the id of the plugin's command; None during a cancellation.
        file_secret: the Secret with the key of the plugin's file; None if the file is plain.
    """

    topic_id: str
    to: str | None = None
    key: str | None = None
    run: str | None = None
    file_secret: str | None = None


class RescueState(Enum):
    """The progress of a rescue."""

    HOLDING = "Holding"
    RESTORING = "Restoring"


class RescueStatus(ApiStruct, frozen=True):
    """`status.rescue`. `problem` says why the store can't move to the new topic."""

    topic_id: str
    state: RescueState
    problem: str | None = None


def parse_rescue_request(annotations: Mapping[str, str]) -> RescueRequest | None:
    """Return the request, or None if the annotation is missing or invalid."""
    try:
        return msgspec.json.decode(annotations[constants.RESCUE_ANNOTATION], type=RescueRequest)
    except (KeyError, msgspec.DecodeError, RecursionError):
        return None


def parse_rescue_status(status: JsonObject) -> RescueStatus | None:
    """Return `status.rescue`, or None if no rescue runs."""
    rescue = get_object(status, "rescue")
    return msgspec.convert(rescue, RescueStatus) if rescue else None

"""The request through which `kubectl slkv rescue` and the operator work together (ADR 42)."""

import json
from collections.abc import Mapping
from typing import Any, Self

import msgspec

from sharedlogkv.api.names import RESCUE_ANNOTATION


class RescueRequest(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The value of `RESCUE_ANNOTATION`. The operator reads only `topic_id`, `run`, `to`, `key` and `file_secret`.

    Attributes:
        topic_id: the topic that the store leaves. The request has no effect on any other topic.
        run: random id of the command that owns the rescue; empty during a cancellation.
        file: the absolute path of the backup file.
        content: the store, revision and size of the file, once it is verified.
        changes: the planned patch of the spec.
        to: the new topic as `SERVERS/TOPIC`. It is set together with the patch of the spec, and requests the switch.
        undo: the patch that takes the changes back, while the spec has them.
        is_cancelling: the writes may have resumed.
        key: `SECRET/NAME` of the new topic's key, as the user has confirmed it; empty for a plain topic.
        file_secret: the Secret with the file's key; empty for a plain file.
        plain_topics: see the plugin's `RescuePlan`.
        retired_keys: see the plugin's `RescuePlan`.
    """

    topic_id: str
    run: str = ""
    file: str = ""
    content: str = ""
    changes: dict[str, Any] = {}
    to: str = ""
    undo: dict[str, Any] = {}
    is_cancelling: bool = msgspec.field(default=False, name="cancelling")
    key: str = ""
    file_secret: str = ""
    plain_topics: tuple[str, ...] = ()
    retired_keys: tuple[str, ...] = ()

    @classmethod
    def parse(cls, annotations: Mapping[str, str]) -> Self | None:
        """Return the request in a store's annotations, or None if it is missing or invalid. Ignore null fields."""
        try:
            members = msgspec.convert(json.loads(annotations[RESCUE_ANNOTATION]), dict[str, Any])
            return msgspec.convert({name: value for name, value in members.items() if value is not None}, cls)
        except (KeyError, ValueError, msgspec.ValidationError, RecursionError):
            return None

    def encode(self) -> str:
        """Return the value of the annotation. Unlike msgspec, `json` can write a path that is not UTF-8."""
        return json.dumps(msgspec.to_builtins(self))

"""The request through which `kubectl slkv rescue` and the operator work together (ADR 42)."""

import json
import re
from collections.abc import Mapping
from typing import Any, Final, Self

import msgspec

from sharedlogkv.api.names import GROUP, RESCUE_ANNOTATION

MOVE_ANNOTATION: Final = f"{GROUP}/move-request"
"""The plugin notes here which fields it has set for a move, as a `RescueRequest`. The operator does not read it."""

_TOPIC_CHARACTERS: Final = 249


def name_next_topic(topic: str) -> str:
    """Return a name with the same prefix, so that ACLs and the operator's rules for tenants still fit."""
    earlier = re.fullmatch(r"(.+)-rescued-([0-9]+)", topic)
    stem, suffix = (earlier[1], f"-rescued-{int(earlier[2]) + 1}") if earlier else (topic, "-rescued-1")
    return stem[: _TOPIC_CHARACTERS - len(suffix)] + suffix


class RescueRequest(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The value of `RESCUE_ANNOTATION`. The operator reads only `topic_id`, `run`, `to`, `key` and `file_secret`.

    Attributes:
        topic_id: the topic that the store leaves. The request has no effect on any other topic.
        run: random id of the command that owns the rescue; empty for a move.
        file: the absolute path of the backup file.
        content: the store, revision and size of the file, once it is verified.
        changes: the planned patch of the spec.
        to: the new topic as `SERVERS/TOPIC`. It is set together with the patch of the spec, and requests the switch.
        undo: the patch that takes the changes back, while the spec has them.
        is_cancelling: set by the plugin of 0.4.0 while it resumes the writes.
        key: `SECRET/NAME` of the new topic's key, as the user has confirmed it; empty for a plain topic.
        file_secret: the Secret with the file's key; empty for a plain file.
        plain_topics: `TOPIC at SERVERS` of the topics that keep plain data of a store that is encrypted afterwards.
        retired_keys: `SECRET/NAME` of the keys that the store does not need afterwards.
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
    def parse(cls, annotations: Mapping[str, str], name: str = RESCUE_ANNOTATION) -> Self | None:
        """Return the request in a store's annotations, or None if it is missing or invalid. Ignore null fields."""
        try:
            members = msgspec.convert(json.loads(annotations[name]), dict[str, Any])
            return msgspec.convert({key: value for key, value in members.items() if value is not None}, cls)
        except (KeyError, ValueError, msgspec.ValidationError, RecursionError):
            return None

    def encode(self) -> str:
        """Return the value of the annotation. Unlike msgspec, `json` can write a path that is not UTF-8."""
        return json.dumps(msgspec.to_builtins(self))

"""`status.move` of a store that leaves its topic (ADR 60). The operator writes it, and the plugin follows it."""

from collections.abc import Sequence
from datetime import datetime
from enum import StrEnum

import msgspec


class Step(StrEnum):
    """The steps of a move, in their order. Up to `SWITCHING`, a failure leads back to `PREPARING`."""

    PREPARING = "Preparing"  # the new topic and its pods start; the old pods take writes
    COPYING = "Copying"  # the writes are stopped
    SWITCHING = "Switching"  # the copy is verified, and the old topic may have the record of the switch
    SWITCHED = "Switched"  # the switch is decided, and the new pods open
    REPLACING = "Replacing"  # the new topic is bound, and the store's Deployment replaces its pods
    DONE = "Done"
    CANCELLED = "Cancelled"

    @property
    def is_over(self) -> bool:
        """True if the move needs no further work."""
        return self in (Step.DONE, Step.CANCELLED)


class MoveStatus(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True, kw_only=True):
    """The latest move of a store. The CRD describes the fields."""

    step: Step
    from_topic_id: str
    topic: str
    bootstrap_servers: str
    topic_id: str | None = None
    is_topic_created: bool = msgspec.field(default=False, name="topicCreated")
    encryption_key: str | None = None
    keys: int | None = None
    copied_keys: int | None = None
    content_hash: str | None = None
    problem: str | None = None
    stop_time: datetime | None = None
    failures: int = 0
    failed_generation: int | None = None
    automatic_rescue_times: Sequence[datetime] = []  # A tuple would never equal the stored status.

    def is_leaving(self, bound_id: str) -> bool:
        """Return True if this move is unfinished, and the store is still bound to its old topic."""
        return self.from_topic_id == bound_id and not self.step.is_over

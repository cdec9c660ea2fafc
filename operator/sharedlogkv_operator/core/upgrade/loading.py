"""Notices that a new replica loads its map, so that its trial does not time out however long the log is."""

from dataclasses import dataclass, field
from datetime import datetime

from sharedlogkv_operator.core.json_fields import JsonObject, get_objects
from sharedlogkv_operator.core.model.outcome import Replicas


@dataclass(slots=True)
class Loading:
    """The progress of the starts during one trial. A replay that begins again must pass its earlier best.

    Attributes:
        advanced_at: the last time at which a start got further than all earlier ones; None if none has.
    """

    advanced_at: datetime | None = None
    _best: dict[tuple[str, str], float] = field(default_factory=dict)  # by ReplicaSet and phase

    def observe(self, replicas: Replicas, now: datetime) -> None:
        """Note the starts of the pods that have the Deployment's image."""
        for pod in replicas.pods:
            start = status.start if (status := replicas.statuses.get(pod.name)) else None
            if start is None or start.is_done or start.progress is None or pod.image != replicas.template_image:
                continue
            stage = pod.replica_set, start.phase
            if start.progress > self._best.setdefault(stage, start.progress):
                self._best[stage], self.advanced_at = start.progress, now


def has_running_start(resource: JsonObject) -> bool:
    """Return True if the store's status names a replica that loads its map."""
    return any("progressPercent" in start for start in get_objects(resource, "status", "starts"))

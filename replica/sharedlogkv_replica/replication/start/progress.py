"""How a replica has got its map, or how far it has come: for `/status` and the metrics."""

import enum
from collections import Counter

from sharedlogkv.api.status import StartStatus
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.replication.start.exchange import Failure


class Source(enum.Enum):
    """Origin of a map. The values are those of the option `--start-from`."""

    PEER = "peer"
    LOG = "log"


class Phase(enum.Enum):
    """The steps of a start. The values appear in `/status`."""

    SEARCHING = "searching"
    RECEIVING = "receiving"
    VERIFYING = "verifying"
    REPLAYING = "replaying"
    DONE = "done"


class StartProgress:
    """The start of the process, or the replay after the last complete map was dropped.

    Args:
        source, phase: the first source that is tried, and the first phase.
        age_seconds: time since the process began.

    Attributes:
        source: the source that is tried, or has given the map. A snapshot in the log counts as the log.
        donor: name of the donor; None unless the map comes from a snapshot.
        ratio: the part of this phase that is done, from 0 to 1; None if it is unknown.
        fallback_reason: the reason why the last donor has failed, if no peer has given the map; None otherwise.
        fallbacks: failed attempts to start from a peer, since the process began.
    """

    def __init__(self, source: Source, phase: Phase, *, age_seconds: float) -> None:
        self.source = source
        self.phase = phase
        self.donor: str | None = None
        self.ratio: float | None = None
        self.fallback_reason: str | None = None
        self.fallbacks: Counter[Failure] = Counter()
        self._began_at = self._ended_at = clock.monotonic() - age_seconds

    @property
    def seconds(self) -> float:
        """Duration of the start until now, or until its end."""
        return (self._ended_at if self.phase is Phase.DONE else clock.monotonic()) - self._began_at

    def enter(self, phase: Phase, *, donor: str | None = None) -> None:
        """Begin a phase before the last one."""
        self.phase, self.donor, self.ratio = phase, donor, None
        if phase is Phase.REPLAYING:
            self.source = Source.LOG

    def finish(self) -> None:
        """Note that the map is complete. A further call changes nothing."""
        if self.phase is not Phase.DONE:
            self.phase, self.ratio, self._ended_at = Phase.DONE, 1.0, clock.monotonic()

    def map_dropped(self) -> None:
        """Begin again if the map was complete."""
        if self.phase is Phase.DONE:
            self._began_at, self.fallback_reason = clock.monotonic(), None
            self.enter(Phase.REPLAYING)

    def describe(self) -> StartStatus:
        """Return the `start` object of the `/status` document."""
        return StartStatus(
            source=self.source.value,
            donor=self.donor,
            phase=self.phase.value,
            progress=self.ratio,
            seconds=self.seconds,
            fallback_reason=self.fallback_reason,
        )

"""Election timer: time since this replica heard a leader, and the earliest time at which it may claim the leadership.

It has the same role as Raft's election timeout. One difference: the timer runs only while the replica could have heard
a leader. A suspended replica (a stopped process, a paused virtual machine) may have missed any number of heartbeats, so
its timer starts again. The timer notices a suspension when a step runs much later than it was scheduled.
"""

import math


class ElectionTimer:
    """Computes times, in seconds of the monotonic clock. The election acts on them."""

    def __init__(self) -> None:
        self._last_heard = -math.inf
        self._no_claim_before = -math.inf
        self._next_step: float | None = None

    def restart(self, now: float) -> None:
        """Restart the timer: a leader was heard, or this replica could not have heard one until now."""
        self._last_heard = now

    def delay_claim(self, until: float) -> None:
        """Forbid a claim before `until`. An earlier call with a later time stays in force."""
        self._no_claim_before = max(self._no_claim_before, until)

    def replace_claim_delay(self, until: float = -math.inf) -> None:
        """Forbid a claim before `until`, and forget all earlier delays."""
        self._no_claim_before = until

    def expires_at(self, election_timeout_seconds: float) -> float:
        """Return the time from which this replica suspects that there is no leader, and may claim the leadership."""
        return max(self._last_heard + election_timeout_seconds, self._no_claim_before)

    def schedule(self, next_step: float | None) -> None:
        """Remember when the next step is due. None means that only an event can cause a step."""
        self._next_step = next_step

    def was_suspended(self, now: float, *, tolerance_seconds: float) -> bool:
        """Return whether the step at `now` runs so late that the process must have been suspended."""
        return self._next_step is not None and now > self._next_step + tolerance_seconds

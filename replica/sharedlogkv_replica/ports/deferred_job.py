"""The long work of one request of any protocol: its wait for the processor and for memory, and its reservation."""

from collections.abc import Callable
from typing import final

from sharedlogkv_replica.aio.long_work import Job
from sharedlogkv_replica.ports.limits import Limits
from sharedlogkv_replica.ports.transfers import Room, Transfers


@final
class DeferredJob:
    """Runs the steps of one request, one at a time. The owner must call `close` when the request ends.

    Args:
        transfers: has the queues and the budget.
        tenant: the tenant of the request.
        now: the time, by the port's clock.
        is_held_back: returns True while a step that needs room must also wait for the client. Then the step leaves its
            queue until `wake`.

    Attributes:
        began_at: the start of `Limits.queue_timeout_seconds`. The owner may renew it for each step.
    """

    __slots__ = (
        "_is_held_back", "_may_refuse", "_reserved_bytes", "_room", "_step", "_tenant", "_transfers", "_wanted_bytes",
        "began_at",
    )  # fmt: skip

    def __init__(
        self, transfers: Transfers, tenant: str, now: float, is_held_back: Callable[[], bool] | None = None
    ) -> None:
        self.began_at = now
        self._transfers = transfers
        self._tenant = tenant
        self._is_held_back = is_held_back
        self._step: Job | None = None
        self._room = Room.NONE
        self._may_refuse = False
        self._wanted_bytes = self._reserved_bytes = 0

    @property
    def is_waiting(self) -> bool:
        """True from `add` until the step begins."""
        return self._step is not None

    @property
    def may_refuse(self) -> bool:
        """True if a step waits, and the request can still be refused."""
        return self._step is not None and self._may_refuse

    def add(self, step: Job, *, needs_room: bool, may_refuse: bool, reserved_bytes: int) -> None:
        """Run `step` as long work (`aio/long_work.py`).

        Args:
            step: continues the request. It must not raise, and may add the next step.
            needs_room: whether it also waits for room in the memory budget.
            may_refuse: whether the request has had no effect yet.
            reserved_bytes: memory to reserve from the start of the step until `close`, for a large result.
        """
        assert self._step is None, "a request defers one step at a time"
        self._step, self._may_refuse, self._wanted_bytes = step, may_refuse, reserved_bytes
        room = Room.RESERVATION if reserved_bytes else Room.TRANSFER
        self._room = room if needs_room else Room.NONE
        self.wake()

    def wake(self) -> None:
        """Put the waiting step into its queue, unless it is there."""
        if self._step is not None:
            self._transfers.add(self._run, self._room, self._tenant)

    def is_overdue(self, now: float, limits: Limits) -> bool:
        """Return whether the request should be refused, because it has waited for too long."""
        return self.may_refuse and now - self.began_at > limits.queue_timeout_seconds

    def close(self) -> None:
        """Drop the waiting step, and end the reservation."""
        if self._step is not None:
            self._step = None
            self._transfers.discard(self._run)
        if self._reserved_bytes:
            self._transfers.reserve(-self._reserved_bytes, self._tenant)
            self._reserved_bytes = 0

    def _run(self) -> None:
        if self._room is not Room.NONE and self._is_held_back is not None and self._is_held_back():
            return
        step, self._step = self._step, None
        assert step is not None, "a dropped step leaves its queue"
        if self._wanted_bytes:
            self._reserved_bytes += self._wanted_bytes
            self._transfers.reserve(self._wanted_bytes, self._tenant)
        step()

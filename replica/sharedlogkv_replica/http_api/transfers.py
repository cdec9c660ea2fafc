"""The connections of one server that hold memory, or wait for memory or for the processor.

`core/memory_budget.py` says what a transfer is. While the budget has no room for another one:

| | |
|---|---|
| a `Deferred` answer, such as a page of a list | waits; 503 after `Limits.queue_timeout_seconds` |
| the next events of a watch | wait |
| a large request body | 503 |
| a connection that has held memory for `Limits.hold_timeout_seconds` | is ended |
"""

from collections import OrderedDict
from typing import Protocol, final

from sharedlogkv_replica.aio.long_work import Job, WorkQueue
from sharedlogkv_replica.core.memory_budget import MemoryBudget


class Holder(Protocol):
    """A connection with a transfer."""

    def end_transfer(self) -> None:
        """Free the memory of the transfer, at the expense of the client."""


@final
class Transfers:
    """The transfers of one server.

    Attributes:
        budget: counts their memory.
        for_processor: jobs that only wait for their share of the event loop.
        for_room: jobs that also wait for room in the budget.
        for_reservation: jobs that also wait until they may call `reserve`.
    """

    def __init__(self, budget: MemoryBudget | None = None) -> None:
        self.budget = MemoryBudget() if budget is None else budget
        self.for_processor = WorkQueue()
        self.for_room = WorkQueue(self.budget.has_room)
        self.for_reservation = WorkQueue(self._may_reserve)
        self._holders: OrderedDict[Holder, float] = OrderedDict()  # with the start of their transfers, the oldest first
        self._reserved_bytes = 0

    def resume(self) -> None:
        """Continue the waiting jobs, because the budget may have room again."""
        self.for_room.resume()
        self.for_reservation.resume()

    def discard(self, job: Job) -> None:
        """Remove `job` from all queues."""
        for queue in (self.for_processor, self.for_room, self.for_reservation):
            queue.discard(job)

    def reserve(self, size_bytes: int) -> None:
        """Reserve room for a result that will come from the leader. A negative size ends a reservation.

        Reservations only hold back other reservations. Otherwise a failover would hold back lists and watches.
        """
        self._reserved_bytes += size_bytes
        self.for_reservation.resume()

    def _may_reserve(self) -> bool:
        return self.budget.transfer_bytes + self._reserved_bytes < self.budget.transfer_limit_bytes

    def add_holder(self, holder: Holder, now: float) -> None:
        """Note that `holder` has a transfer. One that had it before keeps its start."""
        self._holders.setdefault(holder, now)

    def remove_holder(self, holder: Holder) -> None:
        """Note that `holder` has no transfer."""
        self._holders.pop(holder, None)

    def end_slow_holders(self, *, began_before: float) -> None:
        """End transfers that began before this time, the oldest first, until the budget has room."""
        while self._holders and not self.budget.has_room():
            holder, began_at = next(iter(self._holders.items()))
            if began_at >= began_before:
                return
            self._end(holder)

    def end_overdraft(self) -> None:
        """End transfers, the oldest first, until the budget is not overdrawn. A single one may be of any size."""
        while len(self._holders) > 1 and self.budget.is_overdrawn():
            self._end(next(iter(self._holders)))

    def _end(self, holder: Holder) -> None:
        self.remove_holder(holder)
        holder.end_transfer()

"""The connections of one server that hold memory, or wait for memory or for the processor.

`core/health/memory_budget.py` says what a transfer is. While the budget has no room for another one:

| | |
|---|---|
| a `DeferredJob`, such as a page of a list | waits; 503 after `Limits.queue_timeout_seconds` |
| the next events of a watch | wait if the limit is exceeded by 4 MiB |
| the next piece of a large response | waits if the limit is exceeded by 6 MiB |
| a large request body | 503 |
| a client that has not read, or not completed its input, for `Limits.hold_timeout_seconds` | is ended |
"""

import enum
from collections import OrderedDict
from typing import Protocol, final

from sharedlogkv_replica.aio.long_work import Job, WorkQueue
from sharedlogkv_replica.core.health.memory_budget import MIN_TRANSFER_BYTES, MemoryBudget


class Room(enum.Enum):
    """The room in the memory budget that a job waits for, beside its share of the event loop.

    Each kind has its own threshold, and so its own queue. In one queue, a waiting list would block the watches.

    Attributes:
        NONE: the job needs no memory, or frees some.
        PIECE: room for the next pieces of a large response.
        STREAM: room for the next messages of a stream (`Transfers.has_room_for_stream`).
        TRANSFER: room for a new transfer.
        RESERVATION: room for a call of `Transfers.reserve`.
    """

    NONE = enum.auto()
    PIECE = enum.auto()
    STREAM = enum.auto()
    TRANSFER = enum.auto()
    RESERVATION = enum.auto()


class Holder(Protocol):
    """A connection that holds input, or output that its client does not take."""

    def end_transfer(self) -> None:
        """Free the memory of the transfer, at the expense of the client."""


@final
class Transfers:
    """The transfers of the admin port, or of both ports for clients.

    Attributes:
        budget: counts their memory.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self.budget = budget
        self._queues = {
            Room.NONE: WorkQueue(),
            Room.PIECE: WorkQueue(self._has_room_for_piece),
            Room.STREAM: WorkQueue(self.has_room_for_stream),
            Room.TRANSFER: WorkQueue(self.budget.has_room),
            Room.RESERVATION: WorkQueue(self._may_reserve),
        }
        self._holders: OrderedDict[Holder, float] = OrderedDict()  # with the start of their transfers, the oldest first
        self._reserved_bytes = 0

    def add(self, job: Job, room: Room) -> None:
        """Run `job` as long work, once the budget has this room. A job that already waits for it keeps its place."""
        self._queues[room].add(job)

    def resume(self) -> None:
        """Continue the waiting jobs, because the budget may have room again."""
        for queue in self._queues.values():
            queue.resume()

    def discard(self, job: Job) -> None:
        """Remove `job` from all queues."""
        for queue in self._queues.values():
            queue.discard(job)

    def has_room_for_stream(self) -> bool:
        """Return whether a stream may send more. Streams have additional room, so that lists can't hold them back."""
        return self.budget.transfer_bytes < self.budget.transfer_limit_bytes + MIN_TRANSFER_BYTES

    def _has_room_for_piece(self) -> bool:
        """Return whether a backlog may go on. Without holders it may always, because only sending frees its memory."""
        limit_bytes = self.budget.transfer_limit_bytes + MIN_TRANSFER_BYTES * 3 // 2
        return self.budget.transfer_bytes < limit_bytes or not self._holders

    def reserve(self, size_bytes: int) -> None:
        """Reserve room for a result that will come from the leader. A negative size ends a reservation.

        Reservations only hold back other reservations. Otherwise a failover would hold back lists and watches.
        """
        self._reserved_bytes += size_bytes
        self._queues[Room.RESERVATION].resume()

    def _may_reserve(self) -> bool:
        return self.budget.transfer_bytes + self._reserved_bytes < self.budget.transfer_limit_bytes

    def add_holder(self, holder: Holder, now: float) -> None:
        """Note that `holder` has a transfer. A known holder keeps its start time."""
        self._holders.setdefault(holder, now)

    def remove_holder(self, holder: Holder) -> None:
        """Note that `holder` has no transfer."""
        self._holders.pop(holder, None)

    def end_slow_holders(self, *, began_before: float) -> None:
        """If the budget has no room, free up to half of it: end transfers that began before this time, oldest first."""
        budget = self.budget
        if budget.has_room():
            return
        while self._holders and 2 * budget.transfer_bytes > budget.transfer_limit_bytes:
            holder, began_at = next(iter(self._holders.items()))
            if began_at >= began_before:
                return
            self._end(holder)

    def end_overdraft(self) -> None:
        """End transfers, the oldest first, until the budget is not overdrawn.

        The last transfer is never ended, so that a single large one can complete.
        """
        while len(self._holders) > 1 and self.budget.is_overdrawn():
            self._end(next(iter(self._holders)))

    def _end(self, holder: Holder) -> None:
        self.remove_holder(holder)
        holder.end_transfer()

"""The connections of one server that hold memory, or wait for memory or for the processor.

`core/health/memory_budget.py` says what a transfer is. While the budget has no room for another one:

| | |
|---|---|
| a `DeferredJob`, such as a page of a list | waits; 503 after `Limits.queue_timeout_seconds` |
| the next events of a watch | wait if the limit is exceeded by 4 MiB |
| the next piece of a large response | waits if the limit is exceeded by 6 MiB |
| a large request body | 503 |
| a client that has not read, or not completed its input, for `Limits.hold_timeout_seconds` | is ended |

A tenant has no room once its share is used up (`core/tenants/shares.py`). Then these rules apply to it alone.
Clients send input without waiting for room, and a result may have any size. So one tenant can exceed its share, and the
others do not wait for this excess.

A tenant above its `readBytesPerSecond` waits as if it had no room (`read_limiter.py`).
"""

import enum
import functools
from collections import OrderedDict
from collections.abc import Callable
from typing import Final, Protocol, final

from sharedlogkv_replica.aio.long_work import Job, WorkQueue
from sharedlogkv_replica.core.health.memory_budget import MIN_TRANSFER_BYTES, MemoryBudget
from sharedlogkv_replica.core.tenants.shares import Pool
from sharedlogkv_replica.ports.read_limiter import ReadLimiter

_PIECE_EXTRA_BYTES: Final = MIN_TRANSFER_BYTES * 3 // 2


class Room(enum.Enum):
    """The room in the memory budget that a job waits for, beside its share of the event loop.

    Each kind has its own threshold, and so its own queue. In one queue, a waiting list would block the watches.

    Attributes:
        NONE: the job needs no memory, or frees some.
        PIECE: room for the next pieces of a large response.
        STREAM: room for the next messages of a stream. It is larger, so that lists can't hold streams back.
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

    @property
    def tenant(self) -> str:
        """The tenant for which the transfer counts."""
        ...

    def end_transfer(self) -> None:
        """Free the memory of the transfer, at the expense of the client."""


@final
class Transfers:
    """The transfers of the admin port, or of both ports for clients.

    Attributes:
        budget: counts their memory.
        read_limiter: counts the bytes that they send.
        on_large_output: called before a connection sends a large piece, which may be long after its request.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self.budget = budget
        self.read_limiter = ReadLimiter(self._resume_in_turns)
        self.on_large_output: Callable[[], None] = lambda: None
        self._queues = {room: WorkQueue(functools.partial(self.may_go_on, room)) for room in Room}
        self._holders: OrderedDict[Holder, float] = OrderedDict()  # with the start of their transfers, the oldest first
        self._reserved_bytes = 0
        self._held = Pool("memory for requests and responses", self._find_limit_bytes)
        self._claimed = Pool(self._held.name, self._find_limit_bytes)  # transfers and reservations

    def _find_limit_bytes(self) -> int:
        return self.budget.transfer_limit_bytes

    def add(self, job: Job, room: Room, tenant: str) -> None:
        """Run `job` as long work, once `tenant` has this room. A job that already waits for it keeps its place."""
        self._queues[room].add(job, tenant)

    def resume(self) -> None:
        """Continue the waiting jobs, because the budget may have room again."""
        for queue in self._queues.values():
            queue.resume()

    def _resume_in_turns(self, turn: int) -> None:
        """Like `resume`, with another queue first in each turn. The first job may use up its tenant's read limit."""
        queues = list(self._queues.values())
        for index in range(turn, turn + len(queues)):
            queues[index % len(queues)].resume()

    def discard(self, job: Job) -> None:
        """Remove `job` from all queues."""
        for queue in self._queues.values():
            queue.discard(job)

    def may_go_on(self, room: Room, tenant: str) -> bool:
        """Return whether work that needs this room may run now: `tenant` has it, and is within its limit of reads."""
        return room is Room.NONE or (self.has_room(room, tenant) and not self.read_limiter.must_wait(tenant))

    def has_room(self, room: Room, tenant: str, own_bytes: int = 0) -> bool:
        """Return whether `tenant` has this room. `own_bytes` do not count, because they belong to the request."""
        if room is Room.NONE or (room is Room.PIECE and self._may_send_pieces()):
            return True
        pool, used_bytes = self._held, self.budget.transfer_bytes - own_bytes
        if room is Room.STREAM:
            used_bytes -= MIN_TRANSFER_BYTES
        elif room is Room.RESERVATION:
            pool, used_bytes = self._claimed, used_bytes + self._reserved_bytes
        if pool.total:
            used_bytes = pool.discount(used_bytes)
        return used_bytes < self.budget.transfer_limit_bytes and pool.allows(tenant, 1, used_bytes)

    def _may_send_pieces(self) -> bool:
        """Return whether all backlogs may go on. Without holders they may, because only sending frees their memory."""
        return self.budget.transfer_bytes < self.budget.transfer_limit_bytes + _PIECE_EXTRA_BYTES or not self._holders

    def explain_lack(self, tenant: str) -> str:
        """Return why `tenant` has no room for a transfer."""
        if tenant and 2 * self._held.held_by(tenant) > self.budget.transfer_limit_bytes:
            return self._held.explain_refusal(tenant)
        return "the replica is short of memory; retry later, or on another replica"

    def explain_wait(self, tenant: str) -> str:
        """Return why a job of `tenant` has waited for too long."""
        if self.read_limiter.must_wait(tenant):
            return f"the user {tenant!r} is above its readBytesPerSecond; read less, or raise this limit"
        if not self.has_room(Room.TRANSFER, tenant):
            return self.explain_lack(tenant)
        return "too many lists, large values and past reads wait; retry later, or on another replica"

    def charge(self, size_bytes: int, tenant: str) -> None:
        """Count bytes of the budget's transfers for `tenant`. A negative size gives them back."""
        if tenant:
            self._held.add(tenant, size_bytes)
            self._claimed.add(tenant, size_bytes)

    def reserve(self, size_bytes: int, tenant: str) -> None:
        """Reserve room for a result that will come from the leader. A negative size ends a reservation.

        Reservations only hold back other reservations. Otherwise a failover would hold back lists and watches.
        """
        self._reserved_bytes += size_bytes
        if tenant:
            self._claimed.add(tenant, size_bytes)
        self._queues[Room.RESERVATION].resume()

    def add_holder(self, holder: Holder, now: float) -> None:
        """Note that `holder` has a transfer. A known holder keeps its start time."""
        self._holders.setdefault(holder, now)

    def remove_holder(self, holder: Holder) -> None:
        """Note that `holder` has no transfer."""
        self._holders.pop(holder, None)

    def end_slow_holders(self, *, began_before: float) -> None:
        """Free up to half of the budget: end the transfers without room that began before this time, oldest first.

        A transfer within its share is ended only if it keeps all backlogs from going on.
        """
        budget = self.budget
        slow = [holder for holder, began_at in self._holders.items() if began_at < began_before]
        for holder in [each for each in slow if not self.has_room(Room.TRANSFER, each.tenant)]:
            if holder in self._holders and 2 * budget.transfer_bytes > budget.transfer_limit_bytes:
                self._end(holder)
        for holder in slow:
            if holder in self._holders and not self._may_send_pieces():
                self._end(holder)

    def end_overdraft(self) -> None:
        """End transfers until the budget is not overdrawn: those beyond their share first, and the oldest first.

        The last transfer is never ended, so that a single large one can complete.
        """
        while len(self._holders) > 1 and self.budget.is_overdrawn():
            self._end(self._choose_holder())

    def _choose_holder(self) -> Holder:
        for holder in self._holders:
            if not self.has_room(Room.TRANSFER, holder.tenant):
                return holder
        return next(iter(self._holders))

    def _end(self, holder: Holder) -> None:
        self.remove_holder(holder)
        holder.end_transfer()

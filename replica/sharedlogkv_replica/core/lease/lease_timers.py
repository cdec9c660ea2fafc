"""The deadlines of the leases in one term, and the times of their checkpoints. `core/lease/leases.py` explains both.

The interval until the next checkpoint equals the age of the term at the last keepalive or checkpoint, within the limits
below. So a short term counts for a lease too, and a long term writes few checkpoints. A lease that is kept alive at
shorter intervals gets none.

One record of the lease clock replaces the due checkpoints of all leases that follow this clock. Before it, each lease
whose last keepalive is not in the log needs one record. So the clock is used only if it saves at least as many.

Each call does a limited amount of work, however many leases there are.
"""

import heapq
import itertools
import math
import zlib
from typing import Final, TypeAlias, final

from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.records import NO_LEASE, LeaseId
from sharedlogkv_replica.core.storage.garbage import Garbage, untrack
from sharedlogkv_replica.core.storage.sharded_dict import SHARDS, ShardedDict, shard_of

EXPIRY_RETRY_SECONDS: Final = 1.0
"""If an expired lease still exists after this time, `LeaseTimers.poll_expired` returns it again."""

FIRST_CHECKPOINT_SECONDS: Final = 5.0
CHECKPOINTS_PER_TTL: Final = 10
MIN_CHECKPOINT_SECONDS: Final = 30.0
MAX_CHECKPOINT_SECONDS: Final = 3600.0
"""The time until a checkpoint grows from `FIRST_CHECKPOINT_SECONDS` to a share of the time to live, which is kept
between this minimum and maximum. Each lease waits up to half as long again, so that the checkpoints are spread."""

MIN_CLOCK_LEASES: Final = 32
"""Fewer leases get checkpoints of their own. These cost little, and earlier releases use them too."""

_ROUNDING_SECONDS: Final = 3.0  # a checkpoint, its time and the clock are each rounded to seconds
_LEASES_PER_CALL: Final = 1000  # starting or checking this many timers takes a few milliseconds
_REBUILD_FROM: Final = 1024  # a smaller heap is not worth a rebuild

_Heap: TypeAlias = list[tuple[float, LeaseId]]
"""Times at which to look at leases. A keepalive does not move them."""


def _create_heap() -> _Heap:
    heap: _Heap = []
    untrack(heap)
    return heap


@final
class LeaseTimers:
    """Timers by the monotonic clock. They start in the calls of `poll_expired`.

    Args:
        granted: the leases of the map.
        garbage: takes the containers that are no longer used.
        epoch: the leader's epoch (`core/lease/checkpoint_epoch.py`).
        clock_seconds: the recorded time of the lease clock in this epoch.

    Attributes:
        is_behind: True if the last `poll_expired` has left work for the next call.
        renewed: the leases whose last keepalive is not in the log, although the lease clock would shorten them.
        is_clock_due: True from the decision to record the lease clock until this record is planned.
    """

    def __init__(self, granted: ShardedDict[LeaseId, Lease], garbage: Garbage, epoch: int, clock_seconds: int) -> None:
        self.checkpoint_epoch: Final = epoch
        self.is_behind = self.is_clock_due = False
        self.renewed: Final[dict[LeaseId, None]] = {}
        self._first_clock_seconds = clock_seconds
        self._recorded_clock_seconds = clock_seconds  # the highest time that was planned; its batch may have failed
        self._granted = granted
        self._garbage = garbage
        self._began_at = math.inf
        self._next_shard = 0  # the leases in earlier shards of `granted` are in the heaps, or in `_unscheduled`
        self._unscheduled: list[LeaseId] = []
        self._kept_alive: set[LeaseId] = set()  # before their timers have started
        self._deadlines: ShardedDict[LeaseId, float] = ShardedDict()
        self._expiries = _create_heap()
        self._checkpoints = _create_heap()

    def add(self, lease_id: LeaseId) -> None:
        """Add a lease that was granted."""
        if shard_of(lease_id) < self._next_shard:
            self._unscheduled.append(lease_id)

    def discard(self, lease_id: LeaseId) -> None:
        """Remove a lease that has ended."""
        self._deadlines.pop(lease_id)
        self._kept_alive.discard(lease_id)

    def extend(self, lease_id: LeaseId, deadline: float) -> None:
        """Move the deadline of a lease. A timer that has not started will start with the whole time to live."""
        if lease_id in self._deadlines:
            self._deadlines.put(lease_id, deadline)
        else:
            self._kept_alive.add(lease_id)

    def renew(self, lease_id: LeaseId, lease: Lease) -> bool:
        """Note a keepalive without a record, if the checkpoint of `lease` may stay. Return whether it may."""
        is_logged = self._granted.get(lease_id) is lease  # and not just planned
        has_clock = lease.checkpoint_epoch == self.checkpoint_epoch and lease.clock_seconds is not None
        if self.is_clock_due or not (is_logged and has_clock) or self.recorded_seconds(lease) != lease.ttl_seconds:
            return False
        self.renewed[lease_id] = None
        return True

    def deadline(self, lease_id: LeaseId) -> float | None:
        """Return the deadline of a lease; None if its timer has not started."""
        return self._deadlines.get(lease_id)

    @property
    def next_poll_at(self) -> float:
        """Time from which a poll may have work, unless a lease is granted before."""
        if self._next_shard < SHARDS or self._unscheduled or self.is_clock_due:
            return -math.inf
        return min([heap[0][0] for heap in (self._expiries, self._checkpoints) if heap], default=math.inf)

    def recorded_seconds(self, lease: Lease) -> int:
        """Return the time that a lease has left according to the log."""
        return self._remaining_seconds(lease, self._recorded_clock_seconds)

    def add_checkpoint(self, lease: Lease, remaining_seconds: int, now: float) -> Lease:
        """Return `lease` with a checkpoint that the lease clock shortens from `now` on."""
        return lease.with_checkpoint(remaining_seconds, self.checkpoint_epoch, math.ceil(self._read_clock(now)))

    def outlasts_interval(self, lease_id: LeaseId, lease: Lease, now: float) -> bool:
        """Return whether a lease that is granted `now` would get a checkpoint before it expires."""
        return self._checkpoint_after(now, lease_id, lease) < now + lease.ttl_seconds

    def record_clock(self, now: float) -> int:
        """Return the seconds for a record of the lease clock. They do not advance while the log lacks a keepalive."""
        if not self.renewed:
            self._recorded_clock_seconds, self.is_clock_due = math.floor(self._read_clock(now)), False
        return self._recorded_clock_seconds

    def poll_expired(self, now: float, *, limit: int) -> list[LeaseId]:
        """Start timers, and return up to `limit` leases whose deadline has passed."""
        self._schedule(now)
        heap, expired = self._expiries, list[LeaseId]()
        for _ in range(_LEASES_PER_CALL):
            if not heap or heap[0][0] > now or len(expired) >= limit:
                break
            _, lease_id = heapq.heappop(heap)
            deadline = self._deadlines.get(lease_id)
            if deadline is None:
                continue
            if deadline <= now:
                expired.append(lease_id)
            heapq.heappush(heap, (deadline if deadline > now else now + EXPIRY_RETRY_SECONDS, lease_id))
        self.is_behind = self._next_shard < SHARDS or bool(self._unscheduled) or (bool(heap) and heap[0][0] <= now)
        return expired

    def poll_checkpoints(self, now: float, checkpoint_count: int, *, limit: int) -> list[LeaseId]:
        """Return up to `limit` leases whose checkpoint is due, the most overdue one first.

        While the lease clock is due, return the renewed leases instead, and then `NO_LEASE` for the clock.
        `checkpoint_count` is the number of leases that have a checkpoint.
        """
        if self.is_clock_due:
            return list(itertools.islice(self.renewed, limit)) or [NO_LEASE]
        heap, due = self._checkpoints, list[LeaseId]()
        uses_clock = checkpoint_count - len(self.renewed) >= max(len(self.renewed), MIN_CLOCK_LEASES)
        for _ in range(_LEASES_PER_CALL):
            if not heap or heap[0][0] > now or len(due) >= limit:
                break
            _, lease_id = heapq.heappop(heap)
            lease, deadline = self._granted.get(lease_id), self._deadlines.get(lease_id)
            if lease is None or deadline is None:
                continue
            due_at = self._checkpoint_after(deadline - self.recorded_seconds(lease), lease_id, lease)
            if due_at <= now:
                due_at = self._checkpoint_after(now, lease_id, lease)
                by_clock = self._remaining_seconds(lease, math.floor(self._read_clock(now)))
                if uses_clock and abs(now + by_clock - deadline) < _ROUNDING_SECONDS:
                    self.is_clock_due = True
                elif deadline > now:
                    due.append(lease_id)
            heapq.heappush(heap, (due_at, lease_id))
        return due

    def stop(self) -> None:
        """Free the timers. They must not be used afterwards."""
        self._deadlines.clear(self._garbage)
        self._garbage.add([self._expiries, self._checkpoints, self._unscheduled])

    def _read_clock(self, now: float) -> float:
        return self._first_clock_seconds + max(0.0, now - self._began_at)

    def _remaining_seconds(self, lease: Lease, clock_seconds: int) -> int:
        """Return the time that the record of a lease leaves it at this time of the lease clock."""
        if lease.checkpoint_epoch != self.checkpoint_epoch:
            return lease.ttl_seconds
        elapsed_seconds = 0 if lease.clock_seconds is None else max(0, clock_seconds - lease.clock_seconds)
        return max(0, lease.remaining_seconds - elapsed_seconds)

    def _checkpoint_after(self, time: float, lease_id: LeaseId, lease: Lease) -> float:
        """Return the time of the checkpoint that follows a keepalive or checkpoint at `time`."""
        longest = min(max(lease.ttl_seconds / CHECKPOINTS_PER_TTL, MIN_CHECKPOINT_SECONDS), MAX_CHECKPOINT_SECONDS)
        spread = 1 + zlib.crc32(lease_id.encode()) % 1000 / 2000
        return time + spread * min(max(time - self._began_at, FIRST_CHECKPOINT_SECONDS), longest)

    def _schedule(self, now: float) -> None:
        """Put some leases into the heaps, and start their timers unless they run."""
        self._began_at = min(self._began_at, now)
        if max(len(self._expiries), len(self._checkpoints)) > max(_REBUILD_FROM, 2 * len(self._granted)):
            self._garbage.add([self._expiries, self._checkpoints, self._unscheduled])  # most of their leases have ended
            self._expiries, self._checkpoints, self._unscheduled = _create_heap(), _create_heap(), []
            self._next_shard = 0
        while self._next_shard < SHARDS and len(self._unscheduled) < _LEASES_PER_CALL:
            self._unscheduled.extend(self._granted.shards[self._next_shard])
            self._next_shard += 1
        for _ in range(min(len(self._unscheduled), _LEASES_PER_CALL)):
            lease_id = self._unscheduled.pop()
            lease = self._granted.get(lease_id)
            if lease is not None:
                self._schedule_lease(lease_id, lease, now)

    def _schedule_lease(self, lease_id: LeaseId, lease: Lease, now: float) -> None:
        deadline = self._deadlines.get(lease_id)
        if deadline is None:
            deadline = now + (lease.ttl_seconds if lease_id in self._kept_alive else self.recorded_seconds(lease))
            self._deadlines.put(lease_id, deadline)
            self._kept_alive.discard(lease_id)
        heapq.heappush(self._expiries, (deadline, lease_id))
        if lease.ttl_seconds > FIRST_CHECKPOINT_SECONDS:
            due_at = self._checkpoint_after(deadline - self.recorded_seconds(lease), lease_id, lease)
            heapq.heappush(self._checkpoints, (due_at, lease_id))

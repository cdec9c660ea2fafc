"""Reads of the past from the log. `core/changes/past_scan.py` has the rules.

A read scans the whole log, and passes on the changes before its point. The client keeps the last change of each key, so
the replica needs no memory for the state.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncGenerator, Iterator
from datetime import UTC, datetime
from typing import Final, NamedTuple, final

from sharedlogkv_replica.core.access.authorization import Action, KeyRange
from sharedlogkv_replica.core.changes.past_scan import Change, PastScan, Target
from sharedlogkv_replica.core.records import Batch, LogRecord, Position, Revision
from sharedlogkv_replica.errors import LogUnavailable, Overloaded, PastOutOfReach
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.service.call import Call
from sharedlogkv_replica.service.guard import Guard

MAX_SCANS: Final = 2
"""Limit of the scans at a time. Each has a consumer, and takes a share of the processor."""

STEP_RECORDS: Final = 250
STEP_BYTES: Final = 256 << 10
"""After this many records, or values of this size, a scan lets other work run."""


class Step(NamedTuple):
    """A part of a scan: the changes of keys, the records of leases, and the position after them."""

    changes: list[Change]
    leases: list[LogRecord]
    position: Position


@final
class PastReads:
    """Starts the scans of one replica.

    Attributes:
        scans: the number of running scans.
    """

    def __init__(self, replica: Replica, guard: Guard) -> None:
        self.scans = 0
        self.replica = replica
        self.guard = guard

    def open(self, call: Call, target: Target, key_range: KeyRange) -> "PastRead":
        """Return a read of a range at `target`. The map must have reached a revision in `target`.

        Raises:
            AccessDenied: the caller may not read the whole range.
            Overloaded: there is no room for another scan.
        """
        self.guard.require(call, Action.READ, key_range)
        self.require_room()
        return PastRead(self, call, target, key_range)

    def require_room(self) -> None:
        """Raise `Overloaded` unless another scan may begin."""
        if self.scans >= MAX_SCANS:
            raise Overloaded(f"{MAX_SCANS} reads of the past are running at this replica; retry later")


@final
class PastRead:
    """One read of the past. Only a read of all keys gets the leases.

    Attributes:
        end: the position at which the scan ends.
    """

    def __init__(self, reads: PastReads, call: Call, target: Target, key_range: KeyRange) -> None:
        self.end = reads.replica.position
        self._reads = reads
        self._call = call
        self._target = target
        self._key_range = key_range
        self._scan = PastScan(target, key_range, end=self.end)

    @property
    def revision(self) -> Revision:
        """The revision of the state, once `read_steps` has ended."""
        return self._scan.revision

    async def read_steps(self) -> AsyncGenerator[Step, None]:
        """Yield the parts of the scan. They are valid only if the iteration ends without an error.

        Raises:
            PastOutOfReach: the log no longer has the state.
            AccessDenied: the caller may no longer read the range.
            Overloaded: there is no room for another scan.
            ReplicaError: an error of `SharedLog.scan` or `SharedLog.describe`.
        """
        reads, scan = self._reads, self._scan
        reads.require_room()  # other reads may have begun since `open`
        reads.scans += 1
        try:
            async with contextlib.aclosing(reads.replica.log.scan()) as batches:
                while not scan.is_complete:
                    batch = await anext(batches, None)
                    if batch is None:
                        raise LogUnavailable("the replica stops; retry")
                    for part in _split(batch):
                        reads.guard.admit_again(self._call)
                        reads.guard.require(self._call, Action.READ, self._key_range)
                        changes, leases = scan.add(part)
                        yield Step(changes, leases if self._key_range == (b"", None) else [], scan.position)
                        await asyncio.sleep(0)
        finally:
            reads.scans -= 1
        await self._require_in_reach()

    async def _require_in_reach(self) -> None:
        description = await self._reads.replica.log.describe()  # it also fails if the log was replaced
        horizon_ms = int((time.time() - description.compaction_lag_seconds) * 1000)
        if not self._scan.is_in_reach(horizon_ms=horizon_ms):
            time_ms = self._target.time_ms
            wanted = f"revision {self._target.revision}" if time_ms is None else _format_time(time_ms)
            raise PastOutOfReach(wanted, _format_time(self._scan.find_oldest_ms(horizon_ms=horizon_ms)))


def _split(batch: Batch) -> Iterator[Batch]:
    """Yield the parts of a batch, each of one step."""
    records, times_ms, first, size_bytes = batch.records, batch.timestamps_ms, 0, 0
    for end, (offset, _, value, _) in enumerate(records[:-1], start=1):
        size_bytes += len(value or b"")
        if end - first == STEP_RECORDS or size_bytes >= STEP_BYTES:
            yield Batch(records[first:end], Position(offset + 1), batch.timestamp_ms, times_ms[first:end])
            first, size_bytes = end, 0
    yield Batch(records[first:], batch.position, batch.timestamp_ms, times_ms[first:])


def _format_time(time_ms: int) -> str:
    return datetime.fromtimestamp(time_ms / 1000, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")

"""The log in memory with the faults of a real broker, and its `LogSite`."""

import asyncio
import enum
import secrets
from bisect import bisect_left
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from operator import itemgetter
from typing import Any, Final

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import START, Batch, Entry, Offset, Position
from sharedlogkv_replica.errors import Fenced, LogRefused, LogTruncated, LogUnavailable, OutcomeUnknown
from sharedlogkv_replica.log.base import LogDescription, SharedLog, check_batch_size
from sharedlogkv_replica.log.fenced_writer import Appended, NoFence
from sharedlogkv_replica.log.memory import MemoryLog, MemoryPartition

SHORT_SECONDS: Final = 0.05
"""A deadline for what will not come."""


class Fault(enum.Enum):
    """Faults of a broker. They affect every `FaultyLog` on it."""

    UNREACHABLE = "no call gets through; reads wait"
    REQUEST_LOST = "an append leaves the handle, never arrives, and gets no answer"
    RESPONSE_LOST = "an append is written, and its answer is lost"
    REQUEST_LATE = "a fenced append gets no answer, and arrives only at `deliver_late`; a plain one is lost"
    WRITE_REFUSED = "appends are refused for lack of rights"
    UNFENCED = "batches of an earlier claim are accepted"


class MemoryBroker(MemoryPartition):
    """A log in memory that can be deleted, damaged and cut off.

    Attributes:
        begin: offset at which the log begins.
        shows_only_durable_records: what its handles report; False for Kafka before 3.7.
    """

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self.begin = START
        self.shows_only_durable_records = True
        self._transaction: tuple[Position, int] | None = None  # start and number of records, while it is open
        self._fault: Fault | None = None
        self._late: list[tuple[Sequence[Entry], ProducerIdentity]] = []

    @property
    def fault(self) -> Fault | None:
        """The current fault; None if there is none."""
        return self._fault

    @fault.setter
    def fault(self, fault: Fault | None) -> None:
        self._fault = fault
        self.wake()

    def append(self, entries: Iterable[Entry], producer: ProducerIdentity | None = None) -> Offset:
        """See `MemoryPartition.append`."""
        return super().append(entries, None if self._fault is Fault.UNFENCED else producer)

    def hold_back(self, entries: Sequence[Entry], producer: ProducerIdentity) -> None:
        """Delay a batch until `deliver_late`."""
        self._late.append((entries, producer))

    def deliver_late(self) -> None:
        """Append all delayed batches now, except fenced ones. Their senders get no answer."""
        late, self._late = self._late, []
        for entries, producer in late:
            with suppress(Fenced):
                self.append(entries, producer)

    def forget_producer(self) -> None:
        """Make `next_epoch` use a new producer id, as Kafka does after the old id expired or used up its epochs."""
        self._newest_producer = ProducerIdentity(self._newest_producer.producer_id + 1, epoch=0)

    def skip(self, offsets: int) -> None:
        """Use up offsets without a visible record, as transaction markers and aborted transactions do."""
        self.end = Position(self.end + offsets)
        self.wake()

    def compact_below(self, end: Position) -> None:
        """Compact only the records below `end`, like a pass of Kafka's cleaner that is not finished.

        A record is replaced only by a later record of its key that is itself older than the compaction lag.
        """
        now_ms, stored = self._now_ms(), list(zip(self._records, self._origins, strict=True))
        young_ms, dead_ms = now_ms - self.compaction_lag_seconds * 1000, now_ms - self.tombstone_seconds * 1000
        last = {record[1]: record[0] for record, origin in stored if origin.logged_ms <= young_ms}
        kept = [
            (record, origin)
            for record, origin in stored
            if record[0] >= end
            or origin.logged_ms > young_ms
            or (last[record[1]] == record[0] and (record[2] is not None or origin.logged_ms > dead_ms))
        ]
        self._records = [record for record, _ in kept]
        self._origins = [origin for _, origin in kept]

    def begin_transaction(self, entries: Sequence[Entry]) -> None:
        """Append the entries in a transaction of another program. Until it ends, readers stop before it."""
        self._transaction = self.end, len(entries)
        self.append(entries)

    def end_transaction(self, *, commit: bool) -> None:
        """Commit or abort the open transaction."""
        assert self._transaction is not None, "no transaction is open"
        (start, count), self._transaction = self._transaction, None
        if not commit:
            first = bisect_left(self._records, int(start), key=itemgetter(0))
            del self._records[first : first + count], self._origins[first : first + count]
        self.skip(1)  # the marker

    @property
    def stable_end(self) -> Position:
        """End of what can be read now."""
        return self.end if self._transaction is None else self._transaction[0]

    def delete_before(self, begin: Position) -> None:
        """Drop every record below `begin`. The log then begins there."""
        kept = bisect_left(self._records, int(begin), key=itemgetter(0))
        del self._records[:kept], self._origins[:kept]
        self.begin = begin
        self.wake()

    def lose_from(self, end: Position) -> None:
        """Drop every record from `end` on, acknowledged or not, as Kafka does after an unclean leader election."""
        kept = bisect_left(self._records, int(end), key=itemgetter(0))
        del self._records[kept:], self._origins[kept:]
        self.end = end
        self.wake()

    def lose_between(self, start: Position, end: Position) -> None:
        """Drop the records from `start` up to `end`, like a lost segment. Readers can't tell this from compaction."""
        low, high = (bisect_left(self._records, int(each), key=itemgetter(0)) for each in (start, end))
        del self._records[low:high], self._origins[low:high]

    def empty(self) -> None:
        """Drop all records, and begin again at offset 0 with the same id, like a broker with a new disk."""
        self.begin = START
        self.lose_from(START)

    def delete(self) -> None:
        """Delete the log. There is none until `recreate`."""
        self.log_id = ""
        self.wake()

    def recreate(self) -> None:
        """Replace the log by an empty one with a new id."""
        self.log_id = f"memory-{secrets.token_hex(8)}"
        self.begin = self.end = START
        self._records, self._origins, self._epochs = [], [], {}
        self.wake()

    def check_exists(self) -> None:
        """Raise `LogRefused` if the log was deleted."""
        if not self.log_id:
            raise LogRefused("the log was deleted")

    def fetch(self, position: Position) -> Batch | None:
        """Return the next batch from `position` on, or None if there is none yet, or the broker is unreachable.

        Raises:
            LogTruncated: the log does not have `position`. `START` is always accepted.
            LogRefused: the log was deleted.
        """
        if self._fault is Fault.UNREACHABLE:
            return None
        self.check_exists()
        if START < position < self.begin or position > self.end:
            raise LogTruncated(f"the log holds positions {self.begin} to {self.end}, and no longer {position}")
        batch, end = super().fetch(position), self.stable_end
        if batch is None or batch.position <= end:
            return batch
        records = [record for record in batch.records if record[0] < end]
        return batch.part(0, len(records), end) if records else None


class FaultyLog(MemoryLog):
    """A handle that feels the faults of its broker."""

    def __init__(
        self, broker: MemoryBroker, *, expected_id: str | None = None, query_timeout_seconds: float = 5.0
    ) -> None:
        super().__init__(broker, expected_id=expected_id, query_timeout_seconds=query_timeout_seconds)
        self._broker = broker
        self._is_reader_stalled = False

    @property
    def shows_only_durable_records(self) -> bool:
        return self._broker.shows_only_durable_records

    async def check_fence(self, *, timeout_seconds: float) -> None:
        self.counters.fence_tests += 1
        if self._broker.fault is Fault.WRITE_REFUSED:
            raise LogRefused("the log refuses our writes")
        if self._broker.fault is Fault.UNFENCED:
            raise NoFence("accepts a batch of an earlier epoch")

    @contextmanager
    def stalled_reader(self) -> Iterator[None]:
        """Deliver no records during the block. Queries and appends, which have their own connections, still work."""
        self._is_reader_stalled = True
        try:
            yield
        finally:
            self._is_reader_stalled = False
            self._broker.wake()

    async def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        async with aclosing(super().read(start)) as batches:
            async for batch in batches:
                while self._is_reader_stalled:
                    await self._broker.changed()
                yield batch

    @asynccontextmanager
    async def _query(self) -> AsyncIterator[None]:
        async with super()._query():
            await self._until(self._is_reachable)
            yield

    async def _describe(self) -> LogDescription:
        self._broker.check_exists()
        return await super()._describe()

    async def _find_end(self) -> Position:
        self._broker.check_exists()
        return await super()._find_end()

    async def _find_beginning(self) -> Position:
        self._broker.check_exists()
        return self._broker.begin

    async def _find_stable_end(self) -> Position:
        self._broker.check_exists()
        return self._broker.stable_end

    async def _find_id(self) -> str | None:
        return self._broker.log_id or None

    async def _next_epoch(self, deadline: float) -> ProducerIdentity:
        await self._reach(deadline)
        self._broker.check_exists()
        return await super()._next_epoch(deadline)

    async def _append_batch(
        self, entries: Sequence[Entry], producer: ProducerIdentity | None, deadline: float
    ) -> Appended:
        check_batch_size(entries, self._broker.batch_limit_bytes)
        await self._reach(deadline)
        self._broker.check_exists()
        match self._broker.fault:
            case Fault.WRITE_REFUSED:
                raise LogRefused("the log refuses our writes")
            case Fault.REQUEST_LATE if producer is not None:
                self._broker.hold_back(entries, producer)
            case Fault.RESPONSE_LOST:
                await super()._append_batch(entries, producer, deadline)
            case Fault.REQUEST_LOST | Fault.REQUEST_LATE:
                pass
            case _:
                return await super()._append_batch(entries, producer, deadline)
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await self._until(lambda: False)
        raise OutcomeUnknown("the batch was sent, and no answer came in time")

    def _is_reachable(self) -> bool:
        return self._broker.fault is not Fault.UNREACHABLE

    async def _reach(self, deadline: float) -> None:
        try:
            async with asyncio.timeout_at(deadline):
                await self._until(self._is_reachable)
        except TimeoutError:
            raise LogUnavailable("the log could not be reached in time") from None

    async def _until(self, condition: Callable[[], bool]) -> None:
        """Wait until the condition holds. Raises `TimeoutError` if the handle is closed."""
        while not condition():
            if self._closed:
                raise TimeoutError
            await self._broker.changed()


class MemorySite:
    """A `LogSite` on a broker in memory."""

    def __init__(self) -> None:
        self.broker = MemoryBroker()
        self._handles: list[FaultyLog] = []

    def handle(self, *, expected_id: str | None = None) -> SharedLog:
        log = FaultyLog(self.broker, expected_id=expected_id, query_timeout_seconds=SHORT_SECONDS)
        self._handles.append(log)
        return log

    async def produce(self, entries: Sequence[Entry]) -> None:
        self.broker.append(entries)

    async def transact(self, entries: Sequence[Entry], *, commit: bool) -> None:
        self.broker.begin_transaction(entries)
        self.broker.end_transaction(commit=commit)

    async def begin_transaction(self, entries: Sequence[Entry]) -> None:
        self.broker.begin_transaction(entries)

    async def end_transaction(self, *, commit: bool) -> None:
        self.broker.end_transaction(commit=commit)

    async def delete_before(self, position: Position) -> None:
        self.broker.delete_before(position)

    async def delete(self) -> None:
        self.broker.delete()

    async def recreate(self, *, batch_limit_bytes: int | None = None) -> None:
        if batch_limit_bytes is not None:
            self.broker.batch_limit_bytes = batch_limit_bytes
        self.broker.recreate()

    async def close(self) -> None:
        for log in self._handles:
            await log.close()

"""The interface of a shared log, the rules that its callers can rely on, and the code that all logs share.

The tests in tests/support/log/contract.py check every rule for every implementation.

1. `open()` comes first. Call it again whenever the log may have been replaced. It returns the log's id and limits, or
   raises an error that says why the log can't be used. A handle stays bound to the first id that it opened, and refuses
   a log with another id.
2. `read(position)` yields all records from this position on, and never ends. Batches come in log order, and each record
   comes once, with its user and time.
3. `end()` returns a position above every record that was acknowledged before the call, whichever process appended it.
   Exception: for a few seconds after a change of the partition's leader, the old leader may report a lower end.
4. `append(entries)` adds one atomic batch. Make one call at a time: the caller collects writes into batches
   (replication/commit/committer.py).
5. `identify()` finds out whether the log was replaced, so call it regularly. A log can be deleted and created anew
   under the same name. Readers and writers do not notice this while the new log is longer than the old one was. A
   writer does notice a shorter log, or lost records, because an acknowledged offset is then not above the previous one
   (log/continuity.py). From then on `identify()` and `end()` raise `LogTruncated`, and `append` writes nothing, until
   `open()` succeeds again.
6. `scan()` reads the log once more, beside `read`.
7. `close()` ends everything, also a `read` or an `append` in progress.

If only one replica may write, it appends through a `FencedWriter`. A claim of this writer fences all earlier claims.
A replica that writes without a claim calls `check_fence()` first.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import Final

from sharedlogkv.kafka.tokens import Outage
from sharedlogkv_replica.core.records import START, Batch, Entry, LogRecord, Offset, Position, entry_bound_bytes
from sharedlogkv_replica.errors import LogTruncated, LogUnavailable, RecordTooLarge, ReplicaError
from sharedlogkv_replica.log.continuity import Continuity
from sharedlogkv_replica.log.counters import FAILURES, LogCounters, outcome_of
from sharedlogkv_replica.log.displacements import Displacements
from sharedlogkv_replica.log.fenced_writer import FencedWriter
from sharedlogkv_replica.log.keyring import Keyring
from sharedlogkv_replica.log.own_batches import OwnBatches
from sharedlogkv_replica.log.standby_pace import StandbyPace
from sharedlogkv_replica.log.throttle import Throttle

BATCH_OVERHEAD_BYTES: Final = 61
"""Size of a batch without its records. Source: Kafka's record batch format, version 2 (KIP-98)."""

REV_HEADER: Final = "slkv-rev"
"""Name of the record header with the revision (`core/revisions.py`)."""

USER_HEADER: Final = "slkv-user"
TIME_HEADER: Final = "slkv-time"
"""Names of the record headers with the user and the first time of a change (`core/records.py`)."""


@dataclass(frozen=True, slots=True)
class LogDescription:
    """Properties of the log, as `open()` found them.

    Attributes:
        log_id: the id that the log got at its creation.
        batch_limit_bytes: the largest batch that the log accepts, framing included. A batch is never too large if its
            `batch_bound_bytes`, with the growth of its records, is at most this limit.
        tombstone_seconds: time for which a deletion stays readable after compaction could have removed it
            (`delete.retention.ms`). A replay that takes longer may resurrect a deleted key.
        compaction_lag_seconds: time for which every record stays readable, even if a later record has the same key
            (`min.compaction.lag.ms`).
        has_clock: True if the log sets the timestamps of its records. False if the writers do.
        copy_id: tells the log from its copies, if these have the same `log_id`. Otherwise it is empty.
        record_growth_bytes: upper bound of the bytes that encryption adds to each record.
    """

    log_id: str
    batch_limit_bytes: int
    tombstone_seconds: float
    compaction_lag_seconds: float
    has_clock: bool = True
    copy_id: str = ""
    record_growth_bytes: int = 0


def batch_bound_bytes(entries: Sequence[Entry]) -> int:
    """Return an upper bound of the size of one batch with these entries."""
    return BATCH_OVERHEAD_BYTES + sum(map(entry_bound_bytes, entries))


def check_batch_size(entries: Sequence[Entry], limit_bytes: int) -> int:
    """Return the `batch_bound_bytes` of a batch if the log accepts it.

    Raises:
        RecordTooLarge: the batch is larger than `limit_bytes`.
    """
    size_bytes = batch_bound_bytes(entries)
    if size_bytes > limit_bytes:
        raise RecordTooLarge(
            f"{len(entries)} records take {size_bytes} bytes as one batch; the log takes {limit_bytes}"
        )
    return size_bytes


class SharedLog(ABC):
    """A totally ordered, durable, compacted sequence of records. Many processes append to it and read it.

    Call all methods from one event loop. Every coroutine can be cancelled at any await. A cancelled `append` may have
    written its batch, as after `OutcomeUnknown`.

    An implementation defines the abstract methods. Their time limits, counters and checks for a replaced log are here.

    Args:
        name: the log's name, for messages.
        expected_id: the only id that `open` accepts. None accepts any id at first.
        query_timeout_seconds: time for which `open`, `end` and `identify` wait for an answer. None if the
            implementation limits their time, and overrides `_explain_timeout`.

    Attributes:
        counters: counters of this handle.
        throttle: the pause that a quota demands. `append` does not wait for it, so the caller must hold back writes.
        own_batches: the batches that a leader applies by itself. `read` may yield them a little later.
        standby_pace: tells when `read` may yield any records a little later.
        keyring: the keys of an encrypted log; None for a plain one.
        displacements: the displaced names among the records that `read` has yielded.
    """

    def __init__(self, name: str, *, expected_id: str | None, query_timeout_seconds: float | None) -> None:
        self.counters = LogCounters()
        self.throttle = Throttle()
        self.own_batches = OwnBatches()
        self.standby_pace = StandbyPace()
        self.keyring: Keyring | None = None
        self.displacements = Displacements()
        self._continuity = Continuity(name, expected_id=expected_id)
        self._query_timeout_seconds = query_timeout_seconds
        self._closed = False
        # An error that `read_remaining` has not classified yet, and the position that the reader lacked.
        self._truncation: tuple[LogTruncated, Position] | None = None

    @property
    def acknowledged_end(self) -> Position:
        """Position after the last record that the log has acknowledged to this handle since `open`."""
        return self._continuity.acknowledged_end

    @property
    def shows_only_durable_records(self) -> bool:
        """True if a record that can be read is as safe as an acknowledged one.

        Otherwise it is safe once the log has acknowledged this record or a later one.
        """
        return True

    @property
    def echo_warning(self) -> str:
        """The risk of a broker that only repeats settings, as a test of the fence has found; otherwise empty."""
        return ""

    @property
    def read_problem(self) -> str:
        """The reason why `read` waits before the end of a log that answers; otherwise empty."""
        return ""

    @property
    def broker_zone(self) -> str:
        """The zone of the broker that takes the appends, as of the last `identify`; empty if it is unknown."""
        return ""

    @property
    def token_outage(self) -> Outage | None:
        """The reason why the access token of the login is not renewed; None if it is, or if the log needs none."""
        return None

    async def open(self) -> LogDescription:
        """Connect to the log, check that it is usable, and return its properties.

        Raises:
            LogUnavailable: the log can't be reached within the configured time. Call again.
            LogRefused: the log does not exist, is unsuitable (no id, not compacted, several partitions although no
                id is expected), or we lack the rights.
            LogReplaced: the log has another id than expected, or than the first log that this handle opened.
        """
        async with self._query():
            description = await self._describe()
            self._continuity.bind(description.log_id)
        return description

    async def describe(self) -> LogDescription:
        """Return the current properties of the opened log. Unlike `open`, this keeps all claims valid.

        Raises the errors of `open`.
        """
        async with self._query():
            description = await self._describe()
            self._continuity.check_id(description.log_id)
        return description

    @abstractmethod
    def read(self, start: Position) -> AsyncGenerator[Batch, None]:
        """Yield everything from `start` on, in log order, without end. Only one iteration can run at a time.

        A caller that stops early must close the iteration (`aclose`, or `contextlib.aclosing`).

        `START` stands for the first record that the log still has: older ones may be gone before this replica reads
        them. Only records of committed transactions are yielded. A batch holds at most a few thousand records. The
        iteration waits while the log is unreachable, or while another program has an open transaction at the next
        position. Then it continues at the same position.

        Raises:
            LogTruncated: the log no longer has the next position: it begins after it, or ends before it.
            LogRefused: the topic is gone, or we lack the rights. A reader may not notice a deleted topic; `identify`
                does.
            LogUnavailable: reading failed for another reason than an outage. Read again.
        """

    @abstractmethod
    def scan(self, start: Position = START) -> AsyncGenerator[Batch, None]:
        """Yield the batches of `read(start)`, and raise its errors.

        Any number of scans can run beside `read`. They change no counter. The caller must close the iteration.
        """

    async def read_remaining(self, start: Position, *, may_skip: Callable[[], bool]) -> AsyncGenerator[Batch, None]:
        """Yield the batches of `read`. If the next records were deleted, continue at the log's new beginning.

        `counters.deleted_unread_offsets` counts the skipped offsets. If `may_skip` returns False, nothing is skipped.
        Raises the errors of `read` and of `beginning`.

        After `LogTruncated`, this asks for the log's first offset, to tell deleted old records from a lost tail. If
        that query fails, the next call repeats it before it reads, because a new reader can miss a lost tail once the
        log has grown again.
        """
        if not may_skip():
            self._truncation = None  # such a caller has dropped its map, so an earlier truncation no longer applies
        position = after_record = start  # a reader that connects again continues at `after_record`
        while True:
            if self._truncation is None:
                try:
                    async with aclosing(self.read(position)) as batches:
                        async for batch in batches:
                            position = batch.position
                            if batch.records:
                                after_record = Position(batch.records[-1][0] + 1)
                            yield batch
                    return
                except LogTruncated as error:
                    if not may_skip():
                        raise
                    self._truncation = error, after_record
            truncated, missing = self._truncation
            beginning = await self.beginning()
            self._truncation = None
            if beginning <= missing:  # the tail is lost
                raise truncated
            if beginning > position:
                self.counters.deleted_unread_offsets += beginning - position
                position = beginning
                yield Batch([], position, 0)
            after_record = position

    async def confirm_keys(self) -> None:  # noqa: B027 # a plain log has no keys
        """Check the encryption keys of all records, after `read` has reached the log's end from its beginning.

        Raises:
            LogTruncated: some records were forged. Open the log, and read it again.
            LogUnavailable, LogRefused: as for `beginning`.
        """

    def note_snapshot(self, own_records: Iterable[LogRecord]) -> None:  # noqa: B027 # a plain log needs none of them
        """Note the store's own records from a peer's snapshot, which `read` will not pass.

        Raises:
            EncryptionKeyMissing: they announce a key that is not loaded.
        """

    def hide_name(self, key: bytes) -> bytes:
        """Return the name under which the log stores the records of `key`. Raises `LogUnavailable` before `open`."""
        return key

    async def beginning(self) -> Position:
        """Return the log's first offset. Compaction does not raise it. Raises the errors of `end`."""
        async with self._query():
            self._continuity.check_whole()
            return await self._find_beginning()

    async def count_other_partitions_in_use(self) -> int:
        """Return the number of partitions beside the log that have records. Raises the errors of `end`."""
        return 0

    async def end(self) -> Position:
        """Return the end of the log: a position above every record that was acknowledged before the call.

        Raises:
            LogUnavailable: no answer within the configured time.
            LogRefused: the topic is gone, or we lack the rights.
            LogTruncated: since the last `open`, this handle has found that the log was replaced or lost acknowledged
                records.
        """
        async with self._query():
            self._continuity.check_whole()
            end = await self._find_end()
        if end > self.own_batches.end:
            self.own_batches.withdraw()
        return end

    async def stable_end(self) -> Position:
        """Return the position up to which the log can be read now (Kafka: the last stable offset).

        It is below `end` while another program has an open transaction on the log. Raises the errors of `end`.
        """
        async with self._query():
            self._continuity.check_whole()
            return await self._find_stable_end()

    async def identify(self) -> str | None:
        """Return the id of the log that has the name now, or None if there is none.

        Raises:
            LogUnavailable: no answer within the configured time.
            LogRefused: we lack the rights.
            LogTruncated: for the same reason as in `end`.
        """
        async with self._query():
            self._continuity.check_whole()
            return await self._find_id()

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """Append one or more entries as one atomic batch; return the offset of the first.

        The other offsets follow without a gap. A batch is acknowledged when all in-sync replicas of the log have it.
        Temporary faults are retried until the timeout, and the batch is never in the log twice. After `OutcomeUnknown`
        or a cancellation, the batch may still appear in the log. It never appears after a later batch of this handle
        that was acknowledged.

        Raises:
            LogUnavailable: nothing was written, and nothing will be. Also raised while the log must be opened again.
            OutcomeUnknown: the batch was sent, and no answer came in time. Or the log that took it was replaced or
                truncated.
            RecordTooLarge: the batch is larger than the log accepts. Nothing was written.
            LogRefused: we may not write to this log. Nothing was written.
        """
        assert entries, "an empty batch has no offset"
        self.counters.appends += 1
        try:
            self._check_open()
            self._continuity.check_writable()
            first = await self._append_unfenced(entries, asyncio.get_running_loop().time() + timeout_seconds)
            self._continuity.acknowledge(self, first, records=len(entries))
        except FAILURES as failure:
            self.counters.failed_appends[outcome_of(failure)] += 1
            raise
        self.own_batches.withdraw()
        return first

    async def check_fence(self, *, timeout_seconds: float) -> None:  # noqa: B027 # a local log has no late batches
        """Test that the log keeps a late batch from following a later one, as `append` promises.

        The test may append a barrier. It can run beside `append`.

        Raises:
            NoFence: the log does not keep this promise.
            LogRefused: we may not write to this log.
            LogUnavailable: the test has no result in time.
        """

    @abstractmethod
    def fenced_writer(self) -> FencedWriter:
        """Return a new writer that appends to this log under its own claims. Closing this handle also ends it."""

    @abstractmethod
    async def close(self) -> None:
        """End all work; a second call does nothing.

        A `read` in progress stops without an error. An `append` in progress ends as in an outage.
        """

    # --- for implementations -----------------------------------------------------------------------------------------

    @abstractmethod
    async def _describe(self) -> LogDescription:
        """Return the log's properties. Raises the errors of `open`, without `LogReplaced`."""

    @abstractmethod
    async def _find_end(self) -> Position:
        """Return the log's end. Raises the errors of `end`, without `LogTruncated`."""

    async def _find_beginning(self) -> Position:
        """Return the log's first offset. Raises the errors of `end`, without `LogTruncated`."""
        return START

    async def _find_stable_end(self) -> Position:
        """Return the end of what can be read. A log without transactions can be read to its end."""
        return await self._find_end()

    @abstractmethod
    async def _find_id(self) -> str | None:
        """Return the log's id, or None if there is no log. Raises the errors of `identify`, without `LogTruncated`."""

    @abstractmethod
    async def _append_unfenced(self, entries: Sequence[Entry], deadline: float) -> Offset:
        """Append a batch that needs no claim. The deadline is a time of the event loop's clock.

        Raises the errors of `append`.
        """

    def _check_open(self) -> None:
        if self._closed:
            raise LogUnavailable("the log was closed")

    @asynccontextmanager
    async def _query(self) -> AsyncIterator[None]:
        """Count a query, and limit its time."""
        self.counters.queries += 1
        try:
            self._check_open()
            async with asyncio.timeout(self._query_timeout_seconds):
                yield
        except TimeoutError:
            self.counters.query_failures += 1
            raise self._explain_timeout() from None
        except ReplicaError:
            self.counters.query_failures += 1
            raise

    def _explain_timeout(self) -> ReplicaError:
        """Return the error for a query without an answer in time."""
        return LogUnavailable(f"the log did not answer within {self._query_timeout_seconds:g} s")

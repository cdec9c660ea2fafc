"""Reads one partition from a position on: a thread with a librdkafka consumer, an async iterator for the event loop.

The thread polls the consumer, decodes a batch to plain tuples, and hands it over with one `call_soon_threadsafe`. It
waits if the event loop is more than a few batches behind. librdkafka has threads of its own that fetch ahead. They
retry and reconnect without a limit, and follow the partition's leader. Errors that they report are counted, and logged
once per outage. A consumer that gets no records although there are some is replaced (`stall_detector.py`).
A leader's reader rests between its fetches, while they bring only its own batches (`fetch_pacer.py`).

The memory is bounded at each stage: librdkafka's queue and one more fetch (`fetch_size.py`), the batch that the thread
takes from this queue, and the batches that are handed over. Each stage admits one record or batch above its limit.

With a zone, the partition's leader may send the consumer to an in-sync broker in this zone (KIP-392). Such a broker
delivers the same committed records, only later. No rule of the replica depends on this delay: the end of the log always
comes from the partition's leader, and a late heartbeat only makes a new leader wait longer. If the broker lacks our
position, librdkafka asks the partition's leader before it reports lost records.

A consumer checks whether a new leader of the partition has lost the last record that was read (KIP-320). For this it
needs the record's leader epoch, so the reader passes the epoch on to its next consumer, and to the reader that
continues after it has failed.

librdkafka can deadlock if a broker leaves the cluster during this check
(https://github.com/confluentinc/librdkafka/issues/5476). Any call to that consumer may then block forever. A watchdog
abandons the thread, the reader raises `LogUnavailable`, and the follower creates a new reader. `Consumer.position` and
`Consumer.assign` hold the GIL while they block, which would freeze the whole process. So the reader never calls
`position`, and calls `assign` only on a consumer that is new or has just delivered a message.

The consumer is assigned its partition directly. librdkafka requires a group id, so it gets one, but it never joins this
group and never commits offsets. Errors about the group are therefore ignored.
"""

import asyncio
import collections
import concurrent.futures
import contextlib
import logging
import math
import threading
import time
from collections.abc import AsyncGenerator, Callable
from dataclasses import replace
from typing import Final, NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    KafkaError,
    Message,
    ThrottleEvent,
    TopicPartition,
)

from sharedlogkv.inputs.files import UnusableFile
from sharedlogkv.kafka.cluster.produce import PARTITION
from sharedlogkv.kafka.login import DEFAULT_CLIENT_ID, Login
from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.core.records import START, Batch, Position
from sharedlogkv_replica.errors import LogTruncated, LogUnavailable, ReplicaError
from sharedlogkv_replica.log.counters import LogCounters
from sharedlogkv_replica.log.kafka.decode import Decoded, count_bytes, decode
from sharedlogkv_replica.log.kafka.errors import GROUP_ERRORS
from sharedlogkv_replica.log.kafka.fetch_pacer import PACED_FETCH_BYTES, PACED_PROPERTIES, FetchPacer
from sharedlogkv_replica.log.kafka.fetch_size import FetchLimits, FetchSizer
from sharedlogkv_replica.log.kafka.security import KafkaSecurity
from sharedlogkv_replica.log.kafka.stall_detector import StallDetector
from sharedlogkv_replica.log.own_batches import OwnBatches

logger = logging.getLogger(__name__)

PROPERTIES: Final = {
    "group.id": "sharedlogkv",  # Required by librdkafka, see above.
    "allow.auto.create.topics": False,  # A lost log must not come back as an empty one.
    "enable.auto.commit": False,
    "enable.auto.offset.store": False,
    "isolation.level": "read_committed",
    "auto.offset.reset": "error",  # A lost position must raise an error.
    "check.crcs": True,  # Otherwise damaged records are served, or silently stop the client.
    "enable.partition.eof": True,  # The only sign that markers and aborted records at the end were passed.
    "queued.max.messages.kbytes": 2_000,  # Counts only values.
    "fetch.queue.backoff.ms": 5,  # With the default of 1 s, a replay stalls whenever the local queue was full.
    "socket.timeout.ms": 6_000,  # Kafka itself gives up a frozen broker after about this time.
    "reconnect.backoff.max.ms": 2_000,  # Reading continues soon after a long outage.
    "statistics.interval.ms": 250,  # For `FetchSizer`.
}

FETCH_WAIT_MS: Final = 500
MARKER_FETCH_WAIT_MS: Final = 50
"""Time after which a broker answers a fetch without records. It delays no record, only the report of the partition's
end. So the short wait, which makes an idle replica costly, is only for a log that has ended with a marker."""

POLL_SECONDS: Final = 0.2
"""`Consumer.poll` wakes its thread at this interval anyway, to look for signals."""
BATCH_RECORDS: Final = 500
REPLAY_BATCH_RECORDS: Final = 2000
"""Most records in a batch during a replay, when the replica serves no client. Fewer hand-overs make it faster."""
BATCH_BYTES: Final = 1 << 20
HANDED_OVER_BATCHES: Final = 8
HANDED_OVER_BYTES: Final = 2 << 20

DAMAGE_RETRY_SECONDS: Final = 5.0
"""Time for which the reader reads a damaged record again before it skips the record. Each attempt uses a new
connection. This helps if the record was damaged on its way. If it is damaged on the broker's disk, another broker may
lead by then."""
DAMAGE_PAUSE_SECONDS: Final = 0.2

HANG_CHECK_SECONDS: Final = 1.0
MISSED_CHECKS_LIMIT: Final = 5
"""The thread is abandoned after this many checks in a row in which it has neither finished a poll nor waited for the
event loop. The watchdog counts checks instead of seconds, because the clock also advances in a suspended process."""


class _Settings(NamedTuple):
    """The settings of a consumer that may change. A change needs a new consumer."""

    zone: str
    limits: FetchLimits
    is_paced: bool
    fetch_wait_ms: int


class KafkaReader:
    """One pass through one partition. Create a new reader for each pass.

    Args:
        bootstrap_servers: addresses of brokers in librdkafka's format.
        topic: name of the topic.
        start: the first position to read. `START` stands for the beginning of the log, at whatever offset that is.
        counters: counters to update. Only the event loop changes them.
        security: how to connect.
        zone: `broker.rack` of the brokers to prefer; empty to read from the partition's leader.
        client_id: name of the client.
        known_end: returns a position that the log is known to have reached. The thread calls it.
        in_sync_servers: returns the addresses of the partition's in-sync brokers in librdkafka's format; empty if they
            are unknown. The thread calls it after a stall, to avoid the broker that has failed.
        own_batches: the batches that need not be read at once. By default there are none.

    Attributes:
        is_first_record_stamped: True if the broker has set the time of the first record.
    """

    def __init__(
        self,
        bootstrap_servers: str,
        topic: str,
        *,
        start: Position,
        counters: LogCounters,
        security: KafkaSecurity,
        zone: str = "",
        client_id: str = DEFAULT_CLIENT_ID,
        known_end: Callable[[], Position] = lambda: START,
        in_sync_servers: Callable[[], str] = str,
        own_batches: OwnBatches | None = None,
    ) -> None:
        self._bootstrap_servers = bootstrap_servers
        self._topic = topic
        self._position = start
        self._counters = counters
        self._security = security
        self._zone = zone
        self._client_id = client_id
        self._known_end = known_end
        self._in_sync_servers = in_sync_servers
        self.is_first_record_stamped: bool | None = None
        self._loop = asyncio.get_running_loop()
        self._handed_over: collections.deque[Decoded] = collections.deque()
        self._arrived = asyncio.Event()
        self._room = _Room()
        self._stopping = threading.Event()
        self._ended: concurrent.futures.Future[BaseException | None] = concurrent.futures.Future()
        self._is_unreachable = False
        self._was_thread_active = False  # set by the thread, cleared by `_run_watchdog`
        # used by the thread:
        self._stalls = StallDetector()
        self._mean_record_bytes = 0
        self._replay_end = known_end() if start == START else START
        self._fetch_sizer = FetchSizer()
        self._pacer = FetchPacer(own_batches or OwnBatches())
        self._fetch_wait_ms = FETCH_WAIT_MS
        self._has_failed = False  # an error came, and no record since
        self._damaged_offset = -1  # the last record that could not be decoded
        self._damaged_since = math.inf  # the time of the first attempt to read it
        self._skipped_end = -1  # the offset after the last record that was skipped
        self._resume_at: tuple[int, int | None] | None = None
        """Offset and leader epoch for the next consumer. With None, it starts at the position, without an epoch."""

    async def batches(self) -> AsyncGenerator[Batch, None]:
        """Yield batches until `stop`.

        Raises:
            LogTruncated: the log does not have the next position.
            LogRefused: the topic is gone, or we lack the rights.
            LogUnavailable: the client or its thread failed, or the thread hangs. A new reader may succeed.
        """
        thread = threading.Thread(target=self._run, name=f"read {self._topic}", daemon=True)
        try:
            thread.start()
        except RuntimeError as error:  # there are too many threads
            raise LogUnavailable(f"the log can't be read: {error}") from error
        ended = asyncio.wrap_future(self._ended)
        ended.add_done_callback(lambda _: self._arrived.set())
        watchdog = asyncio.create_task(self._run_watchdog(), name="reader-watchdog")
        ended.add_done_callback(lambda _: watchdog.cancel())
        try:
            while not self._stopping.is_set():
                while self._handed_over and not self._stopping.is_set():
                    decoded = self._handed_over.popleft()
                    self._room.release()
                    batch = self._count(decoded)
                    if batch is not None:
                        yield batch
                    if decoded.failure is not None:
                        raise decoded.failure
                if ended.done():
                    break
                self._arrived.clear()
                await self._arrived.wait()
            if not self._stopping.is_set():
                failure = ended.result()
                raise LogUnavailable(f"reading the log failed: {failure!r}") from failure
        finally:
            self.stop()
            await asyncio.wait({ended})

    def continue_after(self, earlier: "KafkaReader") -> None:
        """Take the leader epoch of a reader that has read at least up to this reader's start. Call it before `batches`.

        A later start may belong to a later epoch. The earlier epoch would then look like a loss.
        """
        end, leader_epoch = earlier._resume_at or (START, None)
        if START < self._position <= end:
            self._resume_at = self._position, leader_epoch

    def stop(self) -> None:
        """End the reading soon, without an error. Call it from the event loop."""
        self._stopping.set()
        self._arrived.set()

    def note_contact(self) -> None:
        """Note that a broker has answered, to this reader or to another client."""
        if self._is_unreachable:
            self._is_unreachable = False
            logger.info("the log is reachable again", extra={"topic": self._topic})

    async def _run_watchdog(self) -> None:
        """End the reading with an error once the thread hangs. A thread can't be killed, so it is left behind."""
        missed_checks = 0
        while missed_checks < MISSED_CHECKS_LIMIT:
            self._was_thread_active = False
            await idle.sleep(HANG_CHECK_SECONDS)
            missed_checks = 0 if self._was_thread_active else missed_checks + 1
        logger.warning("the Kafka consumer hangs and is abandoned", extra={"topic": self._topic})
        self._end(TimeoutError("the Kafka consumer hangs"))

    def _end(self, failure: BaseException | None) -> None:
        """Tell `batches` that no more batches will come. Only the first call has an effect."""
        with contextlib.suppress(concurrent.futures.InvalidStateError):
            self._ended.set_result(failure)

    def _count(self, decoded: Decoded) -> Batch | None:
        """Count a decoded batch; return it, or None if the position has not moved."""
        self.note_contact()
        counters, batch = self._counters, decoded.batch
        if decoded.undecodable is not None:
            counters.undecodable_records += 1
            extra = {"topic": self._topic, "record": decoded.undecodable}
            logger.error("a record can't be decoded and is left out", extra=extra)
        for text in decoded.errors:
            self._note_error(text, all_brokers_down=False)
        if batch.position == self._position and not batch.records:
            return None
        self._position = batch.position
        counters.read_batches += 1
        counters.read_records += len(batch.records)
        return batch

    def _note_error(self, text: str, *, all_brokers_down: bool) -> None:
        self._counters.read_errors += 1
        if all_brokers_down and not self._is_unreachable:
            self._is_unreachable = True
            self._counters.read_outages += 1
            logger.warning("the log is unreachable; reading waits", extra={"topic": self._topic, "detail": text})

    # --- in the thread ---------------------------------------------------------------------------------------------

    def _run(self) -> None:
        failure: BaseException | None = None
        try:
            self._consume()
        except BaseException as error:  # `batches` raises it to its caller
            failure = error
            bug = None if isinstance(error, ReplicaError) else error
            logger.warning("reading failed", extra={"topic": self._topic, "detail": str(error)}, exc_info=bug)
        self._end(failure)

    def _consume(self) -> None:
        position = self._position
        while not self._stopping.is_set():
            try:
                credentials = self._security.read()
            except UnusableFile as error:
                raise LogUnavailable(f"the Kafka credentials can't be used: {error}") from error
            position = self._consume_from(position, credentials)

    def _consume_from(self, position: Position, credentials: Login) -> Position:
        """Read until the reader is stopped, or needs a new connection. Return the position at which to continue.

        It needs one if reading fails and the credentials have changed, if a record is damaged, after a stall, to
        return to its zone, and for another size, pace or wait of its fetches.
        """
        settings = self._choose_settings()
        consumer = self._create_consumer(settings, credentials)
        self._has_failed = False
        try:
            offset, leader_epoch = self._resume_at or (position, None)
            self._assign(consumer, offset, leader_epoch)
            begins_later = False
            while not self._stopping.is_set() and settings == self._choose_settings():
                first = consumer.poll(POLL_SECONDS)
                self._was_thread_active = True
                if first is None:
                    if self._has_failed and self._security.has_changed_since(credentials):
                        logger.info("the Kafka credentials have changed", extra={"topic": self._topic})
                        break
                    if self._stalls.check(position, known_end=self._known_end(), now=time.monotonic()):
                        logger.warning("reading has stalled; connecting again", extra={"position": position})
                        self._bootstrap_servers = self._in_sync_servers() or self._bootstrap_servers
                        break
                    continue
                if first.error() is None:
                    self._has_failed = False
                decoded = self._decode_from(first, consumer, position)
                if isinstance(decoded.failure, LogTruncated) and position == START and not begins_later:
                    # Offset 0 is gone, so seek to the log's beginning. Doing this at once would delay every start by
                    # half a second, for which the client itself waits.
                    self._assign(consumer, OFFSET_BEGINNING)
                    begins_later = True
                    continue
                if _ends_with_marker(decoded.batch, position):
                    self._fetch_wait_ms = MARKER_FETCH_WAIT_MS
                position = decoded.batch.position
                if decoded.batch.records:
                    last_offset, _, _, _ = decoded.batch.records[-1]
                    self._resume_at = last_offset + 1, decoded.last_leader_epoch
                if decoded.undecodable is None:
                    self._hand_over(decoded)
                    if decoded.batch.records:
                        self._pace(position)
                    continue
                if not self._may_skip(position):
                    self._hand_over(Decoded(decoded.batch, errors=[*decoded.errors, decoded.undecodable]))
                    self._stopping.wait(DAMAGE_PAUSE_SECONDS)
                    break
                after = replace(decoded.batch, position=Position(position + 1), ends_with_damage=True)
                self._hand_over(Decoded(after, f"{position}: {decoded.undecodable}", decoded.errors))
                position = after.position
                self._resume_at = None  # otherwise the next consumer would read the skipped record again
                self._assign(consumer, position)
        finally:
            try:
                consumer.close()
            except Exception as error:  # noqa: BLE001 # the consumer is done, and this must not hide another error
                logger.warning(
                    "a Kafka consumer could not be closed", extra={"topic": self._topic, "detail": repr(error)}
                )
        return position

    def _decode_from(self, first: Message, consumer: Consumer, position: Position) -> Decoded:
        """Decode `first` and the messages that wait behind it."""
        messages = [first, *consumer.consume(self._count_further_records(first, position), 0)]
        if self.is_first_record_stamped is None and first.error() is None:
            self.is_first_record_stamped = first.timestamp()[0] == TIMESTAMP_LOG_APPEND_TIME
        return decode(messages, position)

    def _count_further_records(self, first: Message, position: Position) -> int:
        """Return how many records fit into a batch after `first`, if they are as large as it or as the last ones."""
        most = REPLAY_BATCH_RECORDS if position < self._replay_end else BATCH_RECORDS
        return min(most - 1, BATCH_BYTES // (1 + max(len(first), self._mean_record_bytes)))

    def _choose_settings(self) -> _Settings:
        zone = self._zone if self._stalls.may_use_zone(time.monotonic()) else ""
        return _Settings(zone, self._fetch_sizer.limits, self._pacer.is_paced, self._fetch_wait_ms)

    def _create_consumer(self, settings: _Settings, credentials: Login) -> Consumer:
        limits = self._fetch_sizer.begin_consumer()
        own = {
            "bootstrap.servers": self._bootstrap_servers,
            "client.id": self._client_id,
            "client.rack": settings.zone,
            "fetch.wait.max.ms": settings.fetch_wait_ms,
            "max.partition.fetch.bytes": limits.fetch_bytes,
            "queued.min.messages": limits.queue_records,  # Despite its name, an upper limit.
            "error_cb": self._on_error,
            "stats_cb": self._fetch_sizer.note_statistics,
            "throttle_cb": self._on_throttle,
            **(PACED_PROPERTIES if settings.is_paced else {}),
        }
        return Consumer({**PROPERTIES, **own, **self._security.client_properties(credentials)}, logger=_Quiet())

    def _pace(self, position: Position) -> None:
        was_paced = self._pacer.is_paced
        self._pacer.note_read(position)
        if self._pacer.is_paced and not was_paced:
            self._fetch_sizer.enlarge(PACED_FETCH_BYTES)

    def _may_skip(self, position: Position) -> bool:
        """Return whether the damaged record at `position` was read often enough.

        Damage usually affects all records of a batch, so the ones after a skipped record are skipped at once.
        """
        now = time.monotonic()
        if position != self._damaged_offset:
            self._damaged_offset, self._damaged_since = position, now
        if position != self._skipped_end and now - self._damaged_since < DAMAGE_RETRY_SECONDS:
            return False
        self._skipped_end = position + 1
        return True

    def _assign(self, consumer: Consumer, offset: int, leader_epoch: int | None = None) -> None:
        epoch = -1 if leader_epoch is None else leader_epoch  # the library does not accept None
        consumer.assign([TopicPartition(self._topic, PARTITION, offset, leader_epoch=epoch)])

    def _hand_over(self, decoded: Decoded) -> None:
        size_bytes = count_bytes(decoded.batch.records)
        self._mean_record_bytes = size_bytes // max(1, len(decoded.batch.records))
        while not self._room.acquire(size_bytes, timeout_seconds=POLL_SECONDS):
            self._was_thread_active = True  # waiting for the event loop is not a hang
            if self._stopping.is_set():
                return
        self._loop.call_soon_threadsafe(self._on_handed_over, decoded)

    def _on_handed_over(self, decoded: Decoded) -> None:
        self._handed_over.append(decoded)
        self._arrived.set()

    def _on_throttle(self, event: ThrottleEvent) -> None:
        if event.throttle_time > 0:
            self._stalls.note_throttle(until=time.monotonic() + event.throttle_time)
            self._loop.call_soon_threadsafe(self._count_throttle)

    def _count_throttle(self) -> None:
        self._counters.quota_throttled_reads += 1

    def _on_error(self, error: KafkaError) -> None:
        if error.code() in GROUP_ERRORS:
            return
        self._has_failed = True
        down = error.code() == KafkaError._ALL_BROKERS_DOWN
        self._loop.call_soon_threadsafe(lambda: self._note_error(error.str(), all_brokers_down=down))


def _ends_with_marker(batch: Batch, start: Position) -> bool:
    """Return whether a batch that was read from `start` on ends with offsets that have no record."""
    return batch.position > (batch.records[-1][0] + 1 if batch.records else start)


class _Room:
    """Limits the number and the size of the batches that are handed over. The event loop takes them in order."""

    def __init__(self) -> None:
        self._sizes: collections.deque[int] = collections.deque()
        self._changed = threading.Condition()

    def acquire(self, size_bytes: int, *, timeout_seconds: float) -> bool:
        """Wait for room, and count a batch. Return False if the time is up."""
        with self._changed:
            has_room = self._changed.wait_for(self._has_room, timeout_seconds)
            if has_room:
                self._sizes.append(size_bytes)
            return has_room

    def release(self) -> None:
        """Stop counting the oldest batch."""
        with self._changed:
            self._sizes.popleft()
            self._changed.notify()

    def _has_room(self) -> bool:
        return len(self._sizes) < HANDED_OVER_BATCHES and sum(self._sizes) < HANDED_OVER_BYTES


class _Quiet:
    """Replaces the client's logger. The client logs each attempt to connect, which only helps in debugging."""

    def log(self, _level: int, message: str, *arguments: object) -> None:
        logger.debug(message, *arguments)

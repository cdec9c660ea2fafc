"""Chooses the size of the reader's fetches, so that one fetch fits into a few MiB of memory.

Kafka limits a fetch by its compressed size, and librdkafka decompresses all of it at once. Repetitive values expand a
thousandfold. So a reader begins with small fetches, and measures their expansion. It changes the size if a fetch takes
too much memory, or if larger fetches would help it to catch up. A change needs a new consumer.

The number of records that the consumer queues follows their size in the same way. librdkafka's own limit in bytes
counts only values.

Two cases exceed the target. A broker always sends at least one whole batch (KIP-74). And if records suddenly expand
much more than those before them, the size follows only with the next statistics.
"""

from typing import Final, NamedTuple

import msgspec

from sharedlogkv.kafka.cluster.produce import PARTITION

TARGET_MEMORY_BYTES: Final = 4 << 20
"""Memory that the records of one fetch should take."""

MIN_FETCH_BYTES: Final = 512
FIRST_FETCH_BYTES: Final = 4 << 10
MAX_FETCH_BYTES: Final = 1 << 20

QUEUE_MEMORY_BYTES: Final = 8 << 20
"""Memory that the queued records should take. With fewer small records, a replay waits for its fetches."""
MIN_QUEUE_RECORDS: Final = 2_000
"""This many records fit even if all have the longest key."""

RECORD_MEMORY_BYTES: Final = 300
"""Memory that librdkafka needs for a record beside its key and value."""

CHANGE_FACTOR: Final = 3
"""The size stays unless it is wrong by this factor, so that consumers are rarely replaced."""

BACKLOG_FETCHES: Final = 64
"""A reader that can catch up within this many fetches keeps their size."""


class FetchLimits(NamedTuple):
    """Size of a fetch as the broker counts it, and the number of queued records at which fetching pauses."""

    fetch_bytes: int
    queue_records: int


class _Partition(msgspec.Struct):
    next_offset: int
    ls_offset: int  # the last stable offset


class _Topic(msgspec.Struct):
    partitions: dict[int, _Partition]


class _Statistics(msgspec.Struct):
    """A consumer's counters since its creation. Source: librdkafka's STATISTICS.md."""

    rx_bytes: int = 0  # as received
    rxmsgs: int = 0
    rxmsg_bytes: int = 0  # keys and values, decompressed
    topics: dict[str, _Topic] = {}

    @property
    def unfetched_offsets(self) -> int:
        found = (topic.partitions[PARTITION] for topic in self.topics.values() if PARTITION in topic.partitions)
        return sum(partition.ls_offset - partition.next_offset for partition in found)


_decoder: Final = msgspec.json.Decoder(_Statistics)


class FetchSizer:
    """Decides the size of the fetches of one reader.

    Attributes:
        limits: the limits that the consumer should have.
    """

    def __init__(self) -> None:
        self.limits = FetchLimits(FIRST_FETCH_BYTES, MIN_QUEUE_RECORDS)
        self._before = _Statistics()

    def begin_consumer(self) -> FetchLimits:
        """Return the limits for a new consumer, whose statistics begin at 0."""
        self._before = _Statistics()
        return self.limits

    def enlarge(self, fetch_bytes: int) -> None:
        """Use fetches of at least this size, until their records take too much memory."""
        self.limits = self.limits._replace(fetch_bytes=max(self.limits.fetch_bytes, fetch_bytes))

    def note_statistics(self, text: str) -> None:
        """Process the statistics of the current consumer, which are JSON."""
        before, now = self._before, _decoder.decode(text)
        self._before = now
        records, received_bytes = now.rxmsgs - before.rxmsgs, now.rx_bytes - before.rx_bytes
        if records <= 0 or received_bytes <= 0:
            return
        memory_bytes = now.rxmsg_bytes - before.rxmsg_bytes + records * RECORD_MEMORY_BYTES
        fetch_bytes = max(MIN_FETCH_BYTES, min(MAX_FETCH_BYTES, TARGET_MEMORY_BYTES * received_bytes // memory_bytes))
        queue_records = max(MIN_QUEUE_RECORDS, QUEUE_MEMORY_BYTES * records // memory_bytes)
        current, backlog_bytes = self.limits, now.unfetched_offsets * received_bytes // records
        is_behind = backlog_bytes > max(received_bytes, BACKLOG_FETCHES * current.fetch_bytes)
        is_too_small = is_behind and fetch_bytes >= current.fetch_bytes * CHANGE_FACTOR
        is_too_large = memory_bytes > TARGET_MEMORY_BYTES and (
            current.fetch_bytes >= fetch_bytes * CHANGE_FACTOR
            or (now.unfetched_offsets > records and current.queue_records >= queue_records * CHANGE_FACTOR)
        )
        if is_too_small or is_too_large:
            self.limits = FetchLimits(fetch_bytes, queue_records)

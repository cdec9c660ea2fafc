"""Reads the log during a run with a plain Kafka consumer, and checks the terms of the leaders.

`check_fence` checks these rules:

- After a claim or a resignation, no record of an earlier term follows. There is one exception: the claim may leave the
  producer id of an earlier leader open. Then the earlier leader may continue, and no replica leads under the new claim.
- Each batch of a leader is in the log only once.
"""

import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import TracebackType
from typing import Final, Self

from confluent_kafka import Consumer, KafkaError, Message, TopicPartition

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    Compaction,
    ControlRecord,
    LeaderNumbering,
    OffsetNumbering,
    Ownership,
    ProducerFenced,
    ProducerOpened,
    Resignation,
    UnreachableReport,
    decode_control_record,
)
from sharedlogkv_replica.core.keys import is_reserved
from sharedlogkv_replica.core.records import LogRecord
from sharedlogkv_replica.log.base import REV_HEADER
from tests.chaos.robustness.topic import COMPACTION_KEY, LEASE_KEY_PREFIX, TopicHistory
from tests.chaos.topic_codec import PLAIN, TopicCodec
from tests.support.waiting import wait_until

_POLL_SECONDS: Final = 0.2
_OVER: Final = -1  # stands for a term that has ended, while there is no next claim


@dataclass(frozen=True, slots=True)
class Seen:
    """A control record, and the time at which the consumer has read it, in ns of the monotonic clock."""

    offset: int
    at: int
    record: ControlRecord


def check_fence(seen: Sequence[Seen]) -> list[str]:
    """Return each broken rule as text. The module lists the rules."""
    terms: dict[int, int] = {}  # by producer id: the term in which its owner may write
    batches: set[tuple[int, int]] = set()
    found = []
    for entry in seen:
        match entry.record:
            case Claim(producer=producer):
                terms[producer.producer_id] = entry.offset
            case ProducerFenced(producer_id=producer_id):
                terms.pop(producer_id, None)
            case BatchHeader(term=of, batch=batch, records=records):
                if of not in terms.values():
                    found.append(f"batch {batch} of term {of} is at {entry.offset}, in term {_words(terms)}")
                elif (of, batch) in batches:
                    found.append(f"batch {batch} of term {of} is there again, at {entry.offset}")
                elif records and of == max(terms.values()) and len(terms) > 1:
                    found.append(
                        f"term {of} has a leader at {entry.offset}, while the terms {_words(terms)} can be written"
                    )
                batches.add((of, batch))
            case Resignation(term=of, claim=claim):
                if of not in terms.values():
                    found.append(f"the resignation of term {of} is at {entry.offset}, in term {_words(terms)}")
                elif len(terms) == 1:
                    terms[claim.producer.producer_id] = _OVER
            case (
                ProducerOpened()
                | LeaderNumbering()
                | OffsetNumbering()
                | Ownership()
                | UnreachableReport()
                | Compaction()
            ):
                pass
    return found


def _words(terms: Mapping[int, int]) -> str:
    return ", ".join(str(term) for term in sorted(terms.values()) if term != _OVER) or "None"


class LogContents:
    """All that a log has had, also what compaction has removed since.

    Attributes:
        seen: the control records, in log order.
        records: number of records with a user key.
        values: all values that were written to user keys.
        history: the transactions and leases.
    """

    def __init__(self) -> None:
        self.seen: list[Seen] = []
        self.records = 0
        self.values: set[str] = set()
        self.history = TopicHistory()

    def add(self, log_record: LogRecord, *, read_at: int) -> None:
        """Add the next record."""
        offset, key, value, rev = log_record
        if key.startswith(LEASE_KEY_PREFIX):
            self.history.add_lease_record(key, value, read_at=read_at)
        elif key == COMPACTION_KEY and value:
            self.history.add_compaction(value)
        elif is_reserved(key):
            record = decode_control_record(key, value)
            if record is not None:
                self.seen.append(Seen(offset, read_at, record))
            if isinstance(record, BatchHeader):
                self.history.add_batch_header(record.revision)
        else:
            self.records += 1
            self.values.add((value or b"").decode())
            text = None if value is None else value.decode()
            self.history.add_record(offset, key.decode(), text, rev, read_at=read_at)


class LogWatch(LogContents):
    """Reads a topic from its beginning in a thread, until the end of the `with` block.

    Attributes:
        codec: makes the topic's records plain.
        position: the next offset to read.
        timestamp_ms: the broker's timestamp of the last record, in ms since the epoch.
    """

    def __init__(self, bootstrap_servers: str, topic: str, codec: TopicCodec = PLAIN) -> None:
        super().__init__()
        self.codec = codec
        self.position = 0
        self.timestamp_ms = 0
        self._bootstrap_servers = bootstrap_servers
        self._topic = topic
        self._consumer = Consumer(
            {
                "bootstrap.servers": bootstrap_servers,
                "group.id": "watch",
                "enable.auto.commit": False,
                "auto.offset.reset": "earliest",
                "fetch.queue.backoff.ms": 5,
                # The last records before a long outage may be old enough for compaction as soon as the outage ends.
                # So reconnect at once. By default, the client waits up to ten seconds.
                "reconnect.backoff.max.ms": 100,
                "retry.backoff.max.ms": 100,
                "fetch.error.backoff.ms": 50,
                "topic.metadata.refresh.interval.ms": 1000,
                "log_level": 0,
            }
        )
        self._consumer.assign([TopicPartition(topic, 0, 0)])
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name="log-watch")

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._over.set()
        self._thread.join()
        self._consumer.close()

    @property
    def claims(self) -> list[tuple[int, Claim]]:
        """All claims, each with its offset. The offset is the term."""
        return [(entry.offset, entry.record) for entry in list(self.seen) if isinstance(entry.record, Claim)]

    @property
    def term(self) -> int | None:
        """Term of the newest claim; None before the first one."""
        claims = self.claims
        return claims[-1][0] if claims else None

    def await_position(self, position: int, *, timeout_seconds: float = 60.0) -> None:
        """Return when everything below `position` was read."""
        wait_until(lambda: self.position >= position, what=f"record {position}", timeout_seconds=timeout_seconds)

    def read_again(self) -> "LogWatch":
        """Read the log again, from its beginning to the present position. The result lacks what compaction removed."""
        with LogWatch(self._bootstrap_servers, self._topic, self.codec) as again:
            again.await_position(self.position)
        return again

    def _run(self) -> None:
        while not self._over.is_set():
            for message in self._consumer.consume(500, _POLL_SECONDS):
                if (error := message.error()) is not None:
                    if error.code() != KafkaError._ALL_BROKERS_DOWN:
                        time.sleep(0.01)
                    continue
                offset = message.offset()
                assert offset is not None
                self._add_message(message, offset)
                self.timestamp_ms = message.timestamp()[1]
                self.position = offset + 1

    def _add_message(self, message: Message, offset: int) -> None:
        if (key := message.key()) is not None:
            rev = dict(message.headers() or []).get(REV_HEADER)
            self.add(self.codec.decode((offset, key, message.value(), rev)), read_at=time.monotonic_ns())

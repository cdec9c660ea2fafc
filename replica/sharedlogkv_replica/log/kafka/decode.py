"""Decodes a sequence of librdkafka's messages: records, and errors in place of records."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Protocol, cast

from confluent_kafka import KafkaError

from sharedlogkv_replica.core.records import Batch, LogRecord, Offset, Position
from sharedlogkv_replica.errors import LogRefused, LogTruncated, ReplicaError
from sharedlogkv_replica.log.base import REV_HEADER
from sharedlogkv_replica.log.kafka.errors import ABSENT, DENIED, GROUP_ERRORS, TRUNCATED, UNDECODABLE, missing_acl


class KafkaMessage(Protocol):
    """A message of librdkafka: a record, or an error in place of a record."""

    def error(self) -> KafkaError | None: ...  # noqa: D102 # the library's
    def offset(self) -> int | None: ...  # noqa: D102 # the library's
    def key(self) -> bytes | None: ...  # noqa: D102 # the library's
    def value(self) -> bytes | None: ...  # noqa: D102 # the library's
    def headers(self) -> Any: ...  # noqa: D102 # the library's: None, or a list of names and bytes
    def timestamp(self) -> tuple[int, int]: ...  # noqa: D102 # the library's
    def leader_epoch(self) -> int | None: ...  # noqa: D102 # the library's


@dataclass(frozen=True, slots=True)
class Decoded:
    """Result of decoding a sequence of messages.

    Attributes:
        batch: the records, and the position after all messages.
        undecodable: why the record at the batch's position can't be decoded; None if there is no such record.
        errors: errors from which the client has recovered, for the log.
        failure: the reason why reading can't continue after `batch`; None if it can.
        last_leader_epoch: partition leader epoch of the last record; None if `batch` is empty or the epoch is unknown.
    """

    batch: Batch
    undecodable: str | None = None
    errors: Sequence[str] = ()
    failure: ReplicaError | None = None
    last_leader_epoch: int | None = None


def decode(messages: Sequence[KafkaMessage], position: Position) -> Decoded:
    """Return the records in `messages`, and the position after them. `position` is the one before them."""
    has_errors = any(error is not None for error in map(type(messages[0]).error, messages))
    decoded = _decode_with_errors(messages, position) if has_errors else _decode_records(messages)
    records = decoded.batch.records
    if records and records[0][0] < position:  # a new consumer reads the markers after the last record again
        failure = LogTruncated(f"the log has lost a transaction marker, and has a record at offset {records[0][0]} now")
        return Decoded(Batch([], position, 0), failure=failure)
    return decoded


def _decode_records(messages: Sequence[KafkaMessage]) -> Decoded:
    kind = type(messages[0])  # a replay would otherwise look up four methods for each record
    revs = [_find_rev(headers) for headers in map(kind.headers, messages)]
    columns = map(kind.offset, messages), map(kind.key, messages), map(kind.value, messages), revs
    records = cast("list[LogRecord]", list(zip(*columns, strict=True)))  # only an error may have no offset
    batch = Batch(records, Position(records[-1][0] + 1), messages[-1].timestamp()[1])
    return Decoded(batch, last_leader_epoch=messages[-1].leader_epoch())


def _find_rev(headers: list[tuple[str, bytes | None]] | None) -> bytes | None:
    """Return the value of the header `slkv-rev`; None if there is none."""
    if headers is not None:
        for name, value in headers:
            if name == REV_HEADER:
                return value
    return None


def _decode_with_errors(messages: Sequence[KafkaMessage], position: Position) -> Decoded:
    records: list[LogRecord] = []
    timestamp_ms = 0
    leader_epoch: int | None = None
    undecodable: str | None = None
    errors: list[str] = []
    failure: ReplicaError | None = None
    for message in messages:
        error, offset = message.error(), message.offset() or 0
        if error is None:
            records.append((Offset(offset), message.key(), message.value(), _find_rev(message.headers())))
            position = Position(offset + 1)
            timestamp_ms, leader_epoch = message.timestamp()[1], message.leader_epoch()
            continue
        code, text = error.code(), error.str()
        if code == KafkaError._PARTITION_EOF:
            position = Position(max(position, offset))
        elif code in UNDECODABLE:
            # The client reports this error with the offset of the batch's start, or with a garbled one, so use our own.
            # It may have lost its place in the batch, so ignore the messages after the error.
            undecodable = text
            break
        elif code in TRUNCATED:
            failure = LogTruncated(f"the log does not have the position {position}: {text}")
        elif code in ABSENT or code in DENIED:
            right = f"; {missing_acl('Read', 'the topic')}" if code in DENIED else ""
            failure = LogRefused(f"the log can't be read: {text}{right}")
        elif code not in GROUP_ERRORS:
            errors.append(text)
    return Decoded(Batch(records, position, timestamp_ms), undecodable, errors, failure, leader_epoch)

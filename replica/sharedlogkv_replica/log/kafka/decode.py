"""Decodes a sequence of librdkafka's messages: records, and errors in place of records."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, TypeAlias, cast

from confluent_kafka import KafkaError, Message

from sharedlogkv_replica.core.records import Batch, LogRecord, Offset, OriginList, Position
from sharedlogkv_replica.errors import LogRefused, LogTruncated, ReplicaError
from sharedlogkv_replica.log.base import REV_HEADER, TIME_HEADER, USER_HEADER
from sharedlogkv_replica.log.kafka.errors import ABSENT, DENIED, GROUP_ERRORS, TRUNCATED, UNDECODABLE, missing_acl

_Headers: TypeAlias = list[tuple[str, bytes | None]] | None
"""Headers of a consumed record. The library's type is wider, and makes the compiled decoder slower."""

_TIME_DIGITS: Final = 15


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


def count_bytes(records: Sequence[LogRecord]) -> int:
    """Return the size of the keys, values and headers of `records`."""
    size_bytes = 0
    for _, key, value, rev in records:
        size_bytes += (
            (0 if key is None else len(key)) + (0 if value is None else len(value)) + (0 if rev is None else len(rev))
        )
    return size_bytes


def decode(messages: Sequence[Message], position: Position) -> Decoded:
    """Return the records in `messages`, and the position after them. `position` is the one before them."""
    has_errors = any(error is not None for error in map(Message.error, messages))
    decoded = _decode_with_errors(messages, position) if has_errors else _decode_records(messages)
    records = decoded.batch.records
    # A new consumer starts after the last record, which may be below `position`. Only transaction markers and aborted
    # records were in between. A record there shows that the log was truncated and written again.
    if records and records[0][0] < position:
        failure = LogTruncated(f"the log has lost a transaction marker, and has a record at offset {records[0][0]} now")
        return Decoded(Batch([], position, 0), failure=failure)
    return decoded


def _decode_records(messages: Sequence[Message]) -> Decoded:
    # With `map`, a replay does not look up five methods for each record.
    collected = OriginList()
    all_headers = cast("Iterator[_Headers]", map(Message.headers, messages))
    timestamps: Iterator[tuple[int, int]] = map(Message.timestamp, messages)
    revs = [_read_headers(headers, next(timestamps)[1], collected) for headers in all_headers]
    columns = map(Message.offset, messages), map(Message.key, messages), map(Message.value, messages), revs
    records = cast("list[LogRecord]", list(zip(*columns, strict=True)))  # only an error may have no offset
    batch = Batch(records, Position(records[-1][0] + 1), messages[-1].timestamp()[1], collected.origins)
    return Decoded(batch, last_leader_epoch=messages[-1].leader_epoch())


def _read_headers(headers: _Headers, timestamp_ms: int, collected: OriginList) -> bytes | None:
    """Add the origin of a record to `collected`. Return its first header `slkv-rev`; None if there is none."""
    rev: bytes | None = None
    user, time_ms, has_rev = b"", 0, False
    if headers is not None:
        for name, value in headers:
            if name == REV_HEADER:
                if not has_rev:
                    rev, has_rev = value, True
            elif value is None:
                continue
            elif name == USER_HEADER:
                user = value
            elif name == TIME_HEADER and len(value) <= _TIME_DIGITS and value.isdigit():
                time_ms = int(value)
    collected.add(user, time_ms, timestamp_ms)
    return rev


def _decode_with_errors(messages: Sequence[Message], position: Position) -> Decoded:
    records: list[LogRecord] = []
    collected = OriginList()
    timestamp_ms = 0
    leader_epoch: int | None = None
    undecodable: str | None = None
    errors: list[str] = []
    failure: ReplicaError | None = None
    for message in messages:
        error, offset = message.error(), message.offset() or 0
        if error is None:
            timestamp_ms, leader_epoch = message.timestamp()[1], message.leader_epoch()
            rev = _read_headers(cast("_Headers", message.headers()), timestamp_ms, collected)
            records.append((Offset(offset), message.key(), message.value(), rev))
            position = Position(offset + 1)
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
    return Decoded(
        Batch(records, position, timestamp_ms, collected.origins), undecodable, errors, failure, leader_epoch
    )

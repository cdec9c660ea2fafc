"""Encodes entries as a record batch, with aiokafka's record builder."""

from collections.abc import Sequence
from typing import Final

from aiokafka.record.default_records import DefaultRecordBatchBuilder

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.base import REV_HEADER, TIME_HEADER, USER_HEADER

NO_PRODUCER: Final = ProducerIdentity(-1, -1)
"""Kafka's answer instead of a producer identity."""

UNLIMITED_BATCH_BYTES: Final = 1 << 30
"""Limit for aiokafka's record builder, which silently drops records above it. The broker checks the size."""


def build_headers(entry: Entry) -> list[tuple[str, bytes]]:
    """Return the Kafka headers of a record."""
    rev, user = entry.rev, entry.user
    if rev is None:
        headers = [(USER_HEADER, user)] if user else []
    else:
        headers = [(REV_HEADER, rev), (USER_HEADER, user)] if user else [(REV_HEADER, rev)]
    if entry.time_ms:
        headers.append((TIME_HEADER, b"%d" % entry.time_ms))
    return headers


def build_batch(entries: Sequence[Entry], *, producer: ProducerIdentity, sequence: int, now_ms: int) -> bytes:
    """Return the entries as one record batch of format version 2, uncompressed and without the transactional flag."""
    builder = DefaultRecordBatchBuilder(
        magic=2,
        compression_type=0,
        is_transactional=False,
        producer_id=producer.producer_id,
        producer_epoch=producer.epoch,
        base_sequence=sequence,
        batch_size=UNLIMITED_BATCH_BYTES,
    )
    append = builder.append
    timestamp_ms: object = now_ms  # compiled code would make an object for each call
    for index, entry in enumerate(entries):
        append(index, timestamp_ms, entry.key, entry.value, build_headers(entry))
    return bytes(builder.build())

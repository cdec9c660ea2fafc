"""Encodes the request Produce for one batch, and decodes its answer.

The request is a constant prefix and the batch, and the fields of the answer have known places. aiokafka's general
encoder needs over a hundred calls for the same work.

Source: the Kafka protocol guide, "Produce API". The versions 3 to 7 have the same request. Their answers differ only
between the append time and the throttle time.
"""

import functools
import struct
from typing import Final, NamedTuple

from sharedlogkv.kafka.cluster.channel import encode_string

PRODUCE_KEY: Final = 0
OLDEST_VERSION: Final = 3
NEWEST_VERSION: Final = 7

PARTITION: Final = 0
"""The only partition of a log, since there is no order between partitions."""

ACKS_ALL: Final = -1
_NULL_STRING: Final = -1

_INT32: Final = struct.Struct(">i")
_ANSWER_START: Final = struct.Struct(">iH")  # number of topics, length of the topic's name
_ANSWER_PARTITION: Final = struct.Struct(">iihqq")  # partitions, partition, error code, first offset, append time


class Produced(NamedTuple):
    """A broker's answer to a batch.

    Attributes:
        error_code: Kafka's error code. The offset and the time are valid if it is 0.
        offset: the batch's first offset.
        append_time_ms: the broker's time; -1 if the records keep the writer's timestamps.
        pause_seconds: the time that a quota demands to wait; usually 0.
    """

    error_code: int
    offset: int
    append_time_ms: int = -1
    pause_seconds: float = 0.0


def build_produce(topic: str, batch: bytes, timeout_ms: int) -> bytes:
    """Return the request's body. The broker may wait `timeout_ms` for its in-sync replicas."""
    return _build_prefix(topic, timeout_ms) + _INT32.pack(len(batch)) + batch


@functools.lru_cache(maxsize=4)
def _build_prefix(topic: str, timeout_ms: int) -> bytes:
    without_transaction = struct.pack(">hhii", _NULL_STRING, ACKS_ALL, timeout_ms, 1)  # one topic follows
    return without_transaction + encode_string(topic) + struct.pack(">ii", 1, PARTITION)


def parse_produced(answer: bytes) -> Produced:
    """Return the meaning of an answer. Any other message raises `ValueError` or `struct.error`."""
    topics, name_bytes = _ANSWER_START.unpack_from(answer)
    partition_at, throttle_at = _ANSWER_START.size + name_bytes, len(answer) - _INT32.size
    partitions, partition, code, offset, append_time_ms = _ANSWER_PARTITION.unpack_from(answer, partition_at)
    if (topics, partitions, partition) != (1, 1, PARTITION) or partition_at + _ANSWER_PARTITION.size > throttle_at:
        raise ValueError("not the answer to one batch")
    return Produced(code, offset, append_time_ms, _INT32.unpack_from(answer, throttle_at)[0] / 1000)

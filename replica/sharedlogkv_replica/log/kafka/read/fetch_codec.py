"""Encodes the requests Fetch and OffsetForLeaderEpoch, and decodes their answers.

They name one partition, so their fields have known places, as in `sharedlogkv.kafka.cluster.produce`. A malformed
answer raises `ValueError` or `struct.error`. Source: the Kafka protocol guide.
"""

import functools
import struct
from typing import Final, NamedTuple

from sharedlogkv.kafka.cluster.channel import encode_string
from sharedlogkv.kafka.cluster.produce import PARTITION

NO_BROKER: Final = -1

_CONSUMER: Final = -1  # in place of a broker's id
_READ_COMMITTED: Final = 1
_NO_SESSION: Final = struct.pack(">ii", 0, -1)
_ONE: Final = (1).to_bytes(4)
_ONE_PARTITION: Final = _ONE + PARTITION.to_bytes(4)
_INT32: Final = struct.Struct(">i")
_ABORTED: Final = struct.Struct(">qq")


class Fetch(NamedTuple):
    """A request for the committed records from `position` on. Without records, it is answered after `wait_seconds`."""

    position: int
    size_bytes: int
    wait_seconds: float


class Fetched(NamedTuple):
    """A broker's answer to a fetch. An offset is -1 if the answer lacks it.

    Attributes:
        error_code: Kafka's error code.
        pause_seconds: the time that a quota demands to wait; usually 0.
        end: the broker's high watermark.
        stable_end: the offset of the first open transaction, or else `end`.
        aborted: the producer id and the first offset of each aborted transaction that reaches into `data`.
        nearest_id: the broker to fetch from instead, or `NO_BROKER` (KIP-392).
        data: record batches. The last one may be cut.
        download_seconds: the time from the first byte of the answer to its last.
    """

    error_code: int
    pause_seconds: float
    end: int = -1
    stable_end: int = -1
    aborted: tuple[tuple[int, int], ...] = ()
    nearest_id: int = NO_BROKER
    data: memoryview = memoryview(b"")
    download_seconds: float = 0.0


def build_fetch(version: int, topic: str, fetch: Fetch, *, epoch: int, zone: str) -> bytes:
    """Return the body of a request Fetch."""
    position, size_bytes, wait_seconds = fetch
    before, after = _build_fixed_parts(version, topic, size_bytes, int(wait_seconds * 1000), epoch=epoch, zone=zone)
    return before + position.to_bytes(8, "big") + after


@functools.lru_cache(maxsize=4)
def _build_fixed_parts(
    version: int, topic: str, size_bytes: int, wait_ms: int, *, epoch: int, zone: str
) -> tuple[bytes, bytes]:
    """Return the bytes before and after the position."""
    before = (
        struct.pack(">iiiib", _CONSUMER, wait_ms, 1, size_bytes, _READ_COMMITTED),
        _NO_SESSION if version >= 7 else b"",
        _name_partition(topic),
        _INT32.pack(epoch) if version >= 9 else b"",
    )
    after = (
        b"\xff" * 8 if version >= 5 else b"",  # only a broker has a beginning to report
        _INT32.pack(size_bytes),
        bytes(4) if version >= 7 else b"",  # no topics to forget
        encode_string(zone) if version >= 11 else b"",
    )
    return b"".join(before), b"".join(after)


def parse_fetched(version: int, answer: bytes) -> Fetched:
    """Return the meaning of an answer to Fetch."""
    pause_seconds = _INT32.unpack_from(answer)[0] / 1000
    code, at = (struct.unpack_from(">h", answer, 4)[0], 10) if version >= 7 else (0, 4)
    if code or _INT32.unpack_from(answer, at)[0] == 0:  # A throttled answer names no topic.
        return Fetched(code, pause_seconds)
    at = _find_partition(answer, at)
    partition, code, end, stable_end = struct.unpack_from(">ihqq", answer, at)
    at += 30 if version >= 5 else 22
    aborted_at = at + _INT32.size
    at = aborted_at + max(0, _INT32.unpack_from(answer, at)[0]) * _ABORTED.size
    aborted = tuple(_ABORTED.iter_unpack(answer[aborted_at:at])) if at > aborted_at else ()
    nearest_id, at = (_INT32.unpack_from(answer, at)[0], at + _INT32.size) if version >= 11 else (NO_BROKER, at)
    data = memoryview(answer)[at + _INT32.size :]
    if partition != PARTITION or len(data) != max(0, _INT32.unpack_from(answer, at)[0]):
        raise ValueError("not the answer to our fetch")
    return Fetched(code, pause_seconds, end, end if stable_end < 0 else stable_end, aborted, nearest_id, data)


def build_epoch_end(version: int, topic: str, epoch: int, *, current_epoch: int) -> bytes:
    """Return the body of a request OffsetForLeaderEpoch."""
    sender = _INT32.pack(_CONSUMER) if version >= 3 else b""
    return sender + _name_partition(topic) + struct.pack(">ii", current_epoch, epoch)


def parse_epoch_end(answer: bytes) -> tuple[int, int, float]:
    """Return the error code, the epoch's end, and a quota's pause in seconds."""
    code, end = struct.unpack_from(">h8xq", answer, _find_partition(answer, 4))
    return code, end, _INT32.unpack_from(answer)[0] / 1000


def _name_partition(topic: str) -> bytes:
    return _ONE + encode_string(topic) + _ONE_PARTITION


def _find_partition(answer: bytes, topics_at: int) -> int:
    """Return the place of the only partition in a list of topics."""
    topics, name_bytes = struct.unpack_from(">iH", answer, topics_at)
    at = topics_at + 6 + int(name_bytes)
    if topics != 1 or not answer.startswith(_ONE, at):
        raise ValueError("not an answer about one partition")
    return at + _INT32.size

"""The requests of a reader: Fetch and OffsetForLeaderEpoch.

They name one partition, so their fields have known places, as in `sharedlogkv.kafka.cluster.produce`. Each raises
`ConnectionError` as a `BrokerConnection` does. Source: the Kafka protocol guide.
"""

import struct
from typing import Final, NamedTuple

from sharedlogkv.kafka.cluster.channel import encode_string
from sharedlogkv.kafka.cluster.connection import BrokerConnection
from sharedlogkv.kafka.cluster.produce import PARTITION
from sharedlogkv_replica.log.kafka.errors import name_of_error

FETCH_KEY: Final = 1
EPOCH_END_KEY: Final = 23  # OffsetForLeaderEpoch

FETCH_VERSIONS: Final = range(11, 3, -1)
"""Version 5 adds the log's beginning, 7 sessions, 9 the leader's epoch, 10 zstd, and 11 the zone."""

ANSWER_LIMIT_BYTES: Final = 100 << 20
"""A broker sends a whole batch of any size (KIP-74). It accepts no larger one by default."""

NO_BROKER: Final = -1

_CONSUMER: Final = -1  # in place of a broker's id
_READ_COMMITTED: Final = 1
_NO_SESSION: Final = struct.pack(">ii", 0, -1)
_ONE: Final = (1).to_bytes(4)
_ONE_PARTITION: Final = _ONE + PARTITION.to_bytes(4)
_INT32: Final = struct.Struct(">i")
_ABORTED: Final = struct.Struct(">qq")


class BrokerError(ConnectionError):
    """The broker has answered with the error `code`."""

    def __init__(self, connection: BrokerConnection, code: int) -> None:
        super().__init__(f"the broker {connection} answers {name_of_error(code)}")
        self.code = code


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
    """

    error_code: int
    pause_seconds: float
    end: int = -1
    stable_end: int = -1
    aborted: tuple[tuple[int, int], ...] = ()
    nearest_id: int = NO_BROKER
    data: memoryview = memoryview(b"")


async def send_fetch(
    connection: BrokerConnection, topic: str, fetch: Fetch, *, epoch: int, zone: str | None
) -> Fetched:
    """Return the answer to a fetch. A broker that knows another leader epoch than `epoch` answers with an error.

    If `zone` is None, the broker can't name another broker instead. Some choose it by our address, without a zone.
    """
    version = connection.choose_version("Fetch", FETCH_KEY, (10, *FETCH_VERSIONS) if zone is None else FETCH_VERSIONS)
    parts = (
        struct.pack(">iiiib", _CONSUMER, int(fetch.wait_seconds * 1000), 1, fetch.size_bytes, _READ_COMMITTED),
        _NO_SESSION if version >= 7 else b"",
        _name_partition(topic),
        _INT32.pack(epoch) if version >= 9 else b"",
        fetch.position.to_bytes(8),
        b"\xff" * 8 if version >= 5 else b"",  # only a broker has a beginning to report
        _INT32.pack(fetch.size_bytes),
        bytes(4) if version >= 7 else b"",  # no topics to forget
        encode_string(zone or "") if version >= 11 else b"",
    )
    sent = connection.channel.send(
        FETCH_KEY, version, b"".join(parts), wait_seconds=fetch.wait_seconds, limit_bytes=ANSWER_LIMIT_BYTES
    )
    fetched = connection.parse(lambda answer: parse_fetched(version, answer), await sent)
    connection.note_pause(fetched.pause_seconds)
    return fetched


def parse_fetched(version: int, answer: bytes) -> Fetched:
    """Return the meaning of an answer. Any other message raises `ValueError` or `struct.error`."""
    pause_seconds = _INT32.unpack_from(answer)[0] / 1000
    code, at = (struct.unpack_from(">h", answer, 4)[0], 10) if version >= 7 else (0, 4)
    if code or _INT32.unpack_from(answer, at)[0] == 0:  # A throttled answer names no topic.
        return Fetched(code, pause_seconds)
    at = _find_partition(answer, at)
    partition, code, end, stable_end = struct.unpack_from(">ihqq", answer, at)
    at += 30 if version >= 5 else 22
    aborted_at = at + _INT32.size
    at = aborted_at + max(0, _INT32.unpack_from(answer, at)[0]) * _ABORTED.size
    aborted = tuple(_ABORTED.iter_unpack(answer[aborted_at:at]))
    nearest_id, at = (_INT32.unpack_from(answer, at)[0], at + _INT32.size) if version >= 11 else (NO_BROKER, at)
    data = memoryview(answer)[at + _INT32.size :]
    if partition != PARTITION or len(data) != max(0, _INT32.unpack_from(answer, at)[0]):
        raise ValueError("not the answer to our fetch")
    return Fetched(code, pause_seconds, end, end if stable_end < 0 else stable_end, aborted, nearest_id, data)


async def find_epoch_end(connection: BrokerConnection, topic: str, epoch: int, *, current_epoch: int) -> int:
    """Return the offset at which the records up to the leader epoch `epoch` end; -1 if the log has no such epoch."""
    version = connection.choose_version("OffsetForLeaderEpoch", EPOCH_END_KEY, (3, 2))
    sender = _INT32.pack(_CONSUMER) if version >= 3 else b""
    body = sender + _name_partition(topic) + struct.pack(">ii", current_epoch, epoch)
    answer = await connection.channel.send(EPOCH_END_KEY, version, body)
    code, end = connection.parse(lambda data: struct.unpack_from(">h8xq", data, _find_partition(data, 4)), answer)
    connection.note_pause(_INT32.unpack_from(answer)[0] / 1000)
    if code:
        raise BrokerError(connection, code)
    return int(end)


def _name_partition(topic: str) -> bytes:
    return _ONE + encode_string(topic) + _ONE_PARTITION


def _find_partition(answer: bytes, topics_at: int) -> int:
    """Return the place of the only partition in a list of topics."""
    topics, name_bytes = struct.unpack_from(">iH", answer, topics_at)
    at = topics_at + 6 + int(name_bytes)
    if topics != 1 or not answer.startswith(_ONE, at):
        raise ValueError("not an answer about one partition")
    return at + _INT32.size

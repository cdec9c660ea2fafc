"""Opens one record batch whose checksum is right, in any of Kafka's formats and compressions.

aiokafka decodes the records of format 2, in C. It is not left to decompress them, because it sets no limit to the
memory. Source: Kafka's documentation, "Message Format".
"""

import mmap
import struct
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import cramjam
import xxhash
from aiokafka.errors import CorruptRecordException
from aiokafka.record.default_records import DefaultRecordBatch
from aiokafka.record.util import decode_varint_py

from sharedlogkv_replica.log.base import BATCH_OVERHEAD_BYTES

PADDING_BYTES: Final = 32
"""Readable memory that must follow a batch. aiokafka reads a number in a header before it checks the bounds."""

MALFORMED: Final = (ValueError, OverflowError, struct.error, CorruptRecordException, cramjam.DecompressionError)
"""The errors of opening a batch, and of iterating over its records."""

PREFIX_BYTES: Final = 12  # the offset and the length
FORMAT_AT: Final = 16
_FLAGS_AT: Final = 22
CODEC_MASK: Final = 0x07
_APPEND_TIME: Final = 0x08

_GZIP, _SNAPPY, _LZ4, _ZSTD = 1, 2, 3, 4
_LIBRARIES: Final[dict[int, Any]] = {_GZIP: cramjam.gzip, _LZ4: cramjam.lz4, _ZSTD: cramjam.zstd}
_HIGHEST_RATIOS: Final = {_GZIP: 1032, _SNAPPY: 32, _LZ4: 256}
ZSTD_LIMIT_BYTES: Final = 100_000_000
"""As in librdkafka. zstd could expand one batch to many GB."""

_TO_ASCII: Final = bytes(range(128)) + b"?" * 128
_decode_varint: Final[Any] = decode_varint_py  # It takes a view. Unlike the version in C, it checks the bounds.

_XERIAL_START: Final = b"\x82SNAPPY\0"
_XERIAL_HEADER_BYTES: Final = 16


class _OldRecord(NamedTuple):
    """A record of the formats 0 and 1, with the attributes of aiokafka's records."""

    offset: int
    timestamp: int | None
    timestamp_type: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]


def pad(data: memoryview) -> memoryview:
    """Return a copy that `PADDING_BYTES` follow."""
    return memoryview(b"".join((data, bytes(PADDING_BYTES))))[:-PADDING_BYTES]


def allocate(size_bytes: int) -> memoryview:
    """Return a padded buffer. It takes memory only where it is written."""
    return memoryview(mmap.mmap(-1, size_bytes + PADDING_BYTES, mmap.MAP_PRIVATE))[:-PADDING_BYTES]


def unpack(batch: memoryview, buffer: memoryview | None = None, *, masks_names: bool = False) -> Iterator[Any]:
    """Return a padded batch's records. Raise one of `MALFORMED`, also if they exceed a `buffer` from `allocate`.

    Brokers accept a header name that is not UTF-8. Its record raises `UnicodeDecodeError`, unless `masks_names` is set.
    """
    if batch[FORMAT_AT] < 2:
        return _unpack_old(batch, buffer)
    if codec := batch[_FLAGS_AT] & CODEC_MASK:
        batch = _decompress(codec, batch[BATCH_OVERHEAD_BYTES:], buffer, bytes(batch[:BATCH_OVERHEAD_BYTES]))
        batch[_FLAGS_AT] &= ~CODEC_MASK
    return iter(DefaultRecordBatch(_mask_header_names(batch) if masks_names else batch))


def _mask_header_names(batch: memoryview) -> memoryview:
    """Return a padded copy of an uncompressed batch, with "?" for each byte of a header name that is not ASCII."""
    copy, at = allocate(len(batch)), BATCH_OVERHEAD_BYTES
    copy[:] = batch

    def read_number() -> int:
        nonlocal at
        number, at = _decode_varint(copy, at)
        return int(number)

    def read_field() -> memoryview:
        nonlocal at
        size_bytes = max(0, read_number())
        at += size_bytes
        return copy[at - size_bytes : at]

    with suppress(IndexError, ValueError):  # aiokafka reports a malformed record, after the records before it.
        while at < len(copy):
            for _ in ("length", "flags", "timestamp", "offset"):
                read_number()
            for _ in ("key", "value"):
                read_field()
            for _header in range(read_number()):
                name, _value = read_field(), read_field()
                name[:] = bytes(name).translate(_TO_ASCII)
    return copy


def _decompress(codec: int, data: memoryview, output: memoryview | None, header: bytes = b"") -> memoryview:
    """Return `header` and the decompressed data."""
    if not _GZIP <= codec <= _ZSTD:
        raise ValueError(f"the compression {codec} is unknown")
    end = len(header)
    if output is None:
        output = allocate(end + (ZSTD_LIMIT_BYTES if codec == _ZSTD else _HIGHEST_RATIOS[codec] * len(data)))
    output[:end] = header
    if not data:  # Compaction has left only the header.
        return output[:end]
    if codec == _SNAPPY:
        for block in _split_snappy(data):
            end += cramjam.snappy.decompress_raw_into(block, output[end:])
    else:
        end += _LIBRARIES[codec].decompress_into(data, output[end:])
    return output[:end]


def _split_snappy(data: memoryview) -> Iterator[memoryview]:
    """Yield the blocks in the framing of Java's clients, or the only block of other clients."""
    if bytes(data[: len(_XERIAL_START)]) != _XERIAL_START:
        yield data
        return
    rest = data[_XERIAL_HEADER_BYTES:]
    while rest:
        end = 4 + int.from_bytes(rest[:4])
        yield rest[4:end]
        rest = rest[end:]


def _unpack_old(message: memoryview, buffer: memoryview | None) -> Iterator[_OldRecord]:
    outer, _ = _read_old(message)
    codec, value = message[FORMAT_AT + 1] & CODEC_MASK, outer.value or b""
    if not codec:
        return iter([outer])
    if codec == _LZ4 and message[FORMAT_AT] == 0:  # The checksum of its frame's header is wrong (KIP-57).
        value = value[:6] + xxhash.xxh32_digest(value[4:6])[2:3] + value[7:]
    rest = _decompress(codec, memoryview(value), buffer)
    records = []
    while rest:
        record, rest = _read_old(rest)
        records.append(record._replace(timestamp=outer.timestamp, timestamp_type=1) if outer.timestamp_type else record)
    shift = outer.offset - records[-1].offset if records else 0  # The outer message has the last offset (KIP-31).
    return (record._replace(offset=record.offset + shift) for record in records)


def _read_old(data: memoryview) -> tuple[_OldRecord, memoryview]:
    """Return the first message, and the rest of the data."""
    offset, version, flags = struct.unpack_from(">q8xbb", data)
    rest = data[FORMAT_AT + 2 :]
    timestamp_ms, rest = (struct.unpack_from(">q", rest)[0], rest[8:]) if version else (None, rest)
    key, rest = _read_bytes(rest)
    value, rest = _read_bytes(rest)
    return _OldRecord(offset, timestamp_ms, int(bool(flags & _APPEND_TIME)), key, value, []), rest


def _read_bytes(data: memoryview) -> tuple[bytes | None, memoryview]:
    (size_bytes,), rest = struct.unpack_from(">i", data), data[4:]
    if size_bytes > len(rest):
        raise ValueError("a message is cut")
    return (None, rest) if size_bytes < 0 else (bytes(rest[:size_bytes]), rest[size_bytes:])

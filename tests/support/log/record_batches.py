"""Builds record batches as a broker stores them, and decodes them as a reader does."""

import struct
from typing import NamedTuple

from aiokafka import codec as codecs
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from crc32c import crc32c

from sharedlogkv_replica.log.kafka.read.decode import Decoder
from sharedlogkv_replica.log.kafka.read.split import Split

GZIP, SNAPPY, LZ4, ZSTD, APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 2, 3, 4, 0x08, 0x10, 0x20
HEADER_BYTES = 61
_COMPRESS = (bytes, codecs.gzip_encode, codecs.snappy_encode, codecs.lz4_encode, codecs.zstd_encode)


class Stored(NamedTuple):
    """A batch with the offsets from `start` to below `end`."""

    start: int
    end: int
    epoch: int
    data: bytes


def seal(batch):
    """Return the batch with the right length and checksum."""
    return bytes(batch[:8] + (len(batch) - 12).to_bytes(4) + batch[12:17] + crc32c(batch[21:]).to_bytes(4) + batch[21:])


def build_stored(start, end, records, *, flags=0, epoch=0, producer=-1):
    """Each record is an offset, a key, a value and any headers. Its timestamp is 1000 more than its offset."""
    builder = DefaultRecordBatchBuilder(2, 0, False, producer, 0, 0, 1 << 30)
    for offset, key, value, *headers in records:
        builder.append(offset - start, 1000 + offset, key, value, headers)
    batch = bytearray(builder.build())
    struct.pack_into(">qiibIhi", batch, 0, start, 0, epoch, 2, 0, flags, end - start - 1)
    return Stored(start, end, epoch, seal(batch[:HEADER_BYTES] + _COMPRESS[flags & 7](bytes(batch[HEADER_BYTES:]))))


def split_all(data, start=0, log_end=1 << 40):
    split = Split(memoryview(data), start, log_end, ())
    while split.step():
        pass
    return split


def decode_all(data, start=0, most_records=500):
    """Yield the batches that a reader makes of one fetch."""
    decoder = Decoder(split_all(data, start))
    while not decoder.is_done:
        if decoder.needs_unpacking:
            decoder.unpack_large()
        yield decoder.take(most_records)

"""Decoding of a fetch: records, headers, formats, and the limits of one step."""

import gzip
import struct
import zlib

import pytest
from aiokafka import codec as codecs

from sharedlogkv_replica.core.records import USER_LIMIT_BYTES, Origin
from sharedlogkv_replica.log.kafka.read.decode import BATCH_BYTES, Decoder
from sharedlogkv_replica.log.kafka.read.split import STEP_BATCHES, Split
from sharedlogkv_replica.log.kafka.read.unpack import ZSTD_LIMIT_BYTES
from tests.support.log.record_batches import (
    APPEND_TIME,
    GZIP,
    HEADER_BYTES,
    LZ4,
    SNAPPY,
    ZSTD,
    build_stored,
    decode_all,
    seal,
    split_all,
)

ONE_RECORD = build_stored(0, 1, [(0, b"k", b"v")]).data


def replace_records(codec, data):
    return seal(ONE_RECORD[:22] + bytes([codec]) + ONE_RECORD[23:HEADER_BYTES] + data)


def test_the_position_is_after_the_batch_and_earlier_records_are_left_out():
    records = [(2, b"k", b"v"), (5, b"k", b"v"), (9, b"", None), (12, None, b"")]
    [batch] = decode_all(build_stored(0, 15, records).data, start=3)
    assert batch.records == [(5, b"k", b"v", None), (9, b"", None, None), (12, None, b"", None)]
    assert (batch.position, batch.timestamp_ms) == (15, 1012)


@pytest.mark.parametrize(
    ("headers", "rev", "user", "time_ms"),
    [
        ([], None, "", 1005),
        ([("rev", b"7"), ("trace", None)], None, "", 1005),
        ([("trace", b"1"), ("slkv-rev", b"8"), ("slkv-rev", b"9")], b"8", "", 1005),
        ([("slkv-rev", None), ("slkv-rev", b"9")], None, "", 1005),
        ([("slkv-rev", b"7 3 2"), ("slkv-user", "zoë".encode())], b"7 3 2", "zoë", 1005),
        ([("slkv-time", b"77"), ("slkv-user", b"ada"), ("slkv-rev", b"7")], b"7", "ada", 77),
        ([("slkv-user", None), ("slkv-time", None)], None, "", 1005),
        ([("slkv-user", b"a\xffb"), ("slkv-time", b"-1")], None, "ab", 1005),
        ([("slkv-user", b"a" * 9999), ("slkv-time", b"9" * 9999)], None, "a" * USER_LIMIT_BYTES, 1005),
        ([("slkv-time", b"9" * 15)], None, "", 1005),
    ],
)
def test_revision_user_and_time_come_from_usable_headers(headers, rev, user, time_ms):
    [batch] = decode_all(build_stored(5, 7, [(5, b"k", b"v", *headers), (6, b"k", b"v")]).data, start=5)
    assert [record[3] for record in batch.records] == [rev, None]
    assert batch.origins == [Origin(user, time_ms, 1005), Origin("", 1006, 1006)]


@pytest.mark.parametrize(("flags", "times"), [(0, [1000, 1001]), (APPEND_TIME | GZIP, [1001, 1001])])
def test_the_time_of_the_broker_holds_for_all_records_of_a_batch(flags, times):
    decoder = Decoder(split_all(build_stored(0, 2, [(0, b"k", b"v"), (1, b"k", b"v")], flags=flags).data))
    assert [origin.logged_ms for origin in decoder.take(500).origins] == times
    assert decoder.is_first_record_stamped == bool(flags)


@pytest.mark.parametrize("version", [0, 1])
@pytest.mark.parametrize("codec", [0, GZIP, SNAPPY, LZ4])
def test_the_old_formats_are_read(version, codec):
    def build_message(offset, value, flags=0):
        body = bytes([version, flags]) + (77).to_bytes(8) * version + struct.pack(">ici", 1, b"k", len(value)) + value
        return struct.pack(">qiI", offset, len(body) + 4, zlib.crc32(body)) + body

    data = b"".join(build_message(index + (0 if codec and version else 10), b"%d" % index) for index in range(3))
    if codec:
        value = {GZIP: codecs.gzip_encode, SNAPPY: codecs.snappy_encode, LZ4: codecs.lz4_encode}[codec](data)
        data = build_message(12, value[:6] + b"?" + value[7:] if (codec, version) == (LZ4, 0) else value, codec)
    [batch] = decode_all(data, start=11)
    assert batch.records == [(11, b"k", b"1", None), (12, b"k", b"2", None)]
    assert (batch.position, batch.timestamp_ms) == (13, 77 * version)


def test_snappy_is_read_without_the_framing_of_java():
    data = bytes(codecs.snappy_encode(ONE_RECORD[HEADER_BYTES:], xerial_compatible=False))
    assert list(decode_all(replace_records(SNAPPY, data))) == list(decode_all(ONE_RECORD))


@pytest.mark.parametrize("codec", [GZIP, SNAPPY, LZ4, ZSTD])
def test_a_batch_that_expands_much_is_left_to_a_thread_and_comes_in_small_parts(codec):
    value = bytes(BATCH_BYTES // 2)
    decoder = Decoder(split_all(build_stored(0, 5, [(each, b"k", value) for each in range(5)], flags=codec).data))
    assert not decoder.take(500).records
    assert decoder.needs_unpacking
    decoder.unpack_large()
    assert [[record[2] for record in decoder.take(500).records].count(value) for _ in range(3)] == [2, 2, 1]


def test_the_rest_of_a_batch_comes_alone_so_that_a_late_follower_applies_no_whole_fetch_at_once():
    batches = [build_stored(at, at + 7, [(at + each, b"k", None) for each in range(7)]).data for at in (0, 7, 14)]
    decoder = Decoder(split_all(b"".join(batches)))
    assert [decoder.take(5).position for _ in range(6)] == [5, 7, 12, 14, 19, 21]
    assert decoder.is_done


@pytest.mark.parametrize("codec", [ZSTD, 7], ids=["too large", "unknown compression"])
def test_a_batch_that_cannot_be_decompressed_is_skipped(codec):
    data = codecs.zstd_encode(bytes(ZSTD_LIMIT_BYTES // 100)) * 10_000
    *_, skipped, last = decode_all(replace_records(codec, data) + build_stored(1, 2, [(1, b"k", b"v")]).data)
    assert (skipped.records, skipped.position, skipped.ends_with_damage) == ([], 1, True)
    assert (last.records, last.ends_with_damage) == ([(1, b"k", b"v", None)], False)


@pytest.mark.parametrize("codec", [0, GZIP])
@pytest.mark.parametrize("start", [0, 1, 2])
def test_a_header_name_that_is_not_utf_8_costs_no_record(codec, start):
    value = b"\xff" * 200
    records = [(each, None, value, ("odd" if each % 2 else "", None), ("slkv-rev", b"\xfe")) for each in range(10)]
    data = b""
    for first in (0, 5):
        batch = build_stored(first, first + 5, records[first : first + 5]).data
        body = batch[HEADER_BYTES:].replace(b"odd", b"o\xffd")
        data += seal(batch[:22] + bytes([codec]) + batch[23:HEADER_BYTES] + (gzip.compress(body) if codec else body))
    batches = list(decode_all(data, start, most_records=2))
    expected = [(each, None, value, b"\xfe") for each in range(start, 10)]
    assert [record for batch in batches for record in batch.records] == expected
    assert not any(batch.ends_with_damage for batch in batches)


@pytest.mark.parametrize("codec", [GZIP, SNAPPY, LZ4, ZSTD])
def test_an_emptied_batch_that_still_names_a_compression_is_no_damage(codec):
    empty = build_stored(0, 3, [], flags=codec).data
    [batch] = decode_all(seal(empty[:HEADER_BYTES]))
    assert (batch.records, batch.position, batch.ends_with_damage) == ([], 3, False)


def test_many_empty_batches_take_several_steps():
    empty, count = build_stored(0, 1, []).data, STEP_BATCHES + 1
    split = Split(memoryview(b"".join(offset.to_bytes(8) + empty[8:] for offset in range(count))), 0, count, ())
    assert [split.step(), split.step()] == [True, False]
    decoder = Decoder(split)
    assert [decoder.take(STEP_BATCHES).position == count for _ in range(2)] == [False, True]

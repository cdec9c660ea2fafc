"""Decoding of librdkafka's messages: records, a position, and errors."""

import pytest
from confluent_kafka import KafkaError, Message
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.records import USER_LIMIT_BYTES, Origin, Position
from sharedlogkv_replica.errors import LogRefused, LogTruncated, ReplicaError
from sharedlogkv_replica.log.kafka.decode import decode


def record(
    offset: int,
    key: bytes | None = b"k",
    value: bytes | None = b"v",
    headers: list[tuple[str, str | bytes | None]] | None = None,
) -> Message:
    return Message(
        topic="t", partition=0, offset=offset, key=key, value=value, headers=headers, timestamp=(2, 1000 + offset)
    )


def event(code: int, offset: int = 0) -> Message:
    return Message(topic="t", partition=0, offset=offset, value=b"text", error=KafkaError(code, "text"))


def test_the_position_is_after_the_last_record() -> None:
    decoded = decode([record(5), record(9, b"", None), record(12, None, b"")], Position(3))
    assert decoded.batch.records == [(5, b"k", b"v", None), (9, b"", None, None), (12, None, b"", None)]
    assert decoded.batch.position == 13
    assert decoded.batch.timestamp_ms == 1012


def test_the_header_with_the_revision_is_found_among_others() -> None:
    messages = [
        record(5, headers=[("slkv-rev", b"7 3 2")]),
        record(6, headers=[("trace", b"1"), ("slkv-rev", b"8"), ("revision", b"9")]),
        record(7, headers=[("trace", None)]),
        record(8, headers=[("slkv-rev", None)]),
        record(9, headers=[]),
    ]
    for decoded in (decode(messages, Position(5)), decode([*messages, event(KafkaError._TRANSPORT)], Position(5))):
        assert [rev for *_, rev in decoded.batch.records] == [b"7 3 2", b"8", None, None, None]


@pytest.mark.parametrize(
    ("headers", "user", "time_ms"),
    [
        (None, "", 1005),
        ([("slkv-rev", b"7"), ("slkv-user", "zoë".encode())], "zoë", 1005),
        ([("slkv-time", b"77"), ("slkv-user", b"ada"), ("slkv-rev", b"7")], "ada", 77),
        ([("slkv-user", None), ("slkv-time", None)], "", 1005),
        ([("slkv-user", b"a\xffb"), ("slkv-time", b"-1")], "ab", 1005),
        ([("slkv-user", b"a" * 9999), ("slkv-time", b"9" * 9999)], "a" * USER_LIMIT_BYTES, 1005),
        ([("slkv-time", b"9" * 15)], "", 1005),
    ],
)
def test_user_and_time_come_from_usable_headers(headers, user: str, time_ms: int) -> None:
    for errors in ([], [event(KafkaError._TRANSPORT)]):
        origins = decode([record(5, headers=headers), record(6), *errors], Position(5)).batch.origins
        assert origins == [Origin(user, time_ms, 1005), Origin("", 1006, 1006)]


def test_a_header_rev_of_another_program_is_no_revision() -> None:
    decoded = decode([record(5, headers=[("rev", b"7")])], Position(5))
    assert decoded.batch.records == [(5, b"k", b"v", None)]


def test_the_end_of_the_partition_moves_the_position_past_invisible_entries() -> None:
    decoded = decode([record(5), event(KafkaError._PARTITION_EOF, 8)], Position(5))
    assert (decoded.batch.position, decoded.batch.timestamp_ms) == (8, 1005)
    decoded = decode([event(KafkaError._PARTITION_EOF, 8)], Position(8))
    assert (decoded.batch.position, decoded.batch.records, decoded.batch.timestamp_ms) == (8, [], 0)


def test_a_record_below_the_position_shows_that_the_log_was_truncated() -> None:
    decoded = decode([record(8), record(9)], Position(9))
    assert isinstance(decoded.failure, LogTruncated)
    assert (decoded.batch.records, decoded.batch.position) == ([], 9)


def test_records_after_a_reported_end_are_decoded() -> None:
    decoded = decode([event(KafkaError._PARTITION_EOF, 5), record(5), record(6)], Position(5))
    assert [offset for offset, *_ in decoded.batch.records] == [5, 6]
    assert decoded.batch.position == 7


@pytest.mark.parametrize("reported", [4, 6, 6_052_837_906_199_484_527])
def test_an_undecodable_record_is_reported_and_not_passed(reported: int) -> None:
    decoded = decode([record(5), event(KafkaError._BAD_MSG, reported)], Position(5))
    assert decoded.batch.records == [(5, b"k", b"v", None)]
    assert decoded.batch.position == 6
    assert decoded.undecodable == "text"
    assert decoded.failure is None


def test_messages_after_an_undecodable_record_are_read_again() -> None:
    messages = [event(KafkaError._BAD_MSG, 5), record(8), event(KafkaError._PARTITION_EOF, 9)]
    decoded = decode(messages, Position(5))
    assert (decoded.batch.position, decoded.batch.records) == (5, [])


@pytest.mark.parametrize(
    ("code", "failure"),
    [
        (KafkaError._AUTO_OFFSET_RESET, LogTruncated),
        (KafkaError.OFFSET_OUT_OF_RANGE, LogTruncated),
        (KafkaError._LOG_TRUNCATION, LogTruncated),
        (KafkaError.UNKNOWN_TOPIC_OR_PART, LogRefused),
        (KafkaError._UNKNOWN_TOPIC, LogRefused),
        (KafkaError.TOPIC_AUTHORIZATION_FAILED, LogRefused),
    ],
)
def test_an_error_that_ends_reading_comes_after_the_records_before_it(code: int, failure: type[ReplicaError]) -> None:
    decoded = decode([record(5), event(code, 6)], Position(5))
    assert isinstance(decoded.failure, failure)
    assert [offset for offset, *_ in decoded.batch.records] == [5]


@pytest.mark.parametrize("code", [KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN, 12345])
def test_a_temporary_error_of_the_client_is_only_counted(code: int) -> None:
    decoded = decode([event(code)], Position(5))
    assert (decoded.failure, decoded.errors, decoded.batch.position) == (None, ["text"], 5)


def test_errors_about_the_consumer_group_are_ignored() -> None:
    decoded = decode([event(KafkaError.GROUP_AUTHORIZATION_FAILED)], Position(5))
    assert (decoded.failure, decoded.errors, decoded.batch.position) == (None, [], 5)


MESSAGES = st.lists(
    st.sampled_from(
        [None, KafkaError._PARTITION_EOF, KafkaError._BAD_MSG, KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN]
    ).flatmap(lambda code: st.tuples(st.just(code), st.integers(min_value=0, max_value=3))),
    min_size=1,
)


@given(MESSAGES)
def test_the_position_passes_exactly_the_decoded_records(
    steps: list[tuple[int | None, int]],
) -> None:
    offset = 10
    messages = []
    readable = []
    for code, gap in steps:
        offset += gap
        messages.append(record(offset) if code is None else event(code, offset))
        if code is None:
            readable.append(offset)
            offset += 1
    decoded = decode(messages, Position(10))
    read = [offset for offset, *_ in decoded.batch.records]
    assert decoded.batch.position >= 10
    assert read == [offset for offset in readable if offset < decoded.batch.position]

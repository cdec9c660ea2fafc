"""The test of `LogAppendTime`: when it reads a record back, and what it concludes."""

import asyncio

import pytest

from sharedlogkv.kafka.topic_settings import TIMESTAMP_TYPE, KnownConfig, merge_declared
from sharedlogkv_replica.errors import LogUnavailable
from sharedlogkv_replica.log.fenced_writer import NoClock
from sharedlogkv_replica.log.kafka.clock_check import ClockCheck
from tests.support.virtual_time import run

PROMISE = {TIMESTAMP_TYPE: "LogAppendTime"}
DEFAULTS = {"compression.type": "producer", "retention.bytes": "-1", "retention.ms": "604800000"}


def check_twice(known: KnownConfig, *, answer_ms: int = -1, is_stamped: bool = False, read_seconds: float = 0):
    """Return the warning, and the positions that were read back."""
    reads = []

    async def recall() -> KnownConfig:
        return known

    async def read(position: int) -> bool:
        reads.append(position)
        await asyncio.sleep(read_seconds)
        return is_stamped

    async def main() -> None:
        for offset in (7, 8):
            check.note_batch(offset, answer_ms)
            await check.run(asyncio.get_running_loop().time() + 5)

    check = ClockCheck(recall, read)
    run(main())
    return check.warning, reads


def test_nothing_is_read_if_the_answer_has_a_time_or_the_topic_promises_none() -> None:
    assert check_twice(merge_declared({}, PROMISE), answer_ms=1234) == ("", [])
    assert check_twice(merge_declared({TIMESTAMP_TYPE: "CreateTime"}, PROMISE)) == ("", [])


def test_a_broker_that_stamps_without_telling_passes_after_one_read() -> None:
    assert check_twice(merge_declared({}, PROMISE), is_stamped=True) == ("", [7])


def test_a_wrong_declaration_is_refused_and_an_echo_gets_a_warning() -> None:
    with pytest.raises(NoClock, match="is declared as LogAppendTime"):
        check_twice(merge_declared(DEFAULTS, PROMISE))
    assert "repeat all settings" in check_twice(merge_declared({**PROMISE, "retention.ms": "1"}, {}))[0]


def test_a_broker_that_knows_its_defaults_gets_a_warning() -> None:
    warning, reads = check_twice(merge_declared(DEFAULTS | PROMISE, {}))
    assert ("slow clock" in warning, reads) == (True, [7])


def test_a_record_that_does_not_come_back_proves_nothing() -> None:
    with pytest.raises(LogUnavailable, match="offset 7"):
        check_twice(merge_declared({}, PROMISE), is_stamped=True, read_seconds=60)

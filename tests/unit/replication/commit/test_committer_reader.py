"""The committer tells the reader which records need not be read at once."""

import pytest

from sharedlogkv_replica.core.records import BARRIER, START
from sharedlogkv_replica.errors import NoLeader
from tests.support.eventually import eventually
from tests.support.log.fenced_contract import claim
from tests.support.log.memory import FaultyLog
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import bench

pytestmark = pytest.mark.asyncio


async def test_batches_are_announced_until_the_term_ends() -> None:
    async with bench() as made:
        await made.take_over()
        with made.log.stalled_reader():
            for _ in range(3):
                await made.write(put(b"k", b"v"))
                assert made.log.own_batches.end == made.broker.end
        made.committer.end_term("a test")
        assert made.log.own_batches.end == START


async def test_after_a_foreign_record_nothing_is_announced_until_the_map_has_caught_up() -> None:
    async with bench() as made:
        term = await made.take_over()
        await made.write(put(b"k", b"1"))
        with made.log.stalled_reader():
            made.broker.append([BARRIER])
            await made.write(put(b"k", b"2"))
            assert made.log.own_batches.end == START
            made.committer.send_heartbeat(term)
            await eventually(lambda: made.committer.heartbeats == 1)
            assert made.log.own_batches.end == START
        await made.write(put(b"k", b"3"))
        assert made.log.own_batches.end == made.broker.end


async def test_a_batch_that_fails_is_withdrawn() -> None:
    async with bench() as made:
        await made.take_over()
        made.callbacks.end_term = lambda _: None
        await made.write(put(b"k", b"1"))
        with made.log.stalled_reader():
            rival = FaultyLog(made.broker)
            await rival.open()
            await claim(rival.fenced_writer())
            with pytest.raises(NoLeader):
                await made.write(put(b"k", b"2"))
            assert made.log.own_batches.end == START

"""Revisions of one log whose write mode changes, or that other programs write."""

import asyncio

import pytest

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    BatchHeader,
    OffsetNumbering,
    Term,
    encode_control_record,
)
from sharedlogkv_replica.core.records import BARRIER_KEY, Entry, Revision
from sharedlogkv_replica.core.revisions import revision_of
from sharedlogkv_replica.errors import LogRefused, RecordTooLarge
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.transactions import is_written, put, put_or_delete
from tests.unit.replication.committer_bench import CommitterBench, bench, keys_in, records_in

pytestmark = pytest.mark.asyncio

OFFSET_NUMBERING = encode_control_record(OffsetNumbering())


async def write(made: CommitterBench, key: bytes, value: bytes = b"v") -> Revision:
    """Write, wait until the map has the write, and check its version there. Return its revision."""
    result = await made.write(put_or_delete(key, value))
    assert is_written(result)
    await eventually(lambda: made.follower.state.position == made.broker.end)
    found = made.follower.state.store.get(key)
    assert found is not None
    assert (revision_of(found[0]), found[1]) == (result.revision, value)
    assert made.follower.state.parts.revisions.revision == result.revision
    return result.revision


async def led_log() -> MemoryBroker:
    """Return a log in which a leader has written one key."""
    async with bench() as leader:
        await leader.take_over()
        await write(leader, b"led")
        return leader.broker


async def test_the_first_write_without_a_leader_ends_the_numbering_of_the_leaders() -> None:
    broker = await led_log()
    led = broker.end
    async with bench(broker, needs_term=False) as made:
        await made.committer.barrier()
        await made.committer.barrier()
        assert keys_in(broker)[led:] == [BARRIER_KEY] * 2
        for key in (b"a", b"b"):
            await write(made, key)
        await made.committer.barrier()
    assert keys_in(broker)[led + 2 :] == [BATCH_HEADER_KEY, b"a", b"b", BARRIER_KEY]
    assert records_in(broker)[led + 2][2] == OFFSET_NUMBERING.value


async def test_a_log_that_no_leader_has_written_needs_no_record_about_its_numbering() -> None:
    async with bench(needs_term=False) as made:
        assert await write(made, b"a") == 1
        assert keys_in(made.broker) == [b"a"]


async def test_revisions_rise_when_the_write_mode_changes_and_changes_back() -> None:
    broker, revisions = MemoryBroker(), list[Revision]()
    for needs_term in (True, False, True, False):
        async with bench(broker, needs_term=needs_term) as made:
            assert made.follower.state.parts.revisions.revision >= max(revisions, default=0)
            if needs_term:
                await made.take_over()
            revisions += [await write(made, b"key") for _ in range(3)]
            results = await asyncio.gather(*(made.write(put(b"%d" % n, b"")) for n in range(3)))
            revisions += [result.revision for result in results if is_written(result)]
            assert made.follower.state.foreign_records == 0
    assert len(revisions) == 24
    assert revisions == sorted(set(revisions))


async def test_a_leader_on_an_adopted_topic_continues_above_all_earlier_revisions() -> None:
    broker = MemoryBroker()
    broker.append([Entry(b"key-%d" % number, b"foreign") for number in range(100)])
    async with bench(broker) as leader:
        newest = leader.follower.state.store.get(b"key-99")
        assert newest is not None
        assert revision_of(newest[0]) == leader.follower.state.parts.revisions.revision == 100
        await leader.take_over()
        assert [await write(leader, b"key-%d" % number) for number in range(3)] == [101, 102, 103]


async def test_a_log_restored_from_keys_and_values_gets_new_versions() -> None:
    """Without their headers, the records count as foreign."""
    restored = MemoryBroker()
    for _, key, value, _ in records_in(await led_log()):
        restored.append([Entry(key or b"", value)])
    async with bench(restored) as leader:
        revision = leader.follower.state.parts.revisions.revision
        await leader.take_over()
        assert await write(leader, b"other") == revision + 2
        assert leader.follower.state.store.get(b"led") == (b"%d" % (revision + 1), b"v")


async def test_foreign_records_are_counted_only_while_a_leader_counts_the_changes() -> None:
    broker = await led_log()
    broker.append([Entry(b"before the replica was ready", b"")])
    async with bench(broker, needs_term=False) as made:
        await write(made, b"a")
        broker.append([Entry(b"b", b"")])
        await eventually(lambda: made.follower.state.position == broker.end)
        assert made.follower.state.foreign_records == 0


async def test_a_copied_log_takes_writes_only_from_a_leader() -> None:
    """A copy keeps the leaders' revisions, but its offsets begin at 0."""
    broker = MemoryBroker()
    header = encode_control_record(BatchHeader(Term(7000), 1, 1, Revision(9000)))
    broker.append([header, Entry(b"key", b"copied", b"9000")])
    async with bench(broker, needs_term=False) as made:
        with pytest.raises(LogRefused, match="use writeMode Leader"):
            await made.write(put(b"key", b"1"))
    async with bench(broker) as leader:
        await leader.take_over()
        assert await write(leader, b"key") == 9001


async def test_a_record_that_is_too_large_after_the_time_of_a_leader_is_not_sent_again() -> None:
    broker = await led_log()
    async with bench(broker, needs_term=False, timeout_seconds=1) as made:
        made.committer.queue.batch_limit_bytes = 100_000
        broker.batch_limit_bytes = 3_000
        with pytest.raises(RecordTooLarge):
            await made.write(put(b"k", bytes(5_000)))

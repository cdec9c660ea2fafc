"""The write router while the leader changes, or does not accept writes yet."""

import asyncio

import pytest

from sharedlogkv_replica.core.leadership.leader_view import NO_LEADER
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, RecordTooLarge
from sharedlogkv_replica.peers.messages import frame_limit_bytes
from tests.support.eventually import eventually
from tests.support.replica import transactions
from tests.support.replica.peers import leading, led_by
from tests.support.replica.transactions import is_written, key_of, repeated, written
from tests.unit.replication.write_routing import A, B, cluster, put, sent

pytestmark = pytest.mark.asyncio


async def test_unwritten_writes_of_a_former_leader_are_sent_to_the_next_leader() -> None:
    async with cluster() as here:
        old, new = here.add(A), here.add(B)
        old.keeps = True
        here.router.set_leader(led_by(A))
        writes = [here.router.write(put(n)) for n in range(3)]
        await sent(old, 3)
        old.depose()
        await asyncio.sleep(1)
        here.router.set_leader(led_by(B, term=2))
        results = await asyncio.gather(*writes)
        assert sorted(result.revision for result in results if is_written(result)) == [1, 2, 3]
        assert len(new.taken) == 3


async def test_a_leader_that_does_not_accept_writes_yet_is_retried_at_intervals() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.refusal = NoLeader("an earlier lease has not ended yet")
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await asyncio.sleep(2)
        assert 20 < len(leader.taken) < 50
        leader.refusal = None
        assert await write == written(1)


async def test_only_one_write_probes_a_leader_that_does_not_accept_writes_yet() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.refusal = NoLeader("an earlier lease has not ended yet")
        here.router.set_leader(led_by(A))
        writes = [here.router.write(put(n)) for n in range(100)]
        await asyncio.sleep(0.1)
        before = len(leader.taken)
        await asyncio.sleep(1)
        assert 10 < len(leader.taken) - before < 25
        leader.refusal = None
        assert len(await asyncio.gather(*writes)) == 100


async def test_a_probe_without_an_answer_blocks_other_writes_only_until_its_deadline() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.refusal = NoLeader("an earlier lease has not ended yet")
        here.router.set_leader(led_by(A))
        first = here.router.write(put(0))
        await asyncio.sleep(1)
        leader.keeps = True
        await sent(leader)
        second = here.router.write(put(1))
        await asyncio.sleep(1)
        assert [key_of(pending.transaction) for pending in leader.kept] == [b"key-0"]
        with pytest.raises(OutcomeUnknown):
            await first
        await sent(leader, 2)
        leader.release()
        assert await second == written(2)


async def test_a_new_write_probes_a_leader_that_refused_all_earlier_writes() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.refusal = NoLeader("an earlier lease has not ended yet")
        here.router.set_leader(led_by(A))
        with pytest.raises(NoLeader):
            await here.router.write(put(0))
        await asyncio.sleep(1)
        leader.refusal = None
        assert await here.router.write(put(1)) == written(1)


async def test_after_a_probe_that_is_too_large_the_next_write_is_sent() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.refusal = NoLeader("an earlier lease has not ended yet")
        here.router.set_leader(led_by(A))
        first = here.router.write(put(0))
        await asyncio.sleep(1)
        large = here.router.write(transactions.put(b"k", bytes(frame_limit_bytes(1 << 20))))
        first.cancel()
        with pytest.raises(RecordTooLarge):
            await large
        leader.refusal = None
        assert await here.router.write(put(1)) == written(1)


async def test_after_a_change_only_writes_with_a_request_id_are_sent_to_the_next_leader_at_once() -> None:
    async with cluster() as here:
        old, new = here.add(A), here.add(B)
        old.keeps = True
        here.router.set_leader(led_by(A))
        with_id, without = here.router.write(put(0, request="id")), here.router.write(put(1))
        await sent(old, 2)
        here.router.set_leader(led_by(B, term=2))
        assert await with_id == written(1)
        assert [key_of(write) for write in new.taken] == [b"key-0"]
        old.release()
        assert await without == written(2)
        assert [key_of(write) for write in new.taken] == [b"key-0"]


async def test_the_connection_to_an_earlier_leader_closes_after_its_last_answer() -> None:
    async with cluster() as here:
        old = here.add(A)
        here.add(B)
        old.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await sent(old)
        here.router.set_leader(led_by(B, term=2))
        await eventually(lambda: here.connector.counters.open_connections == 2)
        old.release()
        await write
        await eventually(lambda: here.connector.counters.open_connections == 1)


async def test_a_new_leader_writes_what_the_earlier_leader_did_not_write() -> None:
    async with cluster() as here:
        old = here.add(A)
        old.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await sent(old)
        here.router.set_leader(leading(term=2))
        old.depose()
        assert await write == written(1)
        assert here.me.taken == [put()]


async def test_a_former_leader_forwards_what_it_did_not_write() -> None:
    async with cluster() as here:
        new = here.add(A)
        here.me.keeps = True
        here.router.set_leader(leading())
        write = here.router.write(put())
        here.me.depose()
        here.router.set_leader(led_by(A, term=2))
        assert await write == written(1)
        assert new.taken == [put()]


async def test_writes_keep_their_deadlines_when_this_replica_loses_the_leadership() -> None:
    async with cluster() as here:
        here.me.keeps = True
        here.router.set_leader(leading())
        old = here.router.write(put(0))
        await asyncio.sleep(2)
        here.router.set_leader(NO_LEADER)
        young = here.router.write(put(1))
        here.me.depose()
        await asyncio.sleep(2.9)
        assert not old.done()
        await asyncio.sleep(0.2)
        assert isinstance(old.exception(), NoLeader)
        assert not young.done()
        with pytest.raises(NoLeader):
            await young
        assert here.router.waiting_writes == 0


async def test_errors_of_this_replica_are_handled_like_errors_of_other_leaders() -> None:
    async with cluster() as here:
        here.router.set_leader(leading())
        here.me.refusal = RecordTooLarge("too large")
        with pytest.raises(RecordTooLarge):
            await here.router.write(put(0))
        here.me.refusal = NoLeader("an earlier lease has not ended yet")
        waits = here.router.write(put(1))
        await asyncio.sleep(1)
        here.me.refusal = None
        assert await waits == written(1)


async def test_the_next_leader_finds_the_result_of_a_write_with_a_request_id() -> None:
    async with cluster() as here:
        old, new = here.add(A), here.add(B)
        old.refusal = OutcomeUnknown("fenced")
        new.written["id"] = Revision(41)
        here.router.set_leader(led_by(A))
        write = here.router.write(put(request="id"))
        await asyncio.sleep(1)
        here.router.set_leader(led_by(B, term=2))
        assert await write == repeated(41)


async def test_a_new_term_of_the_same_leader_keeps_the_connection() -> None:
    async with cluster() as here:
        here.add(A)
        here.router.set_leader(led_by(A))
        await here.router.write(put())
        here.router.set_leader(led_by(A, term=2))
        await here.router.write(put())
        assert len(here.network.pipes) == 1


async def test_a_leader_is_used_again_after_a_time_without_a_leader() -> None:
    async with cluster() as here:
        here.add(A)
        here.router.set_leader(led_by(A))
        await here.router.write(put())
        here.router.set_leader(NO_LEADER)
        write = here.router.write(put())
        await asyncio.sleep(0.1)
        assert not write.done()
        here.router.set_leader(led_by(A, term=2))
        assert await write == written(2)


async def test_writes_that_a_leader_refused_keep_their_order() -> None:
    async with cluster() as here:
        here.me.keeps = True
        here.router.set_leader(leading())
        writes = [here.router.write(put(number)) for number in range(5)]
        here.me.depose()
        here.me.taken.clear()
        here.me.refusal = None
        assert [await write for write in writes] == [written(number + 1) for number in range(5)]
        assert here.me.taken == [put(number) for number in range(5)]

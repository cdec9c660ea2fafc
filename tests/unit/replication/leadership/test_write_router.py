"""The write router with a working leader: writes, results and errors arrive unchanged."""

import asyncio

import pytest

from sharedlogkv_replica.core.writes.transactions import RequestId, RequestMismatch, WriteResult
from sharedlogkv_replica.errors import (
    LogRefused,
    LogUnavailable,
    OutcomeUnknown,
    RecordTooLarge,
    ReplicaError,
    StoreFull,
)
from sharedlogkv_replica.peers.messages import frame_limit_bytes
from tests.support.replica import transactions
from tests.support.replica.peers import leading, led_by
from tests.support.replica.transactions import condition_failed, delete, if_absent, if_version, repeated, written
from tests.unit.replication.write_routing import A, cluster, put, sent

pytestmark = pytest.mark.asyncio


async def test_a_write_is_forwarded_unchanged_and_gets_its_result() -> None:
    async with cluster() as here:
        leader = here.add(A)
        here.router.set_leader(led_by(A))
        writes = [
            transactions.put(b"k", b"v", if_version(b"k", 3, 5), request=RequestId("id", "print")),
            delete(b"k", if_absent(b"k")),
            transactions.put(b"k", b""),
        ]
        assert [await here.router.write(write) for write in writes] == [written(n + 1) for n in range(3)]
        assert leader.taken == writes


@pytest.mark.parametrize(
    "result",
    [repeated(9), condition_failed(8), RequestMismatch()],
    ids=repr,
)
async def test_every_result_is_returned_unchanged(result: WriteResult) -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await sent(leader)
        leader.kept[0].set_result(result)
        assert await write == result


@pytest.mark.parametrize("kind", [LogUnavailable, LogRefused, RecordTooLarge, StoreFull, OutcomeUnknown])
async def test_a_final_error_keeps_its_type_and_text(kind: type[ReplicaError]) -> None:
    async with cluster() as here:
        here.add(A).refusal = kind("text of the leader")
        here.router.set_leader(led_by(A))
        with pytest.raises(kind, match="text of the leader"):
            await here.router.write(put())


async def test_an_unexpected_error_of_the_leader_means_an_unknown_outcome() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await sent(leader)
        leader.kept[0].set_exception(ZeroDivisionError())
        with pytest.raises(OutcomeUnknown):
            await write


async def test_the_leader_does_not_forward_its_own_writes() -> None:
    async with cluster() as here:
        here.router.set_leader(leading())
        assert await here.router.write(put()) == written(1)
        assert here.me.taken == [put()]


async def test_writes_of_one_turn_share_one_network_write_and_so_do_their_answers() -> None:
    async with cluster() as here:
        here.add(A)
        here.router.set_leader(led_by(A))
        await here.router.write(put())
        (pipe,) = here.network.pipes
        sent_before, received_before = len(pipe.written), len(pipe.other.written)
        results = await asyncio.gather(*(here.router.write(put(n)) for n in range(500)))
        assert results == [written(n + 2) for n in range(500)]
        assert (len(pipe.written) - sent_before, len(pipe.other.written) - received_before) == (1, 1)


@pytest.mark.parametrize("chunk_bytes", [1, 7, 1000])
async def test_forwarding_works_however_the_network_splits_the_bytes(chunk_bytes: int) -> None:
    async with cluster() as here:
        here.add(A)
        here.network.chunk_bytes = chunk_bytes
        here.router.set_leader(led_by(A))
        results = await asyncio.gather(*(here.router.write(put(n)) for n in range(50)))
        assert results == [written(n + 1) for n in range(50)]


async def test_large_and_small_writes_are_forwarded_together() -> None:
    async with cluster() as here:
        leader = here.add(A)
        here.router.set_leader(led_by(A))
        writes = [transactions.put(b"k", bytes(size)) for size in (1, 1 << 20, 2, 300_000, 300_000, 3)]
        await asyncio.gather(*(here.router.write(write) for write in writes))
        assert leader.taken == writes


async def test_a_write_above_the_size_limit_of_the_leader_is_refused_before_it_is_sent() -> None:
    async with cluster() as here:
        here.add(A)
        here.router.set_leader(led_by(A))
        with pytest.raises(RecordTooLarge):
            await here.router.write(transactions.put(b"k", bytes(frame_limit_bytes(1 << 20))))
        assert await here.router.write(put()) == written(1)

"""The write router when connections are lost or leaders do not answer."""

import asyncio

import pytest

from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.writes.transactions import DescribeLease, Get, KeepLeaseAlive, Operation, Put, Transaction
from sharedlogkv_replica.errors import LogUnavailable, OutcomeUnknown
from tests.support.replica.peers import led_by
from tests.support.replica.transactions import if_version, repeated, written
from tests.unit.replication.write_routing import A, cluster, put, sent

pytestmark = pytest.mark.asyncio

LEASE = LeaseId("694d77aa9e38260f")


async def test_a_write_that_was_not_sent_yet_is_sent_over_the_next_connection() -> None:
    async with cluster() as here:
        leader = here.add(A)
        here.router.set_leader(led_by(A))
        await here.router.write(put(0))
        write = here.router.write(put(1))
        here.network.cut()
        assert await write == written(2)
        assert leader.taken == [put(0), put(1)]


async def test_a_lost_connection_leaves_the_outcome_of_a_write_without_a_request_id_unknown() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await sent(leader)
        here.network.cut()
        with pytest.raises(OutcomeUnknown, match="lost"):
            await write
        assert leader.taken == [put()]


async def test_a_write_with_a_request_id_is_sent_again_and_written_once() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put(request="id"))
        await sent(leader)
        leader.release()
        here.network.cut()
        leader.keeps = False
        assert await write == repeated(1)
        assert here.router.counters.retries == 1


@pytest.mark.parametrize("operation", [Get(b"k"), KeepLeaseAlive(LEASE), DescribeLease(LEASE)], ids=repr)
async def test_a_read_only_transaction_is_sent_again_without_a_request_id(operation: Operation) -> None:
    async with cluster() as here:
        leader, transaction = here.add(A), Transaction((operation,))
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(transaction)
        await sent(leader)
        here.network.cut()
        leader.keeps = False
        assert await write == written(1)
        assert leader.taken == [transaction, transaction]


async def test_a_transaction_that_writes_only_in_its_second_branch_is_not_sent_again() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(Transaction((Get(b"k"),), (if_version(b"k"),), (Put(b"k", b"v"),)))
        await sent(leader)
        here.network.cut()
        with pytest.raises(OutcomeUnknown, match="lost"):
            await write
        assert len(leader.taken) == 1


async def test_a_write_that_may_be_in_the_log_never_ends_with_no_leader() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put(request="id"))
        await sent(leader)
        del here.network.servers[A]
        here.network.cut()
        with pytest.raises(OutcomeUnknown):
            await write


async def test_a_write_that_may_be_in_the_log_never_ends_with_log_unavailable() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put(request="id"))
        await sent(leader)
        here.network.cut()
        leader.keeps, leader.refusal = False, LogUnavailable("the log is gone")
        with pytest.raises(OutcomeUnknown, match="the log is gone"):
            await write


async def test_without_an_answer_the_outcome_is_unknown_at_the_deadline() -> None:
    async with cluster() as here:
        leader = here.add(A)
        leader.keeps = leader.hangs = True
        here.router.set_leader(led_by(A))
        write = here.router.write(put())
        await sent(leader)
        assert leader.timeouts[0] == pytest.approx(0.9 * 5, abs=0.1)
        with pytest.raises(OutcomeUnknown, match="did not answer"):
            await write
        leader.release()
        await asyncio.sleep(1)
        assert here.router.in_flight_writes == 0


async def test_the_connection_is_made_once_the_leader_is_reachable() -> None:
    async with cluster() as here:
        here.router.set_leader(led_by(A))
        await asyncio.sleep(60)
        here.add(A)
        assert await here.router.write(put()) == written(1)

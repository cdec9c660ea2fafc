"""A leader takes writes while its successor prepares. The coordinator is slow, so the pause shows the difference."""

import asyncio
import contextlib
import itertools

from msgspec import structs

from sharedlogkv_replica.core.leadership.election_events import EligibilityChanged
from sharedlogkv_replica.errors import NoLeader, NoStandby, ReplicaError
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.eventually import eventually

EPOCH_SECONDS = 0.2
SHORT_SECONDS = 0.1
PREPARED = "prepared to become the leader"


async def begin(store):
    """Slow down the coordinator. Return the leader and the followers, once these have reported their addresses."""
    store.broker.epoch_seconds = EPOCH_SECONDS
    await asyncio.sleep(1.5)
    return await find_roles(store)


@contextlib.asynccontextmanager
async def writing(replica, *, within_seconds):
    """Write during the block and a while after it. Each write must succeed in time, without an `Idempotency-Key`."""
    client, loop = await replica.connect(), asyncio.get_running_loop()

    async def write():
        for number in itertools.count():
            began = loop.time()
            assert (await client.ask("PUT", f"/v1/kv/{number}", body=b"value")).status == 204
            assert loop.time() - began < within_seconds
            if is_over:
                return
            await asyncio.sleep(0.05)

    is_over, task = False, asyncio.create_task(write())
    yield
    await asyncio.sleep(0.1)
    is_over = True
    await task


async def transfer(leader, successor):
    """Return the class of the transfer's error; None if it succeeds."""
    outcomes = []

    async def ask():
        try:
            outcomes.append(await leader.app.replica.transfer(successor.name))
        except ReplicaError as error:
            outcomes.append(type(error))

    leader.process.create_task(ask())
    await eventually(lambda: outcomes)
    return outcomes[0]


@scenario(seeds=[1])
async def test_no_write_waits_for_the_epoch_or_for_a_connection_in_a_transfer_or_a_stop(store):
    first, second, third = await begin(store)
    epochs = store.broker.epochs
    async with writing(third, within_seconds=SHORT_SECONDS):
        transferred = asyncio.create_task(transfer(first, second))
        await asyncio.sleep(EPOCH_SECONDS / 2)
        assert first.has_term
        assert await second.metric("slkv_replica_peer_connections") == 1
        assert await transferred is None
        assert (await find_roles(store))[0] is second
        assert [each["peer"] for each in third.logged("connected to the leader")] == [first.name, second.name]
        await second.stop()
    assert store.broker.epochs == epochs + 2


@scenario(seeds=[1])
async def test_a_write_that_arrives_before_the_answer_to_the_claim_is_not_refused(store):
    first, second, third = await begin(store)
    store.broker.draw_answer_seconds = lambda: 0.03
    await transfer(first, second)
    assert not second.has_term
    assert (await third.ask("PUT", "/v1/kv/key", body=b"value")).status == 204
    assert third.app.replica.leader_mode.write_router.counters.retries == 0


@scenario(seeds=[1])
async def test_the_pause_is_short_if_the_epochs_are_used_up_or_if_raising_one_fences(store):
    first, second, third = await begin(store)
    async with writing(third, within_seconds=SHORT_SECONDS):
        store.broker.forget_producer()
        assert await transfer(first, second) is None
        assert (await find_roles(store))[0] is second
        store.broker.fences_at_once = True
        assert await transfer(second, first) is None  # the resignation is refused
        assert (await find_roles(store))[0] is first
        store.world.network.slow = {(second.address, first.address): 0.2}
        assert await transfer(first, second) is None  # a write is refused first
    assert second.has_term


@scenario(replicas=4, seeds=[1])
async def test_a_stopping_leader_names_another_standby_if_its_successor_stalls_or_dies(store):
    for is_killed in (False, True):
        leader, *followers = await begin(store)
        stopping = asyncio.create_task(leader.stop())
        await asyncio.sleep(EPOCH_SECONDS / 2)
        name = leader.app.replica.leader_mode.election_driver.handover.successor
        successor, other, *_ = sorted(followers, key=lambda each: each.name != name)
        with successor.paused():
            if is_killed:
                successor.kill()
            async with writing(other, within_seconds=EPOCH_SECONDS + SHORT_SECONDS):
                await stopping
        assert (await find_roles(store))[0] is not successor


@scenario(seeds=[1])
async def test_the_last_of_two_transfers_wins_and_an_unused_epoch_harms_nobody(store):
    first, second, third = await begin(store)
    async with writing(third, within_seconds=SHORT_SECONDS):
        assert await asyncio.gather(transfer(first, second), transfer(first, first)) == [NoLeader, None]
        await eventually(lambda: second.logged(PREPARED))
        assert await asyncio.gather(transfer(first, second), transfer(first, third)) == [NoLeader, None]
        assert (await find_roles(store))[0] is third
        assert await asyncio.gather(transfer(third, second), transfer(third, second), begin_stop(third)) == [None] * 3
    assert second.has_term
    assert not any(replica.logged("a claim failed") for replica in store.replicas)


async def begin_stop(replica):
    """Begin a graceful stop, during which the replica still serves."""
    replica.process.call_later(0.05, replica.app.replica.begin_stop)


@scenario(seeds=[1])
async def test_the_leader_stays_if_the_named_successor_is_told_to_stop(store):
    first, second, _ = await begin(store)
    assert await asyncio.gather(transfer(first, second), begin_stop(second)) == [NoStandby, None]
    assert first.has_term


@scenario(seeds=[1])
async def test_a_replica_of_an_earlier_release_gets_no_notice_and_is_not_awaited(store):
    first, second, old = await begin(store)
    connector, notices = old.app.peer_endpoint.connector, []
    build_report = connector.report
    connector.report = lambda: structs.replace(build_report(), takes_notices=False)
    connector.on_notice = notices.append
    for leader, successor in ((first, second), (second, first)):  # the next connection has the old behavior
        await transfer(leader, successor)
        await find_roles(store)
    async with asyncio.timeout(SHORT_SECONDS):
        await transfer(first, old)
    assert (await find_roles(store))[0] is old
    assert notices == []


@scenario(seeds=[1])
async def test_a_stopping_leader_is_not_eligible_once_it_has_resigned(store):
    first, *_ = await begin(store)
    mode, reports = first.app.replica.leader_mode, []

    async def stop():
        first.app.replica.begin_stop()
        await mode.election_driver.handover.wait_until_ended()
        reports.append(mode.build_report())

    first.process.create_task(stop())
    await eventually(lambda: reports)
    assert not reports[0].is_eligible


@scenario(seeds=[1])
async def test_a_transfer_fails_if_the_leader_resigns_for_another_reason_meanwhile(store):
    first, _, third = await begin(store)
    driver = first.app.replica.leader_mode.election_driver
    first.process.call_later(EPOCH_SECONDS / 2, driver._dispatch, EligibilityChanged(False))
    assert await transfer(first, third) is NoLeader

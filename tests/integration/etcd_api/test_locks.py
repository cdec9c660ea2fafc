"""etcd's services `Lock` and `Election`."""

import pytest

from sharedlogkv_replica.core.records import lease_id_of
from sharedlogkv_replica.core.writes.transactions import GrantLease, Put, RevokeLease
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server.status import StatusError
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.etcd_calls import EtcdCalls, etcd_calls
from tests.support.replica.memory_call import MemoryCall

pytestmark = pytest.mark.asyncio

LOCK, ELECTION = "/v3lockpb.Lock/", "/v3electionpb.Election/"


async def grant(store: EtcdCalls, *leases: int, user: str = "") -> None:
    for lease in leases:
        await store.write(GrantLease(lease_id_of(lease), 3600), user=user)


def lock(store: EtcdCalls, lease: int, **options) -> MemoryCall:
    return store.call(LOCK + "Lock", pb.LockRequest(name=b"job", lease=lease), **options)


async def wait_in_line(store: EtcdCalls, lease: int, **options) -> MemoryCall:
    watches = len(store.replica.watches)
    call = lock(store, lease, **options)
    await eventually(lambda: len(store.replica.watches) == watches + 2)
    return call


async def take_key(call: MemoryCall) -> bytes:
    return pb.LockResponse.FromString(await call.receive()).key


async def unlock(store: EtcdCalls, key: bytes) -> None:
    await store.call(LOCK + "Unlock", pb.UnlockRequest(key=key)).receive()


def campaign(store: EtcdCalls, lease: int, value: bytes) -> MemoryCall:
    return store.call(ELECTION + "Campaign", pb.CampaignRequest(name=b"job", lease=lease, value=value))


def list_keys(store: EtcdCalls) -> list[bytes]:
    return list(store.replica.store.scan_keys(b"", None))


async def test_waiters_get_the_lock_in_the_order_of_their_arrival_and_only_the_next_one_is_woken() -> None:
    async with etcd_calls() as store:
        await grant(store, 0xC, 0xB, -0xA, 9)
        key = await take_key(lock(store, 0xC))
        waiters = [await wait_in_line(store, lease) for lease in (0xB, -0xA, 9)]
        for expected in (b"job/b", b"job/-a", b"job/9"):
            deliveries = store.service.counters.watch_deliveries
            await unlock(store, key)
            key = await take_key(waiters.pop(0))
            assert key == expected
            assert not any(waiter.status for waiter in waiters)
            assert store.service.counters.watch_deliveries == deliveries + 1
        assert len(store.replica.watches) == 0


async def test_a_client_without_a_lease_gets_one_and_an_unknown_lease_is_refused() -> None:
    async with etcd_calls() as store:
        key = await take_key(lock(store, 0))
        await store.write(RevokeLease(lease_id_of(int(key.removeprefix(b"job/"), 16))))
        with pytest.raises(StatusError, match="requested lease not found"):
            await lock(store, 7).receive()
        assert list_keys(store) == []


async def test_a_cancelled_waiter_removes_its_key_and_the_next_one_waits_for_the_holder() -> None:
    async with etcd_calls() as store:
        await grant(store, 1, 2, 3, 4)
        await take_key(lock(store, 1))
        second, third = await wait_in_line(store, 2), await wait_in_line(store, 3)
        revision = store.replica.revision
        second.cancel()
        lock(store, 4).cancel()  # during its write
        await eventually(lambda: store.replica.revision == revision + 3)
        assert list_keys(store) == [b"job/1", b"job/3"]
        assert third.status is None
        await store.write(RevokeLease(lease_id_of(1)))
        assert await take_key(third) == b"job/3"


async def test_a_cancelled_call_takes_no_key_from_another_call_with_the_same_lease() -> None:
    async with etcd_calls() as store:
        await grant(store, 1, 2, 3)
        await take_key(lock(store, 1))
        given_up, later = await wait_in_line(store, 2), await wait_in_line(store, 3)
        repeated = await wait_in_line(store, 2)
        given_up.cancel()
        lock(store, 1).cancel()
        for _ in range(2):  # a removal would come before the second one
            await store.write(Put(b"other", b""))
        assert list_keys(store) == [b"job/1", b"job/2", b"job/3", b"other"]
        await unlock(store, b"job/1")
        assert await take_key(repeated) == b"job/2"
        assert later.status is None


async def test_a_waiter_learns_at_once_that_its_lease_has_ended() -> None:
    async with etcd_calls() as store:
        await grant(store, 1, 2, 3)
        await take_key(lock(store, 1))
        waiter, candidate = await wait_in_line(store, 2), campaign(store, 3, b"")
        await eventually(lambda: b"job/3" in list_keys(store))
        await store.write(RevokeLease(lease_id_of(2)), RevokeLease(lease_id_of(3)))
        await eventually(lambda: waiter.status and candidate.status)
        assert (waiter.status, candidate.status) == ((2, "mutex: session is expired"), (2, "election: not leader"))


async def test_a_waiter_and_a_removal_outlast_a_time_without_writes() -> None:
    async with etcd_calls() as store:
        await grant(store, 1, 2, 3)
        await take_key(lock(store, 1))
        cancelled, waiter = await wait_in_line(store, 2), await wait_in_line(store, 3)
        store.broker.fault = Fault.WRITE_REFUSED
        cancelled.cancel()
        with pytest.raises(StatusError):
            await unlock(store, b"job/1")
        store.broker.fault = None
        await eventually(lambda: b"job/2" not in list_keys(store), timeout_seconds=30)
        await unlock(store, b"job/1")
        assert await take_key(waiter) == b"job/3"


async def test_a_lock_needs_the_rights_to_write_its_key_and_to_read_the_line() -> None:
    async with etcd_calls() as store:
        await grant(store, 1, 2, user="ann")
        ann = build_user("ann", "read", "write", prefix="job/")
        store.service.guard.set_policy(build_policy(ann, build_user("bob", "write")))
        with pytest.raises(StatusError, match="permission denied"):
            await lock(store, 0, token=token_of("bob")).receive()
        await take_key(lock(store, 1, token=token_of("ann")))
        waiter = await wait_in_line(store, 2, token=token_of("ann"))
        store.service.guard.set_policy(build_policy(build_user("ann", "write", prefix="job/")))
        with pytest.raises(StatusError, match="permission denied"):
            await waiter.receive()


async def test_an_observer_sees_each_value_of_each_leader() -> None:
    async with etcd_calls() as store:
        await grant(store, 1, 2)
        observer = store.call(ELECTION + "Observe", pb.LeaderRequest(name=b"job"))
        with pytest.raises(StatusError, match="election: no leader"):
            await store.call(ELECTION + "Leader", pb.LeaderRequest(name=b"job")).receive()
        first = pb.CampaignResponse.FromString(await campaign(store, 1, b"first").receive()).leader
        assert first == pb.LeaderKey(name=b"job", key=b"job/1", rev=store.replica.revision, lease=1)
        assert pb.LeaderResponse.FromString(await observer.receive()).kv.value == b"first"
        observer.stall()
        second = campaign(store, 2, b"second")
        for value in (b"x", b"y"):
            await store.call(ELECTION + "Proclaim", pb.ProclaimRequest(leader=first, value=value)).receive()
        leader = await store.call(ELECTION + "Leader", pb.LeaderRequest(name=b"job")).receive()
        assert (pb.LeaderResponse.FromString(leader).kv.value, second.status) == (b"y", None)
        await store.call(ELECTION + "Resign", pb.ResignRequest(leader=first)).receive()
        assert pb.CampaignResponse.FromString(await second.receive()).leader.key == b"job/2"
        assert not observer.messages
        observer.catch_up()
        seen = [pb.LeaderResponse.FromString(await observer.receive()).kv for _ in range(3)]
        assert [(each.value, each.lease) for each in seen] == [(b"x", 1), (b"y", 1), (b"second", 2)]
        observer.cancel()
        assert len(store.replica.watches) == 0


async def test_a_former_leader_can_neither_proclaim_nor_remove_its_successor() -> None:
    async with etcd_calls() as store:
        await grant(store, 1)
        former = pb.CampaignResponse.FromString(await campaign(store, 1, b"").receive()).leader
        await unlock(store, former.key)
        await campaign(store, 1, b"").receive()
        with pytest.raises(StatusError, match="election: not leader"):
            await store.call(ELECTION + "Proclaim", pb.ProclaimRequest(leader=former)).receive()
        with pytest.raises(StatusError, match='"leader" field must be provided'):
            await store.call(ELECTION + "Resign", pb.ResignRequest()).receive()
        await store.call(ELECTION + "Resign", pb.ResignRequest(leader=former)).receive()
        assert list_keys(store) == [b"job/1"]

"""While the log is out of reach, the reads of etcd's API wait until their deadline, unless others reach it."""

import asyncio
import contextlib
import itertools

import pytest

from sharedlogkv_replica.grpc_server import status
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.etcd import METHODS, GatewayClient, GrpcClient, refused

NO_LEADER = status.UNAVAILABLE, "etcdserver: no leader"
READS = {
    "Range": {"key": b"a"},
    "RangeStream": {"key": b"a"},
    "Txn": {"success": [{"request_range": {"key": b"a"}}]},
    "HashKV": {},
    "LeaseLeases": {},
    "LeaseTimeToLive": {"ID": 1},
}


async def call(replica, method, fields, timeout=None, client_class=GrpcClient, **metadata):
    metadata |= {"grpc-timeout": timeout} if timeout else {}
    client = client_class(ETCD_PORT, host=replica.address, metadata=metadata)
    try:
        return await (await client.open(method, METHODS[method].request(**fields))).receive()
    finally:
        client.abort()


@contextlib.contextmanager
def without_log(store, only=None, also_from=()):
    hosts = [(replica.address, BROKER_HOST) for replica in ([only] if only else store.replicas)]
    hosts += [(only.address, peer.address) for peer in also_from]
    links = [*hosts, *(link[::-1] for link in hosts)]
    store.world.network.cut(*links)
    yield
    store.world.network.heal(*links)


@scenario(replicas=2, etcd_port=ETCD_PORT)
async def test_every_read_waits_out_an_outage_that_ends_before_its_deadline(store):
    replicas = await find_roles(store)
    with without_log(store):
        await asyncio.sleep(1)
        calls = [call(replica, method, fields, "60S") for replica in replicas for method, fields in READS.items()]
        calls.append(call(replicas[1], "Range", READS["Range"], "60S", GatewayClient))
        reads = [asyncio.create_task(each) for each in calls]
        await asyncio.sleep(15)
        assert not any(read.done() for read in reads)
    await asyncio.gather(*reads)


@scenario(replicas=2, etcd_port=ETCD_PORT, write_timeout_seconds=8)
async def test_a_read_ends_at_its_deadline_and_without_one_when_a_write_would(store):
    _, follower = await find_roles(store)
    now = asyncio.get_running_loop().time
    with without_log(store):
        await asyncio.sleep(1)
        for timeout, code, seconds in ((None, status.UNAVAILABLE, 8), ("3S", status.DEADLINE_EXCEEDED, 3)):
            for method in ("Range", "LeaseTimeToLive"):
                began_at = now()
                assert (await refused(call(follower, method, READS[method], timeout)))[0] == code
                assert now() - began_at == pytest.approx(seconds, abs=1.2)


@scenario(replicas=1, etcd_port=ETCD_PORT)
async def test_a_single_replica_waits_out_an_outage_unless_the_client_requires_a_leader(store):
    (replica,) = await find_roles(store)
    with without_log(store):
        await asyncio.sleep(1)
        read = asyncio.create_task(call(replica, "Range", READS["Range"], "60S"))
        assert await refused(call(replica, "Range", READS["Range"], "60S", hasleader="true")) == NO_LEADER
        await asyncio.sleep(5)
        assert not read.done()
    await read


@scenario(replicas=2, etcd_port=ETCD_PORT)
async def test_a_replica_that_is_cut_off_sends_its_readers_to_the_others(store):
    for role, has_peer in itertools.product((0, 1), (True, False)):
        replicas = await find_roles(store)
        cut_off, other = replicas[role], replicas[1 - role]
        with without_log(store, cut_off, also_from=() if has_peer else [other]):
            await asyncio.sleep(3)
            await call(other, "Put", {"key": b"a"})
            async with asyncio.timeout(7):  # as in etcd
                reads = [call(cut_off, "Range", READS["Range"], "60S", each) for each in (GrpcClient, GatewayClient)]
                assert await asyncio.gather(*map(refused, reads)) == [NO_LEADER] * 2
            async with asyncio.timeout(1.5):
                assert await refused(call(cut_off, "LeaseLeases", {}, "60S")) == NO_LEADER
            if not has_peer:
                assert await refused(call(cut_off, "LeaseTimeToLive", {"ID": 1}, "60S")) == NO_LEADER
            assert (await call(other, "Range", READS["Range"], "60S")).count == 1
        await find_roles(store)
        assert (await call(cut_off, "Range", READS["Range"], "60S")).count == 1


@scenario(replicas=2, etcd_port=ETCD_PORT, lease_seconds=0.5)
async def test_a_slow_log_and_a_short_lease_do_not_make_a_replica_cut_off(store):
    leader, follower = await find_roles(store)
    store.world.network.slow[BROKER_HOST, follower.address] = 0.4
    for version in range(1, 11):
        await call(leader, "Put", {"key": b"a"})
        assert (await call(follower, "Range", READS["Range"], "60S")).kvs[0].version == version

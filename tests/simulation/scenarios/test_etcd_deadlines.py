"""While the log is out of reach, the reads of etcd's API wait until their deadline."""

import asyncio
import contextlib

import pytest

from sharedlogkv_replica.grpc_server import status
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.etcd import METHODS, GatewayClient, GrpcClient, refused

READS = {
    "Range": {"key": b"a"},
    "RangeStream": {"key": b"a"},
    "Txn": {"success": [{"request_range": {"key": b"a"}}]},
    "HashKV": {},
    "LeaseLeases": {},
    "LeaseTimeToLive": {"ID": 1},
}


async def call(replica, method, fields, timeout=None, client_class=GrpcClient):
    client = client_class(ETCD_PORT, host=replica.address, metadata={"grpc-timeout": timeout} if timeout else {})
    try:
        return await (await client.open(method, METHODS[method].request(**fields))).receive()
    finally:
        client.abort()


@contextlib.contextmanager
def without_log(store):
    hosts = [(replica.address, BROKER_HOST) for replica in store.replicas]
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

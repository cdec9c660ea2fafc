"""Large writes of etcd's API at a follower, whose messages to and from the leader are limited."""

import asyncio

from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.replica.etcd import GrpcClient, refused

RANGE = {"key": b"app/", "range_end": b"app0"}


@scenario(replicas=2, etcd_port=ETCD_PORT)
async def test_a_deletion_returns_large_values_and_the_newest_ones_at_one_revision(store):
    leader, follower = await find_roles(store)
    direct, client = GrpcClient(ETCD_PORT, host=leader.address), GrpcClient(ETCD_PORT, host=follower.address)
    values = {b"app/%d" % number: b"%d" % number * 1_000_000 for number in range(10)} | {b"app/empty": b""}
    for key, value in values.items():
        await direct.call("Put", key=key, value=value)

    store.world.network.slow[follower.address, leader.address] = 0.3
    deleting = asyncio.create_task(client.call("DeleteRange", **RANGE, prev_kv=True))
    await asyncio.sleep(0.4)  # the follower has read the range, and its deletion is on the way
    changes = {b"app/0": b"", b"app/1": b"changed", b"app/new": b"new"}
    puts = [{"request_put": {"key": key, "value": value}} for key, value in changes.items()]
    changed = await direct.call("Txn", success=[*puts, {"request_delete_range": {"key": b"app/2"}}])
    del values[b"app/2"]

    deleted = await deleting
    assert deleted.header.revision == changed.header.revision + 1
    assert {each.key: each.value for each in deleted.prev_kvs} == values | changes
    assert (await client.call("Range", **RANGE)).count == 0


@scenario(replicas=0, etcd_port=ETCD_PORT)
async def test_the_limit_of_operations_is_that_of_the_replica_that_the_client_calls(store):
    leader = store.add_replica()
    await store.start()
    await find_roles(store)
    follower = store.add_replica()
    follower.options["max-txn-ops"] = 100_000
    await store.start()
    assert await find_roles(store) == [leader, follower]
    direct, client = GrpcClient(ETCD_PORT, host=leader.address), GrpcClient(ETCD_PORT, host=follower.address)
    puts = [{"request_put": {"key": b"app/%d" % number}} for number in range(200)]
    compares = [{"key": b"missing"}] * 35_000

    assert (await client.call("Txn", compare=compares, success=puts)).succeeded
    assert (await direct.call("Range", **RANGE, count_only=True)).count == len(puts)
    assert await refused(direct.call("Txn", success=puts)) == (3, "etcdserver: too many operations in txn request")

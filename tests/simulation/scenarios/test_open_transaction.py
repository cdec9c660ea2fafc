"""Another program leaves a transaction open on the topic of a store with a leader."""

import asyncio

from sharedlogkv_replica.core.records import Entry
from tests.simulation.scenarios.scenario import find_roles, scenario

LEASE_SECONDS = 2
LONG_SECONDS = 4 * LEASE_SECONDS
"""A leader without heartbeats would lose its term earlier."""


async def held_up_seconds(store):
    return [await replica.metric("slkv_replica_open_transaction_seconds") for replica in store.replicas]


@scenario(lease_seconds=LEASE_SECONDS)
async def test_a_store_names_the_open_transaction_and_continues_after_it_with_the_same_leader(store):
    leader, *_ = await find_roles(store)
    term = (await leader.status())["leader"]["term"]
    store.broker.begin_transaction([Entry(b"foreign", b"1")])
    await asyncio.sleep(LONG_SECONDS + 5)
    assert min(await held_up_seconds(store)) > LONG_SECONDS
    for replica in store.replicas:
        write = await replica.ask("PUT", "/v1/kv/key", body=b"1")
        read = await replica.ask("GET", "/v1/kv/key?consistency=linearizable")
        assert (write.status, read.status) == (503, 504)
        for reply in (write, read):
            assert "another program has an open transaction" in reply.json["detail"]

    store.broker.end_transaction(commit=False)
    await asyncio.sleep(3)
    assert max(await held_up_seconds(store)) == 0
    assert (await leader.ask("PUT", "/v1/kv/key", body=b"2")).status == 204
    assert (await leader.ask("GET", "/v1/kv/foreign")).status == 404
    assert (await find_roles(store))[0] is leader
    assert (await leader.status())["leader"]["term"] == term
    for replica in store.replicas:
        assert len(replica.logged("an open transaction holds up the log")) == 1
        assert len(replica.logged("the open transaction has ended")) == 1

"""All replicas show the same user and time of each key: after forwarding, a failover, an expiry and compaction."""

import asyncio

from sharedlogkv_replica.core.records import START
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.support.replica.accounts import add_tenant, basic, enable_auth
from tests.support.replica.etcd import GrpcClient

USERS = "shop", "blog"


async def write_everywhere(replicas, name):
    """Let all users write through all replicas at once, so that they share batches."""
    replies = await asyncio.gather(
        *(
            replica.ask("PUT", f"/v1/kv/{user}/{name}-{replica.name}", body=b"", authorization=basic(user))
            for replica in replicas
            for user in USERS
        )
    )
    assert [reply.body for reply in replies if reply.status != 204] == []


@scenario(etcd_port=ETCD_PORT, etcd_user_management="true")
async def test_each_replica_knows_who_changed_a_key_and_when(store):
    leader, *followers = replicas = await find_roles(store)
    store.clients.append(root := GrpcClient(ETCD_PORT, host=leader.address))
    for user in USERS:
        await add_tenant(root, user)
    await enable_auth(root)
    await store.until(lambda: all(each.app.replica.state.accounts.is_enabled for each in replicas), "AuthEnable")
    for name in ("again", "again", "before"):
        await write_everywhere(replicas, name)
    await followers[0].ask("PUT", "/v1/kv/shop/brief?ttl=5", body=b"", authorization=basic("shop"))
    leader.kill()
    await write_everywhere(await find_roles(store), "after")
    await asyncio.sleep(15)
    store.broker.compaction_lag_seconds = 0
    store.broker.compact()
    store.add_replica().options["start-from"] = "log"
    await store.start()

    first, *others = [
        (await replica.ask("GET", "/v1/kv?consistency=linearizable", authorization=basic("root"))).json["items"]
        for replica in store.replicas
    ]
    assert others == [first] * 3
    assert len(first) == 16
    assert all(item["key"].startswith(f"{item['user']}/") and item["time"] for item in first)
    batch = store.broker.fetch(START)
    brief = [origin.user for record, origin in zip(batch.records, batch.origins, strict=True) if b"brief" in record[1]]
    assert brief == [""], "only the expiry is left, and it names nobody"

"""A rescue stops the writes, so that its backup lacks none."""

import asyncio
import itertools

from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_last_copy import get, post, put


@scenario(has_admin=True)
async def test_no_write_is_acknowledged_that_the_stopped_store_lacks(store):
    replicas = await find_roles(store)
    acknowledged = set()

    async def write(replica):
        for number in itertools.count():
            if await put(replica, key := f"{replica.name}-{number}") != 204:
                return
            acknowledged.add(key)

    writers = asyncio.gather(*map(write, replicas))
    await asyncio.sleep(0.2)
    await post(replicas[1], "/writes/stop")
    while {(await each.status())["writes"] for each in replicas} != {"Stopped"}:  # noqa: ASYNC110 # no event tells it
        await asyncio.sleep(0)
    saved = await replicas[0].items()
    await writers
    assert saved.keys() == acknowledged != set()


@scenario(replicas=2, has_admin=True)
async def test_a_stop_outlasts_the_replicas_and_ends_no_lease(store):
    leader, follower = await find_roles(store)
    lease = await (await leader.connect()).grant(5)
    await put(leader, f"lock?lease={lease}", "ada")
    await post(leader, "/writes/stop")
    await asyncio.sleep(1)
    leader.kill()
    follower.kill()
    await store.start()
    await asyncio.sleep(30)
    assert (await put(leader, "key"), await get(leader, level="linearizable")) == (503, "ada")
    assert await leader.warnings() == ["WritesStopped"]

    await post(follower, "/writes/resume")
    await asyncio.sleep(15)
    assert (await put(leader, "key"), await get(leader)) == (204, 404)


@scenario(replicas=1, has_admin=True)
async def test_a_stop_holds_when_the_log_comes_back(store):
    (replica,) = await find_roles(store)
    with replica.cut_from_log():
        await post(replica, "/writes/stop")
        assert (await replica.status())["writes"] == "Stopped"
        await asyncio.sleep(30)
    await find_roles(store)
    assert await put(replica, "key") == 503

"""The list of members names the URLs of all replicas, with no option but the port."""

import asyncio

from sharedlogkv_replica.core.control_records import URL_KEY_PREFIX
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_etcd_deadlines import call, without_log


async def list_urls(replica):
    response = await call(replica, "MemberList", {})
    [member] = response.members
    assert response.header.member_id == member.ID
    return list(member.clientURLs)


def urls_of(*replicas):
    return sorted(f"http://{replica.address}:{ETCD_PORT}" for replica in replicas)


def count_announcements(store):
    return sum(key.startswith(URL_KEY_PREFIX) for _, key, _, _ in store.broker.records)


@scenario(replicas=0, etcd_port=ETCD_PORT)
async def test_a_client_that_asks_before_the_first_election_learns_of_all_replicas(store):
    first, *others = replicas = [store.add_replica() for _ in range(3)]
    first.start()
    await store.until(lambda: first.is_ready, "the first replica to be Ready")
    asking = asyncio.create_task(list_urls(first))
    await asyncio.sleep(1)
    for replica in others:
        replica.start()
    assert await asking == urls_of(*replicas)
    assert (await call(first, "Status", {})).header.revision == 1


@scenario(replicas=2, etcd_port=ETCD_PORT)
async def test_a_new_replica_is_listed_as_soon_as_it_is_healthy(store):
    await asyncio.sleep(5)
    new = store.add_replica()
    await store.start()
    while (await new.ask("GET", "/health", port=ETCD_PORT)).status != 200:
        pass
    assert await list_urls(store.replicas[0]) == urls_of(*store.replicas)


@scenario(etcd_port=ETCD_PORT)
async def test_a_dead_replica_leaves_the_list_for_good_and_returns_with_its_start(store):
    dead, survivor, other = await find_roles(store)
    dead.kill()
    await asyncio.sleep(15)
    assert await list_urls(survivor) == urls_of(dead, survivor, other)
    await asyncio.sleep(30)
    other.kill()
    other.start()
    await store.until(lambda: other.is_ready, "the replay")
    assert await list_urls(survivor) == await list_urls(other) == urls_of(survivor, other)
    await store.start()
    await find_roles(store)
    assert await list_urls(survivor) == urls_of(dead, survivor, other)


@scenario(etcd_port=ETCD_PORT)
async def test_the_list_outlives_an_outage_of_the_log_and_a_stop_of_all_replicas(store):
    first, *_ = replicas = await find_roles(store)
    with without_log(store):
        await asyncio.sleep(50)
        assert await list_urls(first) == urls_of(*replicas)
    for replica in replicas:
        replica.kill()
    await asyncio.sleep(600)
    first.start()
    await store.until(lambda: first.is_ready, "the replay")
    assert await list_urls(first) == urls_of(*replicas)


@scenario(etcd_port=ETCD_PORT, etcd_advertise_urls="http://service:2379")
async def test_replicas_behind_one_configured_url_list_only_that_and_stay_silent(store):
    assert [await list_urls(replica) for replica in store.replicas] == [["http://service:2379"]] * 3
    announcements = count_announcements(store)
    await asyncio.sleep(25)
    assert count_announcements(store) == announcements

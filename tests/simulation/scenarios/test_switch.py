"""A store leaves its topic: the switch is one decision, and no old replica serves the store as current after it."""

import asyncio
import json

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.core.control_records import OWNERSHIP_KEY
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, ReplicaError, RestoreRefused
from sharedlogkv_replica.grpc_server.status import UNAVAILABLE
from sharedlogkv_replica.replication.state.content import describe_content
from tests.chaos.http_client import ADMIN_PORT
from tests.chaos.replicas import ETCD_PORT
from tests.simulation.scenarios.scenario import find_roles, scenario
from tests.simulation.scenarios.test_etcd_deadlines import READS, call
from tests.simulation.scenarios.test_last_copy import get, join_by_replay, post, put
from tests.simulation.world.log import BROKER_HOST
from tests.support.replica.etcd import METHODS, GrpcClient, refused

NEW = Successor("new", "new-id", "kafka-b:9092")
NEW_JSON = {"topic": "new", "topicId": "new-id", "bootstrapServers": "kafka-b:9092"}


async def leave(replica, successor=NEW, *, content=None, is_decided=False):
    """Return the class of the error, or None."""
    results = []

    async def call():
        try:
            results.append(
                await replica.app.replica.write_path.leave(successor, content=content, is_decided=is_decided)
            )
        except ReplicaError as error:
            results.append(type(error))

    replica.process.create_task(call())
    while not results:  # noqa: ASYNC110 # the call runs in another process
        await asyncio.sleep(0.001)
    return results[0]


async def stop_writes(store):
    """Write the key `lock`, and stop the writes. Return the replicas, the leader first."""
    replicas = await find_roles(store)
    assert await put(replicas[0], "lock", "ada") == 204
    await post(replicas[0], "/writes/stop")
    await asyncio.sleep(1)
    return replicas


def count_switches(store):
    return sum(key == OWNERSHIP_KEY and b"successor" in value for _, key, value, _ in store.broker.records)


async def assert_left(replica):
    status = await replica.status()
    assert (status["successor"], status["ready"], status["writes"]) == (NEW_JSON, True, "Stopped")
    assert await get(replica) == "ada"
    for method, target in (
        ("PUT", "key"),
        ("GET", "lock?consistency=linearizable"),
        ("GET", "lock?consistency=bounded"),
    ):
        reply = await replica.ask(method, f"/v1/kv/{target}", body=b"1" if method == "PUT" else None)
        assert (reply.status, str(NEW) in reply.json["detail"]) == (503, True)


@scenario(has_admin=True)
async def test_after_the_switch_only_eventual_reads_are_answered(store):
    lease = await (await store.replicas[0].connect()).grant(5)
    replicas = await stop_writes(store)
    assert await leave(replicas[0], content=describe_content(replicas[1].app.replica.state)) is None
    await assert_left(replicas[0])
    await post(replicas[1], "/writes/resume")
    await asyncio.sleep(30)
    for each in replicas:
        await assert_left(each)
        assert (await each.ask("POST", f"/v1/leases/{lease}/keepalive", body=b"")).status == 503
        status = await each.status()
        assert (status["warnings"], status["refusals"], status["store"]["leases"]) == ([], [], 1)
        assert (status["lastLeader"], status["store"]["name"]) == (replicas[0].name, "simulation/default/store")
        assert await leave(each) is None
        assert await leave(each, Successor("other", "other-id", "")) is RestoreRefused
    assert count_switches(store) == 1


@scenario(has_admin=True)
async def test_the_switch_needs_the_stop_the_content_and_the_leader(store):
    leader, follower, _ = await find_roles(store)
    assert await leave(leader) is RestoreRefused
    content = describe_content(leader.app.replica.state)
    await stop_writes(store)
    assert await leave(leader, content=content) is RestoreRefused
    assert await leave(follower) is NoLeader
    await post(follower, "/writes/resume")
    await asyncio.sleep(1)
    assert (await put(leader, "key"), count_switches(store)) == (204, 0)


async def race_with_resume(store, asked, resumed):
    """Resume at about the time of the switch. Exactly one of the two takes effect."""
    chance, writes = store.world.network.scheduler.chance, []

    async def resume():
        await asyncio.sleep(chance.uniform(0, 0.01))
        await post(resumed, "/writes/resume")
        for _ in range(20):
            writes.extend(await asyncio.gather(*(put(each, "key") for each in store.replicas)))

    resuming = asyncio.create_task(resume())
    await asyncio.sleep(chance.uniform(0, 0.03))
    error = await leave(asked, content=describe_content(asked.app.replica.state))
    await resuming
    await asyncio.sleep(2)
    writes.append(await put(asked, "key"))
    assert (count_switches(store), 204 in writes) == ((1, False) if error is None else (0, True))


@scenario(has_admin=True, seeds=range(8))
async def test_either_the_switch_or_a_concurrent_resume_wins(store):
    leader, follower, _ = await stop_writes(store)
    await race_with_resume(store, leader, follower)


async def start_leaderless(store):
    store.set_options({"write-mode": "Leaderless"})
    replicas = [store.add_replica(), store.add_replica()]
    await store.start()
    assert await put(replicas[0], "lock", "ada") == 204
    await post(replicas[0], "/writes/stop")
    await asyncio.sleep(1)
    return replicas


@scenario(replicas=0, has_admin=True, seeds=range(8))
async def test_without_a_leader_the_asked_replica_holds_back_a_resume(store):
    asked, _ = await start_leaderless(store)
    await race_with_resume(store, asked, asked)


@scenario(replicas=0, has_admin=True)
async def test_without_a_leader_any_replica_appends_the_switch(store):
    replicas = await start_leaderless(store)
    assert await leave(replicas[1], content=describe_content(replicas[0].app.replica.state)) is None
    await asyncio.sleep(1)
    for each in replicas:
        await assert_left(each)


@scenario(has_admin=True)
async def test_a_switch_whose_answer_is_lost_holds_after_the_failover(store):
    leader, *followers = await stop_writes(store)
    answers = (BROKER_HOST, leader.address)
    store.broker.listeners.append(lambda record: record[1] == OWNERSHIP_KEY and store.world.network.cut(answers))
    leaving = asyncio.create_task(leave(leader))
    await store.until(lambda: count_switches(store), "the record")
    await post(leader, "/writes/resume")
    assert await get(leader, level="linearizable") in (503, 504)
    assert await leaving is OutcomeUnknown
    await asyncio.sleep(30)
    assert (await leader.status())["writes"] == "Stopped"
    for each in followers:
        await assert_left(each)
    store.world.network.heal(answers)
    await asyncio.sleep(30)
    await assert_left(leader)


@scenario(has_admin=True)
async def test_a_switch_that_the_next_leader_has_fenced_is_cancelled(store):
    leader, *followers = await stop_writes(store)
    with leader.cut_from_log():
        assert await leave(leader) is OutcomeUnknown
        await post(followers[0], "/writes/resume")
        await asyncio.sleep(30)
        assert await put(followers[0], "key") == 204
        assert (await leader.status())["writes"] == "Stopped"
    await asyncio.sleep(30)
    assert (await put(leader, "key"), (await leader.status())["writes"], count_switches(store)) == (204, "Accepted", 0)


@scenario(has_admin=True, seeds=range(4))
async def test_a_partitioned_follower_answers_no_linearizable_read_after_the_switch(store):
    leader, follower, _ = await stop_writes(store)
    with follower.cut_from_log():
        assert await leave(leader) is None
        assert await get(follower, level="linearizable") in (503, 504)
        waiting = asyncio.create_task(get(follower, level="linearizable"))
        await asyncio.sleep(0.1)
    assert await waiting in (503, 504)
    await asyncio.sleep(30)
    await assert_left(follower)


@scenario(has_admin=True)
async def test_a_write_that_waits_for_a_leader_is_refused_at_the_switch(store):
    lease = await (await store.replicas[0].connect()).grant(60)
    leader, follower, other = await stop_writes(store)
    with other.cut_from_log(), follower.cut_from_log():
        leader.kill()
        keepalive = asyncio.create_task(follower.ask("POST", f"/v1/leases/{lease}/keepalive", body=b""))
        await asyncio.sleep(0.5)
        assert await leave(follower, is_decided=True) is None
        async with asyncio.timeout(1):
            assert str(NEW) in (await keepalive).json["detail"]


@scenario(has_admin=True)
async def test_no_replica_that_starts_on_a_left_topic_becomes_ready(store):
    leader, *_ = await stop_writes(store)
    assert await leave(leader) is None
    await asyncio.sleep(1)
    from_peer, read_only = store.add_replica(), store.add_replica()
    read_only.options["write-mode"] = "ReadOnly"
    from_peer.start()
    read_only.start()
    await asyncio.sleep(10)
    store.broker.compact_below(store.broker.end)
    for each in (from_peer, read_only, await join_by_replay(store)):
        status = await each.status()
        assert (status["ready"], status["successor"], status["store"]["keys"]) == (False, NEW_JSON, 1)
        assert (str(NEW) in status["message"], status["lastLeader"]) == (True, leader.name)


@scenario(replicas=2, has_admin=True)
async def test_a_take_over_reopens_the_topic_and_its_writes(store):
    leader, follower = await stop_writes(store)
    store_id = (await leader.status())["store"]["id"]
    assert await leave(leader, is_decided=True) is None
    follower.kill()
    follower.start()
    await asyncio.sleep(30)
    assert (await follower.ask("POST", f"/take-over?store={store_id}", port=ADMIN_PORT, body=b"")).status == 202
    await asyncio.sleep(10)
    for each in (leader, follower):
        assert (await put(each, "key"), await get(each, level="linearizable")) == (204, "ada")
        assert "successor" not in await each.status()


@scenario(replicas=2, has_admin=True)
async def test_a_decided_switch_reaches_the_log_when_it_returns(store):
    leader, follower = await stop_writes(store)
    with leader.cut_from_log(), follower.cut_from_log():
        await asyncio.sleep(30)
        assert await leave(follower, is_decided=True) is None
        await assert_left(follower)
        await asyncio.sleep(30)
    await asyncio.sleep(30)
    await assert_left(leader)


@scenario(has_admin=True)
async def test_a_decided_switch_leaves_a_new_topic_of_the_same_name_empty(store):
    replicas = await find_roles(store)
    await put(replicas[0], "lock", "ada")
    await asyncio.sleep(1)
    store.broker.delete()
    await asyncio.sleep(10)
    store.broker.recreate()
    await asyncio.sleep(10)
    for each in replicas:
        await post(each, "/writes/stop")
        status = await each.status()
        assert (status["writes"], status["lastLeader"]) == ("Stopped", replicas[0].name)
        assert await leave(each, is_decided=True) is None
    await asyncio.sleep(30)
    for each in replicas:
        await assert_left(each)
    assert list(store.broker.records) == []


@scenario(replicas=1, has_admin=True, write_timeout_seconds=5)
async def test_a_write_in_doubt_delays_the_stop_only_until_its_timeout(store):
    (replica,) = await find_roles(store)
    with replica.cut_from_log():
        writing = asyncio.create_task(put(replica, "key"))
        await asyncio.sleep(0.5)
        await post(replica, "/writes/stop")
        assert (await replica.status())["writes"] == "Stopping"
        assert await writing == 504
        assert (await replica.status())["writes"] == "Stopped"


@scenario(replicas=2, has_admin=True, etcd_port=ETCD_PORT)
async def test_etcds_api_refuses_with_errors_that_its_go_client_repeats(store):
    repeated_write = UNAVAILABLE, "there is no connection available"
    replicas = await stop_writes(store)
    for each in replicas:
        assert await refused(call(each, "Put", {"key": b"a"})) == repeated_write
    assert await leave(replicas[0]) is None
    await asyncio.sleep(0.5)
    for each in replicas:
        assert await refused(call(each, "Put", {"key": b"a"})) == repeated_write
        assert (await call(each, "Range", {"key": b"lock", "serializable": True})).count == 1
        assert (await each.ask("GET", "/health", port=ETCD_PORT)).status == 503
        for method, fields in (READS | {"LeaseKeepAlive": {"ID": 1}}).items():
            async with asyncio.timeout(1):
                code, text = await refused(call(each, method, fields, "60S"))
            assert (code, str(NEW) in text) == (UNAVAILABLE, True)


@scenario(replicas=1, has_admin=True, etcd_port=ETCD_PORT)
async def test_a_replica_that_has_left_sends_its_clients_away(store):
    (replica,) = await stop_writes(store)
    client, watcher = await replica.connect(), GrpcClient(ETCD_PORT, host=replica.address)
    watch = await watcher.open("Watch", METHODS["Watch"].request(create_request={"key": b"lock"}))
    assert (await watch.receive()).created
    assert await leave(replica) is None
    reply = await client.ask("PUT", "/v1/kv/key", body=b"1")
    fields = dict(reply.headers)
    assert (reply.status, fields["connection"], fields["retry-after"]) == (503, "close", "0")
    async with asyncio.timeout(5):
        assert (await refused(watch.receive()))[0] == UNAVAILABLE
    watcher.abort()


@scenario(replicas=1, has_admin=True, await_restore="true", moving_in="true")
async def test_a_lease_gets_its_whole_time_when_the_new_store_opens(store):
    (replica,) = store.replicas

    async def send(step, **body):
        reply = await replica.ask("POST", f"/v1/restores/{'a' * 16}/{step}", body=json.dumps(body).encode())
        assert reply.status < 300, reply.body
        return reply.json["revision"]

    revision = await send("begin", backupRevision=5, checksum="c")
    await send("load", revision=revision, leases=[{"id": "a" * 16, "ttl": 10, "user": "", "endsWhenEmpty": False}])
    await asyncio.sleep(60)
    assert (await replica.ask("GET", "/readyz", port=ADMIN_PORT)).status == 503
    await send("finish", revision=revision, keys=0)
    await asyncio.sleep(9.5)
    assert (await replica.ask("GET", "/readyz", port=ADMIN_PORT)).status == 200
    assert (await replica.status())["store"]["leases"] == 1
    await asyncio.sleep(7)
    assert (await replica.status())["store"]["leases"] == 0


@scenario(replicas=1, moving_in="true")
async def test_a_new_replica_stays_unready_on_a_topic_that_awaits_no_restore(store):
    assert (await store.replicas[0].ask("GET", "/readyz", port=ADMIN_PORT)).status == 503


@scenario(replicas=1, has_admin=True)
async def test_a_resume_has_no_effect_while_the_switch_is_in_doubt(store):
    (leader,) = await find_roles(store)
    assert await put(leader, "key") == 204  # no heartbeat is due soon
    with leader.cut_from_log():
        await post(leader, "/writes/stop")
        leaving = asyncio.create_task(leave(leader))
        await asyncio.sleep(0.1)
        await post(leader, "/writes/resume")
        assert (await leader.status())["writes"] == "Stopped"
        assert (await leaving, (await leader.status())["writes"]) == (OutcomeUnknown, "Stopped")
    await asyncio.sleep(30)
    assert (await leader.status())["writes"] == ("Stopped" if count_switches(store) else "Accepted")

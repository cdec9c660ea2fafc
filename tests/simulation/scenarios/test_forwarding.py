"""Writes and reads at replicas that do not lead."""

import asyncio
import itertools

from tests.simulation.scenarios.scenario import find_roles, scenario

LINEARIZABLE = "?consistency=linearizable"


async def send(replica, method, key, value=None, **headers):
    return await replica.ask(method, f"/v1/kv/{key}", body=value, **headers)


async def until_written(replica, key, value, **headers):
    """Repeat a put until it succeeds, and return this answer."""
    async with asyncio.timeout(20):
        while True:
            reply = await send(replica, "PUT", key, value, **headers)
            if reply.status == 204:
                return reply
            await asyncio.sleep(0.1)


def describe_refusal(reply):
    return reply.status, reply.problem, reply.header("retry-after")


# --- writes ---


@scenario()
async def test_a_write_at_a_follower_is_forwarded_and_its_answer_is_the_leader_s(store):
    leader, follower, other = await find_roles(store)
    written = await send(follower, "PUT", "forwarded", b"1")
    assert written.status == 204
    assert await follower.metric("slkv_replica_forwarded_writes_total") == 1
    for replica in (leader, follower, other):
        read = await send(replica, "GET", "forwarded", SLKV_Token=written.header("slkv-token"))
        assert (read.body, read.header("etag")) == (b"1", written.header("etag"))


@scenario()
async def test_a_condition_is_held_against_what_other_replicas_have_taken_just_before(store):
    _, first, second = await find_roles(store)
    created = await send(first, "PUT", "conditional", b"1", If_None_Match="*")
    again = await send(second, "PUT", "conditional", b"2", If_None_Match="*")
    assert (created.status, again.status, again.problem) == (204, 412, "precondition-failed")
    assert again.header("etag") == created.header("etag")
    assert (await send(second, "GET", "conditional", SLKV_Token=again.header("slkv-token"))).body == b"1"
    replaced = await send(second, "PUT", "conditional", b"3", If_Match=again.header("etag"))
    late = await send(first, "DELETE", "conditional", If_Match=created.header("etag"))
    assert (replaced.status, late.status, late.header("etag")) == (204, 412, replaced.header("etag"))


@scenario()
async def test_of_many_clients_at_all_replicas_one_creates_a_key(store):
    replies = await asyncio.gather(
        *(send(store.replicas[n % 3], "PUT", "raced", b"%d" % n, If_None_Match="*") for n in range(30))
    )
    assert sorted(reply.status for reply in replies) == [204] + [412] * 29


@scenario()
async def test_a_repeated_request_is_carried_out_once_whoever_is_asked_and_whoever_leads(store):
    """At another replica, after a failover, and after all have started anew."""
    leader, first, second = await find_roles(store)
    headers = {"If_None_Match": "*", "Idempotency_Key": "order-1"}
    written = await send(first, "PUT", "once", b"1", **headers)
    assert (written.status, written.header("idempotency-replayed")) == (204, None)
    await send(second, "PUT", "once", b"2")
    replies = [await send(replica, "PUT", "once", b"1", **headers) for replica in (second, leader)]
    leader.kill()
    replies.append(await until_written(first, "once", b"1", **headers))
    for replica in store.replicas:
        replica.kill()
    await store.start()
    replies += [await send(replica, "PUT", "once", b"1", **headers) for replica in await find_roles(store)]
    for reply in replies:
        assert (reply.status, reply.header("idempotency-replayed")) == (204, "true")
        assert reply.header("etag") == written.header("etag")
    assert (await send(second, "GET", f"once{LINEARIZABLE}")).body == b"2"


@scenario()
async def test_a_request_under_way_when_the_leader_dies_is_carried_out_once_by_the_next(store):
    leader, follower, _ = await find_roles(store)
    writing = asyncio.create_task(until_written(follower, "moving", b"1", Idempotency_Key="moving"))
    while not any(key == b"moving" for _, key, _, _ in store.broker.records):
        await store.broker.changed()
    leader.kill()  # the record is in the log, and the leader has not heard of it
    written = await writing
    again = await send(follower, "PUT", "moving", b"1", Idempotency_Key="moving")
    assert (again.status, again.header("idempotency-replayed")) == (204, "true")
    assert again.header("etag") == written.header("etag")
    assert [key for _, key, _, _ in store.broker.records].count(b"moving") == 1


# --- no leader, a silent one, and too much for it ---

slow_failover = scenario(lease_seconds=60, write_timeout_seconds=1)
"""Writes time out long before the next leader begins, because the read lease lasts 6 s."""


@slow_failover
async def test_without_a_leader_a_write_is_refused_for_now_and_the_next_leader_takes_it(store):
    leader, follower, _ = await find_roles(store)
    leader.kill()
    await asyncio.sleep(0.1)  # the follower learns that its connection has ended
    refused = await send(follower, "PUT", "orphan", b"1")
    assert describe_refusal(refused) == (503, "no-leader", "1")
    assert "nothing was written" in refused.json["detail"]
    await until_written(follower, "orphan", b"2", If_None_Match="*", Idempotency_Key="o")


@slow_failover
async def test_a_forwarded_write_that_the_leader_has_not_answered_is_unknown_and_not_failed(store):
    leader, follower, _ = await find_roles(store)
    with leader.paused():
        reply = await send(follower, "PUT", "frozen", b"1")
    assert (reply.status, reply.problem) == (504, "outcome-unknown")
    assert "may be in the log" in reply.json["detail"]


@scenario(replicas=2, lease_seconds=30, write_timeout_seconds=30)  # so that no write leaves the queue
async def test_writes_are_refused_at_once_while_the_queue_for_the_leader_is_full(store):
    leader, follower = await find_roles(store)
    with leader.paused():  # each write has a megabyte, and the queue holds at most 64 MiB
        writes = [asyncio.create_task(send(follower, "PUT", f"large-{n}", bytes(1_000_000))) for n in range(80)]
        await asyncio.sleep(3)
    replies = (write.result() for write in writes if write.done())
    refusal = next(reply for reply in replies if b"wait for the leader already; retry later" in reply.body)
    assert describe_refusal(refusal) == (503, "log-unavailable", "1")


@scenario(write_timeout_seconds=1)
async def test_a_replica_with_another_secret_is_refused_told_and_stands_in_nobody_s_way(store):
    leader, follower, _ = await find_roles(store)
    stranger = store.add_replica(secret="another secret, as good as the first one")
    await store.start()
    assert describe_refusal(await send(stranger, "PUT", "strange", b"1")) == (503, "no-leader", "1")
    messages = stranger.logged("no connection to the leader")
    assert {message["fault"] for message in messages} == {"secret"}
    assert "secret" in messages[0]["detail"]
    assert await stranger.metric('slkv_replica_peer_failures_total{fault="secret",side="client"}') > 0
    assert (await stranger.status())["leader"]["name"] == leader.name, "it asks, and does not claim"
    assert (await send(follower, "PUT", "strange", b"2", If_None_Match="*")).status == 204


# --- reads ---


@scenario()
async def test_a_linearizable_read_at_a_follower_sees_what_another_client_was_acknowledged(store):
    _, writer, reader = await find_roles(store)
    writing, reading = await writer.connect(), await reader.connect()
    for number in range(100):
        assert (await send(writing, "PUT", "shared", b"%d" % number)).status == 204
        assert (await send(reading, "GET", f"shared{LINEARIZABLE}")).body == b"%d" % number
    assert await reader.metric("slkv_replica_read_index_requests_total") >= 100
    assert await reader.metric("slkv_replica_barriers_total") == 0, "a prompt leader's word is enough"


@scenario()
async def test_without_a_leader_a_linearizable_read_is_answered_by_way_of_the_log(store):
    leader, follower, other = await find_roles(store)
    other.kill()
    written = await send(follower, "PUT", "lonely", b"1")
    leader.kill()
    read = await send(follower, "GET", f"lonely{LINEARIZABLE}")
    assert (read.status, read.body, read.header("etag")) == (200, b"1", written.header("etag"))
    assert await follower.metric("slkv_replica_barriers_total") > 0


@scenario()
async def test_a_connection_that_is_reset_while_its_read_waits_causes_no_error(store):
    """The read waits for two things at once: the leader's read index, and the revision of its token."""
    leader, follower, _ = await find_roles(store)
    log_id, revision = (await send(leader, "PUT", "key", b"1")).header("slkv-token").split(":")
    client, token = await follower.connect(), f"{log_id}:{int(revision) + 1}"
    reading = asyncio.create_task(send(client, "GET", f"key{LINEARIZABLE}", SLKV_Token=token))
    waiters = follower.app.replica.state.revision_waiters
    await store.until(lambda: len(waiters) == 1, "the read to wait")
    reading.cancel()
    client.writer.transport.abort()
    await store.until(lambda: len(waiters) == 0, "the read to end", seconds=1)


@scenario()
async def test_a_token_gives_read_your_writes_at_every_replica(store):
    writing, *readers = [await replica.connect() for replica in await find_roles(store)]
    for number, reader in zip(range(200), itertools.cycle(readers)):
        written = await send(writing, "PUT", "key", b"%d" % number)
        read = await send(reader, "GET", "key", SLKV_Token=written.header("slkv-token"))
        assert (read.body, read.header("etag")) == (b"%d" % number, written.header("etag"))
        assert read.revision >= written.revision


@scenario()
async def test_every_answer_of_every_replica_bears_a_token_and_tells_its_lag(store):
    for replica in store.replicas:
        written = await send(replica, "PUT", "told", b"1")
        token = written.header("slkv-token")
        replies = [
            written,
            await send(replica, "PUT", "told", b"1", If_None_Match="*"),
            await send(replica, "GET", "told", If_None_Match=written.header("etag"), SLKV_Token=token),
            await send(replica, "DELETE", "told"),
            await send(replica, "HEAD", "told"),
            await replica.ask("GET", "/v1/kv?limit=1"),
        ]
        levels = ("eventual", "bounded", "linearizable")
        replies += [await send(replica, "GET", f"told?consistency={level}") for level in levels]
        assert [reply.status for reply in replies[:4]] == [204, 412, 304, 204]
        for reply in replies:
            assert int(reply.header("slkv-lag-ms")) >= 0
            assert reply.header("slkv-token").count(":") == 1

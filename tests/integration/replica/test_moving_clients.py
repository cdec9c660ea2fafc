"""`POST /connections/move` ends connections of both protocols, and no client loses anything."""

import pytest
import pytest_asyncio

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server.status import UNAVAILABLE
from sharedlogkv_replica.replication.status import build_status
from tests.integration.etcd_api.test_replicas import running
from tests.integration.http.watch_stream import changes_of, open_watch
from tests.integration.replica.moving_replica import ALL, moving_replica
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.etcd import GatewayClient, GrpcClient, refused
from tests.support.replica.http import request

pytestmark = pytest.mark.asyncio


@pytest_asyncio.fixture
async def replica(tmp_path):
    async with moving_replica(tmp_path) as moving:
        yield moving


@pytest.mark.parametrize(("method", "body", "status"), [("GET", None, 200), ("PUT", b"2", 204)])
async def test_an_http_connection_answers_one_more_request_and_announces_its_end(replica, method, body, status):
    client = await replica.connect()
    for _ in range(3):  # repeated requests take the fast path
        assert (await client.ask(method, "/v1/kv/key", body=body)).header("connection") is None
    assert await replica.move(ALL) == 1
    assert await replica.move(ALL) == 0
    last = await client.ask(method, "/v1/kv/key", body=body)
    assert (last.status, last.header("connection"), await client.ended()) == (status, "close", b"")


async def test_a_connection_with_pipelined_requests_stays(replica):
    client = await replica.connect()
    await client.send(request("PUT", "/v1/kv/a", body=b"1") + request("PUT", "/v1/kv/b", body=b"1"))
    assert [(await client.reply()).status for _ in range(2)] == [204, 204]
    assert await replica.move(ALL) == 0


async def test_one_heavy_connection_is_reported_and_stays(replica):
    client = await replica.connect()
    for _ in range(50):
        await client.ask("GET", "/v1/kv/key")
    assert (replica.load["heaviestShare"] > 0.9, replica.load["occupancy"]) == (True, 1 / 50)
    assert await replica.move("share=0.6&maxShare=0.75") == 0
    assert await replica.move("share=0.6") == 1


async def test_only_the_allowed_number_of_new_connections_is_bounced(replica, monkeypatch):
    monkeypatch.setattr("sharedlogkv_replica.ports.mover.BOUNCING_STEPS", 10_000)
    clients = [await replica.connect()]
    await clients[0].ask("GET", "/v1/kv/key")
    await replica.move("share=0&bounces=1")
    for _ in range(2):
        clients.append(await replica.connect())
        await clients[-1].ask("GET", "/v1/kv/key")
    await eventually(lambda: replica.load["movedConnections"])
    assert [(await each.ask("GET", "/v1/kv/key")).header("connection") for each in clients] == [None, "close", None]


async def test_an_http_watch_ends_without_an_error_and_resumes(replica):
    watch = await open_watch(await replica.connect())
    assert watch.head.header("connection") == "close"
    assert await replica.move(ALL) == 1
    assert await watch.rest() == ([], None)
    revision = (await (await replica.connect()).ask("PUT", "/v1/kv/key", body=b"2")).revision
    resumed = await open_watch(await replica.connect(), f"from={watch.revision}")
    assert changes_of(await resumed.transactions(until=revision)) == [(revision, "key", "2")]


@pytest.mark.parametrize("kind", [GrpcClient, GatewayClient])
async def test_a_watch_of_etcd_ends_only_if_its_client_can_resume_it(replica, kind):
    client = await replica.connect_etcd(kind)
    quiet, busy = [await client.open("Watch", pb.WatchRequest(create_request={"key": key})) for key in (b"q", b"b")]
    assert [(await watch.receive()).created for watch in (quiet, busy)] == [True, True]
    for _ in range(3):
        revision = (await client.call("Put", key=b"b")).header.revision
        await busy.receive()
    await client.call("Compact", revision=revision)
    while await replica.move(ALL):
        pass
    assert (await refused(busy.receive()))[0] == UNAVAILABLE
    await (await replica.connect()).ask("PUT", "/v1/kv/q", body=b"1")
    assert (await quiet.receive()).events[0].kv.key == b"q"


@pytest.mark.parametrize("query", ["", "share=2", "share=nan", "share=x", "share=1&by=age", "share=1&limit=-1"])
async def test_an_invalid_request_is_refused(replica, query):
    assert (await replica.ask(query)).problem == "bad-request"


async def test_writes_and_a_start_book_no_time_for_reads_on_any_replica(replica, tmp_path):
    async with running(tmp_path, "b") as (follower, etcd):
        client = await replica.connect(follower.data.port)
        for _ in range(100):
            await client.ask("PUT", "/v1/kv/key", body=b"1")
            await etcd.call("Put", key=b"key")
        loads = replica.load, build_status(follower.replica)["load"]
        assert [(load["serveCpuSeconds"], load["servedWrites"]) for load in loads] == [(0, 1), (0, 200)]
        assert all(load["writeCpuSeconds"] > 0 for load in loads)
        for _ in range(500):
            await client.ask("GET", "/v1/kv/key")
        assert follower.replica.state.load.serve_cpu_seconds > 0
        await client.close()


@pytest.mark.parametrize(("limit", "moved"), [(1, 0), (2, 1)])
async def test_a_connection_with_open_calls_moves_only_if_its_user_may_open_another(replica, limit, moved):
    replica.app.service.guard.set_policy(build_policy(build_user("shop", "read", limits={"connections": limit})))
    client = await replica.connect_etcd(GrpcClient)
    client.metadata["token"] = token_of("shop")
    assert (await (await client.open("Watch", pb.WatchRequest(create_request={"key": b"k"}))).receive()).created
    assert (replica.load["userOccupancy"], await replica.move(ALL)) == (1 / limit, moved)


async def test_the_time_after_a_rare_read_does_not_count_for_reads(replica):
    await (await replica.connect()).ask("GET", "/v1/kv/key")
    timer = replica.app._loop_lag
    ticks = sum(timer.counts)
    await eventually(lambda: sum(timer.counts) > ticks)
    before = replica.load["serveCpuSeconds"]
    await (await replica.connect(replica.app.admin.port)).ask("GET", "/readyz")
    assert replica.load["serveCpuSeconds"] == before

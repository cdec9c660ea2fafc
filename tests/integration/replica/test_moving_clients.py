"""`POST /connections/move` ends connections of both protocols, and no client loses anything."""

import asyncio
import contextlib
import json
import socket

import pytest
import pytest_asyncio
import websocket

from sharedlogkv.client import Store
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.integration.etcd_api.test_replicas import running
from tests.integration.http.watch_stream import changes_of, open_watch
from tests.integration.replica.moving_replica import ALL, BY_LOAD, moving_replica
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.etcd import GatewayClient, GrpcClient
from tests.support.replica.http import request
from tests.support.replica.status import describe_replica

pytestmark = pytest.mark.asyncio

GRPC_LIBRARY = {"user-agent": "grpc-node-js/1.13"}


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


@pytest.mark.parametrize("headers", [{"slkv_resumes": "true"}, {"accept": "text/event-stream", "last_event_id": "2"}])
async def test_an_http_watch_ends_without_an_error_if_its_client_resumes_it(replica, headers):
    client = await replica.connect()
    await client.send(request("GET", "/v1/watch", **headers))
    assert (await client.reply()).header("connection") == "close"
    await eventually(lambda: not replica.load["unresumableStreams"])
    assert await replica.move(ALL) == 1
    assert (await client.ended()).endswith(b"0\r\n\r\n")


@pytest.mark.parametrize("query", [ALL, BY_LOAD])
async def test_the_http_watch_of_an_unknown_client_stays_and_is_reported(replica, query):
    watch = await open_watch(await replica.connect())
    events = await replica.connect()
    await events.send(request("GET", "/v1/watch", accept="text/event-stream", origin="http://test"))
    assert (await events.reply()).status == 200
    assert (await replica.move(query), replica.load["unresumableStreams"]) == (0, 2)
    revision = (await (await replica.connect()).ask("PUT", "/v1/kv/key", body=b"2")).revision
    assert changes_of(await watch.transactions(until=revision)) == [(revision, "key", "2")]


async def test_the_watch_of_the_python_client_moves_without_a_gap(replica):
    async with Store(f"http://127.0.0.1:{replica.app.data.port}") as store, store.watch(key="key") as watch:
        assert (await replica.move(ALL), replica.load["unresumableStreams"]) == (1, 0)
        await store.put("key", "2")
        assert (await anext(watch)).events[0].item.value == b"2"


@pytest.mark.parametrize(
    ("kind", "metadata", "moved", "unresumable"),
    [
        pytest.param(GatewayClient, {}, 0, 1, id="gateway"),
        pytest.param(GrpcClient, {"user-agent": "grpc-python-grpclib/0.4.8"}, 0, 1, id="unknown library"),
        pytest.param(GrpcClient, GRPC_LIBRARY, 1, 1, id="gRPC's library"),
        pytest.param(GrpcClient, {"user-agent": "grpc-go/1.71", "client-api-version": "3.6"}, 1, 0, id="Go client"),
    ],
)
async def test_a_move_ends_no_watch_of_etcd(replica, kind, metadata, moved, unresumable):
    client = await replica.connect_etcd(kind)
    client.metadata |= metadata
    watch = await client.open("Watch", pb.WatchRequest(create_request={"key": b"key"}))
    assert (await watch.receive()).created
    if kind is GrpcClient:
        await client.call("Range", key=b"key")
    assert [await replica.move(query) for query in (ALL, BY_LOAD, BY_LOAD)] == [0, moved, 0]
    assert replica.load["unresumableStreams"] == unresumable
    await (await replica.connect()).ask("PUT", "/v1/kv/key", body=b"2")
    assert (await watch.receive()).events[0].kv.value == b"2"


@pytest.mark.parametrize(("method", "is_pinned"), [("Put", True), ("Range", False)])
async def test_the_work_for_watches_is_pinned_and_that_for_unary_calls_is_not(replica, method, is_pinned):
    client = await replica.connect_etcd(GrpcClient)
    client.metadata |= GRPC_LIBRARY
    requests = [pb.WatchRequest(create_request={"key": b"key"})] * 10
    watch = await client.open("Watch", *requests)
    assert all([(await watch.receive()).created for _ in requests])
    for _ in range(100):
        await client.call(method, key=b"key")
    assert (replica.load["pinnedShare"] > 0.5) == is_pinned


async def test_an_older_connection_of_grpc_moves_in_place_of_a_new_one(replica, monkeypatch):
    monkeypatch.setattr("sharedlogkv_replica.ports.mover.BOUNCING_STEPS", 10_000)
    monkeypatch.setattr("sharedlogkv_replica.grpc_server.connection.YOUNG_SECONDS", 600)
    old, new = [await replica.connect_etcd(GrpcClient) for _ in range(2)]
    old.metadata = new.metadata = GRPC_LIBRARY
    await old.call("Range", key=b"key")
    assert await replica.move("share=0&bounces=2") == 0
    await new.call("Range", key=b"key")
    await eventually(lambda: replica.load["movedConnections"])
    assert (await new.call("Range", key=b"key")).count == 1
    assert (await replica.move_now(ALL), replica.load["movedConnections"]) == (0, 1)


async def test_a_websocket_works_on_a_connection_that_a_move_has_chosen(replica):
    plain = socket.create_connection(("127.0.0.1", replica.app.etcd.port))
    await eventually(lambda: replica.load["connections"])
    assert await replica.move(ALL) == 1

    def watch():
        tunnel = websocket.create_connection("ws://store/v3/watch", 30, socket=plain, suppress_origin=True)
        with contextlib.closing(tunnel):
            tunnel.send('{"create_request":{"key":"aw=="}}')
            return json.loads(tunnel.recv())

    assert (await asyncio.to_thread(watch))["result"]["created"]


@pytest.mark.parametrize("query", ["", "share=2", "share=nan", "share=x", "share=1&by=age", "share=1&limit=-1"])
async def test_an_invalid_request_is_refused(replica, query):
    assert (await replica.ask(query)).problem == "bad-request"


async def test_writes_and_a_start_book_no_time_for_reads_on_any_replica(replica, tmp_path):
    async with running(tmp_path, "b") as (follower, etcd):
        client = await replica.connect(follower.data.port)
        for _ in range(100):
            await client.ask("PUT", "/v1/kv/key", body=b"1")
            await etcd.call("Put", key=b"key")
        loads = replica.load, describe_replica(follower.replica)["load"]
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
    client.metadata |= {**GRPC_LIBRARY, "token": token_of("shop")}
    assert (await (await client.open("Watch", pb.WatchRequest(create_request={"key": b"k"}))).receive()).created
    await client.call("Range", key=b"k")
    assert (replica.load["userOccupancy"], await replica.move(BY_LOAD)) == (1 / limit, moved)


async def test_the_time_after_a_rare_read_does_not_count_for_reads(replica):
    await (await replica.connect()).ask("GET", "/v1/kv/key")
    timer = replica.app._loop_lag
    ticks = sum(timer.counts)
    await eventually(lambda: sum(timer.counts) > ticks)
    before = replica.load["serveCpuSeconds"]
    await (await replica.connect(replica.app.admin.port)).ask("GET", "/readyz")
    assert replica.load["serveCpuSeconds"] == before

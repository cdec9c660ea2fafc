"""The etcd port as a part of whole replicas, which share a log in a file."""

import asyncio
import contextlib
import urllib.request

import pytest

from sharedlogkv_replica.app import App
from sharedlogkv_replica.config import parse_config
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.bench.programs import free_port
from tests.support.eventually import eventually
from tests.support.replica.etcd import GatewayClient, GrpcClient, refused
from tests.support.replica.status import describe_replica


@contextlib.asynccontextmanager
async def running(folder, name, *flags):
    """Yield a replica that knows a leader, and a gRPC client of it."""
    (folder / "secret").write_text("sixteen or more bytes")
    settings = f"--log=file://{folder}/log --name={name} --write-mode=Leader --host=127.0.0.1 --drain-seconds=0"
    settings += f" --http-port=0 --admin-port=0 --etcd-port=0 --peer-port={free_port()} --lease-seconds=30"
    settings += f" --peer-secret-file={folder}/secret --read-timeout-seconds=20 --write-timeout-seconds=20"
    app = App(parse_config([*settings.split(), *flags], {}))
    task = asyncio.create_task(app.run())
    try:
        await eventually(lambda: app.replica.readiness.ready and app.replica.leader_view.term is not None)
        async with contextlib.aclosing(GrpcClient(app.etcd.port)) as client:
            yield app, client
    finally:
        app.stop()
        await task


@contextlib.asynccontextmanager
async def lagging(app):
    """Hold back the records of a follower during the block, and until one more read waits."""
    state, follower = app.replica.state, app.replica.follower
    follower._gate.show_held = lambda: None
    yield
    await eventually(lambda: len(state.revision_waiters) + len(state.offset_waiters) + len(state.compaction_waiters))
    del follower._gate.show_held
    follower._gate.show_held()


@pytest.mark.asyncio
async def test_a_lagging_follower_shows_a_connection_what_it_has_been_told(tmp_path):
    async with running(tmp_path, "a") as (_, leader), running(tmp_path, "b") as (app, follower):
        async with lagging(app), contextlib.aclosing(GrpcClient(app.etcd.port)) as other:
            await follower.call("Put", key=b"a")
            assert (await other.call("Range", key=b"a", serializable=True)).count == 0
            reading = await follower.open("Range", pb.RangeRequest(key=b"a", serializable=True))
        assert (await reading.receive()).count == 1
        async with lagging(app):
            revision = (await leader.call("Put", key=b"b")).header.revision
            reading = await follower.open("Range", pb.RangeRequest(key=b"b", serializable=True, revision=revision))
        assert (await reading.receive()).count == 1
        async with lagging(app):
            compacting = await follower.open("Compact", pb.CompactionRequest(revision=revision))
        await compacting.receive()
        assert (await refused(follower.call("Range", key=b"a", serializable=True, revision=revision - 1)))[0] == 11


@pytest.mark.asyncio
async def test_the_progress_of_a_lagging_follower_includes_the_writes_of_the_connection(tmp_path):
    async with running(tmp_path, "a"), running(tmp_path, "b") as (app, follower):
        create = pb.WatchRequest(create_request=pb.WatchCreateRequest(key=b"quiet", start_revision=1))
        async with lagging(app):
            revision = (await follower.call("Put", key=b"a")).header.revision
            watch = await follower.open("Watch", create, pb.WatchRequest(progress_request=pb.WatchProgressRequest()))
        assert (await watch.receive()).created
        assert (await watch.receive()).header.revision == revision


@pytest.mark.asyncio
async def test_all_replicas_show_the_same_member_and_hash(tmp_path):
    urls = "--etcd-advertise-urls=http://store:2379"
    async with running(tmp_path, "a", urls) as (_, leader), running(tmp_path, "b", urls) as (_, follower):
        await follower.call("Put", key=b"a")
        assert await follower.call("HashKV") == await leader.call("HashKV")
        assert await follower.call("MemberList") == await leader.call("MemberList")
        assert (await follower.call("MemberList")).members[0].clientURLs == ["http://store:2379"]


@pytest.mark.asyncio
async def test_the_metrics_and_the_autoscaler_count_the_calls_of_both_transports(tmp_path):
    async with running(tmp_path, "a") as (app, grpc), contextlib.aclosing(GatewayClient(app.etcd.port)) as gateway:
        for client in (grpc, gateway):
            await client.call("Put", key=b"a")
            await refused(client.call("Range"))
            await client.call("LeaseKeepAlive", ID=1)
            app.replica.load_shedder.share = 1.0
            app.replica.load_shedder.check = lambda **_: None  # it would find no lag
            await refused(client.call("Range", key=b"a"))
        load = describe_replica(app.replica)["load"]
        assert (load["servedRequests"], load["shedRequests"]) == (8, 2)  # a stream counts beside its keepalives
        url, opener = f"http://127.0.0.1:{app.admin.port}/metrics", urllib.request.OpenerDirector()
        opener.add_handler(urllib.request.HTTPHandler())
        metrics = await asyncio.to_thread(lambda: opener.open(url).read().decode())
        assert {line for line in metrics.splitlines() if line.startswith("slkv_replica_etcd_")} == {
            'slkv_replica_etcd_calls_total{code="OK",method="KV/Put"} 2.0',
            'slkv_replica_etcd_calls_total{code="InvalidArgument",method="KV/Range"} 2.0',
            'slkv_replica_etcd_calls_total{code="ResourceExhausted",method="KV/Range"} 2.0',
            'slkv_replica_etcd_calls_total{code="OK",method="Lease/LeaseKeepAlive"} 2.0',
            "slkv_replica_etcd_keepalives_total 2.0",
        }


@pytest.mark.asyncio
async def test_a_stop_ends_the_streams_so_that_their_clients_move(tmp_path):
    async with running(tmp_path, "a") as (app, client):
        watch = await client.open("Watch", pb.WatchRequest(create_request={"key": b"a"}))
        assert (await watch.receive()).created
        app.stop()
        assert await refused(watch.receive()) == (14, "etcdserver: server stopped")

"""gRPC's own client, while the replica moves its connection."""

import asyncio

import grpc
import pytest
import pytest_asyncio

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.integration.replica.moving_replica import BY_LOAD, moving_replica
from tests.support.eventually import eventually
from tests.support.replica.etcd import METHODS

pytestmark = pytest.mark.asyncio


@pytest_asyncio.fixture
async def replica(tmp_path):
    async with moving_replica(tmp_path) as moving:
        yield moving


async def test_grpc_moves_its_new_calls_and_keeps_keepalives_and_waiting_locks(replica):
    def stub(kind, name):
        method = METHODS[name]
        return kind(method.path, method.request.SerializeToString, method.response.FromString)

    async def write():
        while not is_done.is_set():
            revisions.append((await put(pb.PutRequest(key=b"k"))).header.revision)

    is_done, revisions, counters = asyncio.Event(), [], replica.app.data.state.counters
    options = [("grpc.enable_http_proxy", 0)]
    async with grpc.aio.insecure_channel(f"ipv4:127.0.0.1:{replica.app.etcd.port}", options) as channel:
        put, grant, lock, unlock = (stub(channel.unary_unary, name) for name in ("Put", "LeaseGrant", "Lock", "Unlock"))
        first, second = [(await grant(pb.LeaseGrantRequest(TTL=600))).ID for _ in range(2)]
        held = await lock(pb.LockRequest(name=b"lock", lease=first))
        waiting = lock(pb.LockRequest(name=b"lock", lease=second))
        keepalives = stub(channel.stream_stream, "LeaseKeepAlive")()
        await keepalives.write(pb.LeaseKeepAliveRequest(ID=first))
        await keepalives.read()
        await eventually(lambda: len(replica.app.replica.store) == 3)
        async with asyncio.TaskGroup() as writers:
            for _ in range(4):
                writers.create_task(write())
            for accepted in range(counters.accepted_connections, counters.accepted_connections + 3):
                await replica.move(BY_LOAD)
                await eventually(lambda accepted=accepted: counters.accepted_connections > accepted)
                await put(pb.PutRequest(key=b"k"))
            is_done.set()
        assert max(revisions) - min(revisions) < len(revisions) + 3, "no write was repeated"
        await keepalives.write(pb.LeaseKeepAliveRequest(ID=first))
        assert (await keepalives.read()).TTL == 600
        await unlock(pb.UnlockRequest(key=held.key))
        assert (await waiting).key.startswith(b"lock/")

"""etcd's API of a leader on a log in memory, called without a transport. It also runs in virtual time."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

from sharedlogkv_replica.core.writes.transactions import Operation, Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.grpc_server.call import CallContext
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_app
from tests.support.replica.memory_call import MemoryCall

PROGRESS_SECONDS = 5.0


class WatchCall(MemoryCall):
    """A stream of watches."""

    def create(self, key: bytes, range_end: bytes = b"", **options) -> None:
        """Ask for a watch."""
        create = pb.WatchCreateRequest(key=key, range_end=range_end, **options)
        self.send(pb.WatchRequest(create_request=create).SerializeToString())

    def cancel_watch(self, watch_id: int) -> None:
        """Ask for the end of a watch."""
        self.send(pb.WatchRequest(cancel_request=pb.WatchCancelRequest(watch_id=watch_id)).SerializeToString())

    def request_progress(self) -> None:
        """Ask for the progress of all watches."""
        self.send(pb.WatchRequest(progress_request=pb.WatchProgressRequest()).SerializeToString())

    async def next(self) -> pb.WatchResponse:
        """Return the next response."""
        return pb.WatchResponse.FromString(await self.receive())

    async def open(self, key: bytes, range_end: bytes = b"", **options) -> pb.WatchResponse:
        """Ask for a watch, and return the next response."""
        self.create(key, range_end, **options)
        return await self.next()


class EtcdCalls:
    """One replica with its service and its API."""

    def __init__(self, **settings) -> None:
        self.broker = MemoryBroker(batch_limit_bytes=2 << 20, compaction_lag_seconds=600)
        settings = {
            "lease_seconds": 60.0,
            "read_timeout_seconds": 5.0,
            "etcd_progress_seconds": PROGRESS_SECONDS,
        } | settings
        app = build_app(FaultyLog(self.broker), write_mode=WriteMode.LEADER, etcd_port=0, **settings)
        self.replica, self.service = app.replica, app.service
        self.context = CallContext(app.etcd.api, app.etcd.state.transfers, app.etcd.state.limits)

    async def write(self, *operations: Operation, user: str = "") -> int:
        """Write one transaction past the API, and return its revision."""
        return (await self.replica.write(Transaction(operations, user=user))).revision

    def watch(self, **options) -> WatchCall:
        """Open a stream of watches."""
        return WatchCall(self.context, "/etcdserverpb.Watch/Watch", **options)

    def call(self, path: str, request, **options) -> MemoryCall:
        """Start a call with one request."""
        call = MemoryCall(self.context, path, **options)
        call.send(request.SerializeToString())
        return call


@contextlib.asynccontextmanager
async def etcd_calls(**settings) -> AsyncIterator[EtcdCalls]:
    """Run a replica that leads, without its servers. See `build_app` for the settings."""
    store = EtcdCalls(**settings)
    work = asyncio.create_task(store.replica.run())
    try:
        await eventually(lambda: store.replica.readiness.ready and store.replica.is_latest())
        yield store
    finally:
        work.cancel()
        await asyncio.wait([work])

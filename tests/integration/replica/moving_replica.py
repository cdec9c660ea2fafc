"""A replica in this process, for tests that move its clients."""

import asyncio
import contextlib

from sharedlogkv_replica.grpc_server.connection import Http2Connection
from tests.integration.etcd_api.test_replicas import running
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, write_open_access_file
from tests.support.replica.http import Client
from tests.support.replica.status import describe_replica

ALL = "share=1&by=count"
BY_LOAD = "share=1"


class Moving:
    """A replica, and the clients of a test."""

    def __init__(self, app, stack):
        self.app = app
        self._stack = stack

    @property
    def load(self):
        """The `load` object of `/status`."""
        return describe_replica(self.app.replica)["load"]

    async def connect(self, port=None):
        """Return a new HTTP connection, by default to the data port."""
        client = Client(*await asyncio.open_connection("127.0.0.1", port or self.app.data.port))
        self._stack.push_async_callback(client.close)
        return client

    async def connect_etcd(self, kind):
        """Return a client of the etcd port."""
        return await self._stack.enter_async_context(contextlib.aclosing(kind(self.app.etcd.port)))

    async def ask(self, query):
        """Return the answer to a request for a move."""
        admin = await self.connect(self.app.admin.port)
        return await admin.ask("POST", f"/connections/move?{query}", authorization=bearer("admin"))

    async def move(self, query):
        """Like `move_now`, but the present connections are no longer too young."""
        for connection in self.app.etcd.list_connections():
            if isinstance(connection, Http2Connection):
                connection._began_at -= 3600
        return await self.move_now(query)

    async def move_now(self, query):
        """Return the number of chosen connections, once all of them are moving."""
        before, chosen = self.load["movedConnections"], int((await self.ask(query)).body)
        await eventually(lambda: self.load["movedConnections"] >= before + chosen)
        return chosen


@contextlib.asynccontextmanager
async def moving_replica(tmp_path):
    """Yield a leader with one key, room for 50 connections, and none open."""
    flags = "--max-connections=50", f"--access-file={write_open_access_file(tmp_path / 'access')}"
    async with running(tmp_path, "a", *flags) as (app, _), contextlib.AsyncExitStack() as stack:
        moving = Moving(app, stack)
        await (await moving.connect()).ask("PUT", "/v1/kv/key", body=b"1", connection="close")
        await stack.aclose()
        await eventually(lambda: moving.load["connections"] == 0)
        yield moving

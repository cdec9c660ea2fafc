"""A replica in memory for the targets that send requests.

The seeds have the token of a user who may use only `shop/`. No input may read or change the hidden key.
"""

import asyncio
import base64
import contextlib
import uuid
from collections.abc import Awaitable, Callable

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.http_server.server import HttpServer
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.http import Service, serving
from tests.support.replica.scripted_connection import turn
from tests.support.replica.transport import RecordingTransport

PACKET_END = b"\xff\xff"
"""Divides an input into packets."""
HIDDEN_KEY = "shop0"
ORIGIN = "https://app.example"
_HIDDEN_VALUE = b"a hidden value"
_OWNER = uuid.uuid4().hex  # the fuzzer must not guess the token of this user
_POLICY = build_policy(
    build_user("shop", "read", "write", prefix="shop/"), build_user(_OWNER, "write"), corsOrigins=[ORIGIN]
)


class FuzzedReplica:
    """A replica that is replaced after some writes, so that stored keys do not count as a memory leak.

    The event loop is replaced with it, because pending timers would keep the old replica alive.

    Args:
        ask: passes one input to the replica, and returns the responses.
    """

    _MAX_RECORDS = 100

    def __init__(self, ask: Callable[[Service, bytes], Awaitable[bytes]]) -> None:
        self._ask = ask
        self._runner = asyncio.Runner()
        self._stack = contextlib.AsyncExitStack()
        self._service = self._runner.run(self._start())

    def check(self, data: bytes) -> None:
        if self._service.broker.end > self._MAX_RECORDS:
            self._runner.run(self._stack.aclose())
            self._runner.close()
            self._runner = asyncio.Runner()
            self._service = self._runner.run(self._start())
        self._runner.get_loop().run_until_complete(self._check(data))

    async def _check(self, data: bytes) -> None:
        output = await self._ask(self._service, data)
        assert _HIDDEN_VALUE not in output
        assert base64.b64encode(_HIDDEN_VALUE) not in output
        entries = self._service.replica.store.scan(b"", None)
        others = {key: value for key, (_, value) in entries if not key.startswith(b"shop/")}
        assert others == {HIDDEN_KEY.encode(): _HIDDEN_VALUE}

    async def _start(self) -> Service:
        replica = serving(write_mode=WriteMode.LEADER, policy=_POLICY, has_etcd_port=True)
        service = await self._stack.enter_async_context(replica)
        for key, value in ((HIDDEN_KEY, _HIDDEN_VALUE), ("shop/a", b"red")):
            reply = await service.ask("PUT", f"/v1/kv/{key}", body=value, authorization=bearer(_OWNER))
            assert reply.status == 204
        await eventually(lambda: service.counters.open_connections == 0 and len(service.replica.store) == 2)
        return service


async def send_packets(server: HttpServer, data: bytes) -> bytes:
    """Send the packets of `data` on a new connection, and return the responses. Nothing may be left behind."""
    connection = server.accept()
    transport = RecordingTransport(connection)
    for packet in filter(None, data.split(PACKET_END)):
        if transport.closed or not transport.is_reading():
            break
        connection.data_received(packet)
        await turn()
    transport.close()
    assert (server.state.counters.open_connections, server.state.counters.held_body_bytes) == (0, 0)
    assert server.state.transfers.budget.transfer_bytes == 0
    return transport.output

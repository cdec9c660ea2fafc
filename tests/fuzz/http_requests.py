"""Fuzz target: the bytes of one HTTP connection, through parser, router and access check to a replica in memory.

The seeds have the token of a user who may use only `shop/`. No input may read or change the hidden key.
"""

import asyncio
import base64
import contextlib
import uuid

from sharedlogkv_replica.core.write_mode import WriteMode
from sharedlogkv_replica.http_api.server import HttpServer
from tests.support.eventually import eventually
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.http import Service, request, serving
from tests.support.replica.scripted_connection import turn
from tests.support.replica.transport import RecordingTransport

_PACKET_END = b"\xff\xff"
"""Divides an input into packets."""
_HIDDEN_KEY, _HIDDEN_VALUE = "shop0", b"a hidden value"
_ORIGIN = "https://app.example"
_OWNER = uuid.uuid4().hex  # the fuzzer must not guess the token of this user
_POLICY = build_policy(
    build_user("shop", "read", "write", prefix="shop/"), build_user(_OWNER, "write"), corsOrigins=[_ORIGIN]
)


def _ask(method: str, target: str, body: bytes | None = None, **headers: str) -> bytes:
    return request(method, target, body=body, authorization=bearer("shop"), **headers)


_GET, _PUT = _ask("GET", "/v1/kv/shop/a"), _ask("PUT", "/v1/kv/shop/b", b"blue")
_LEASE = "/v1/leases/694d2f0c8a1b3e57"
SEEDS = [
    _PACKET_END.join([_GET, _GET, _ask("GET", f"/v1/kv/{_HIDDEN_KEY}")]),
    _PACKET_END.join([_PUT, _PUT, _ask("PUT", f"/v1/kv/{_HIDDEN_KEY}", b"blue")]),
    _PUT + _GET + _ask("DELETE", "/v1/kv/shop%2Fa", if_match='"1", "2"', idempotency_key="order-9"),
    _ask("PUT", "/v1/kv/shop/c", transfer_encoding="chunked", expect="100-continue")
    + b"2;x\r\nab\r\n0\r\nA: b\r\n\r\n",
    _ask("HEAD", "http://test/v1/kv/shop/a?consistency=linearizable", if_none_match='W/"1"', connection="close"),
    _ask("GET", "/v1/kv/shop/a?consistency=bounded&max_lag_ms=5&timeout_ms=1", slkv_token="log:1", origin=_ORIGIN),
    _ask("GET", "/v1/kv?prefix=sho&limit=2"),
    _ask("GET", "/v1/kv?start=a&end=z&cursor=3.c2hvcC9h", connection="upgrade", upgrade="h2c"),
    request("OPTIONS", "/v1/kv/shop/a", origin=_ORIGIN, access_control_request_method="PUT"),
    _ask(
        "POST",
        "/v1/txn",
        b'{"if":[{"key":"shop/a","version":3,"exists":true,"value":"red"}],"then":[{"put":"shop/t","value":"1","ttl":9},'
        b'{"delete":"shop/b","prefix":true}],"else":[{"get":"shop/","prefix":true},{"getBase64":"c2hvcC8w"}]}',
        idempotency_key="order-10",
    ),
    _ask("POST", "/v1/txn", b'{"then":[{"get":"shop","prefix":true},{"delete":"shop0"}]}'),
    _ask("GET", "/v1/watch?prefix=sho&from=oldest&previous=true&progress=1s") + _GET,
    _ask("GET", "/v1/watch?key=shop/a&from=2", accept="text/event-stream", last_event_id="1"),
    _ask("GET", "/v1/kv/shop/w?wait=30s", if_none_match='"0"') + _PUT,
    _ask("GET", "/v1/kv/shop/a?revision=3&format=json", accept="application/json, */*;q=0.1"),
    _ask("GET", "/v1/kv?revision=2"),
    _ask("POST", "/v1/leases?ttl=2") + _ask("PUT", "/v1/kv/shop/l?ttl=2", b"1") + _ask("GET", "/v1/leases?limit=1"),
    _ask("POST", f"{_LEASE}/keepalive") + _ask("GET", _LEASE) + _ask("DELETE", _LEASE),
    _ask("POST", "/take-over?store=x"),
    b"GET /readyz HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
]


class _Target:
    """A replica that is replaced after some writes, so that stored keys do not count as a memory leak.

    The event loop is replaced with it, because pending timers would keep the old replica alive.
    """

    _MAX_RECORDS = 100

    def __init__(self) -> None:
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
        for server in (self._service.server, self._service.admin):
            output = await _send(server, data)
            assert not output or output.startswith(b"HTTP/1.1 ")
            assert _HIDDEN_VALUE not in output
            assert base64.b64encode(_HIDDEN_VALUE) not in output
            assert (server.state.counters.open_connections, server.state.counters.held_body_bytes) == (0, 0)
            assert server.state.transfers.budget.transfer_bytes == 0
        entries = self._service.replica.store.scan(b"", None)
        others = {key: value for key, (_, value) in entries if not key.startswith(b"shop/")}
        assert others == {_HIDDEN_KEY.encode(): _HIDDEN_VALUE}

    async def _start(self) -> Service:
        service = await self._stack.enter_async_context(serving(write_mode=WriteMode.LEADER, policy=_POLICY))
        for key, value in ((_HIDDEN_KEY, _HIDDEN_VALUE), ("shop/a", b"red")):
            reply = await service.ask("PUT", f"/v1/kv/{key}", body=value, authorization=bearer(_OWNER))
            assert reply.status == 204
        await eventually(lambda: service.counters.open_connections == 0 and len(service.replica.store) == 2)
        return service


async def _send(server: HttpServer, data: bytes) -> bytes:
    """Send the packets of `data` on a new connection, and return the responses."""
    connection = server.connect()
    transport = RecordingTransport(connection)
    for packet in filter(None, data.split(_PACKET_END)):
        if transport.closed or not transport.is_reading():
            break
        connection.data_received(packet)
        await turn()
    transport.close()
    return transport.output


check = _Target().check

"""The HTTP side of the JSON gateway. The tests of the handlers also run through it."""

import asyncio
import base64
import json

import pytest

from sharedlogkv_replica.ports.limits import Limits
from tests.support.eventually import eventually
from tests.support.replica.access import build_policy, build_user, token_of
from tests.support.replica.etcd import connect, put, serving_etcd
from tests.support.replica.http import request
from tests.support.replica.scripted_grpc import MIB
from tests.support.replica.transfers import has_long_work
from tests.support.replica.transport import RecordingTransport

pytestmark = pytest.mark.asyncio
KEY = b'{"key":"YQ=="}'
ALL_KEYS = b'{"key":"AA==","range_end":"AA=="}'
WATCH = b'{"create_request":%b}' % KEY
ORIGIN = "https://app.example"


async def ask(service, method, path, body=None, **headers):
    return await (await service.connect(port=service.etcd.port)).ask(method, path, body=body, **headers)


def describe(reply):
    """Return the status and the code of an error, which must have its text in both members."""
    document = json.loads(reply.body)
    assert document["error"] == document["message"]
    return reply.status, document["code"]


def send(service, path, body):
    """Send a request on a connection without a socket, and return the transport."""
    protocol = service.etcd.accept()
    transport = RecordingTransport(protocol)
    protocol.data_received(request("POST", path, body=body))
    return transport


def chunks_of(transport):
    found, rest = [], transport.output.partition(b"\r\n\r\n")[2]
    while rest:
        size, _, rest = rest.partition(b"\r\n")
        found.append(rest[: int(size, 16)])
        rest = rest[int(size, 16) + 2 :]
    return found


async def await_rest(service):
    await eventually(lambda: not has_long_work(service.etcd.state.transfers))


async def test_every_method_of_etcd_has_a_route():
    async with serving_etcd() as service:
        routes = service.etcd.state.handler._routes
        routed = {route.method.path.encode() for route in routes.values() if route}
        without = {path for path in service.etcd.api.methods if path not in routed and b"grpc.health" not in path}
        assert without <= {b"/etcdserverpb.KV/RangeStream"}
        for path in ("/v3/lease/leases", "/v3/kv/lease/leases", "/v3beta/lease/leases?pretty"):
            assert (await ask(service, "POST", path)).status == 200


async def test_each_refusal_has_the_form_of_etcd():
    large_value = b'{"key":"YQ==","value":"%b"}' % base64.b64encode(bytes(2 * MIB))
    async with serving_etcd() as service:
        assert describe(await ask(service, "POST", "/v3/nothing")) == (404, 5)
        assert describe(await ask(service, "GET", "/v3/kv/range")) == (501, 12)
        assert describe(await ask(service, "POST", "/v3/auth/user/add", b'{"name":"a"}')) == (501, 12)
        assert describe(await ask(service, "POST", "/v3/kv/range", b"{")) == (400, 3)
        assert describe(await ask(service, "POST", "/v3/kv/range", KEY, grpc_timeout="soon")) == (400, 3)
        assert describe(await ask(service, "POST", "/v3/kv/put", large_value)) == (429, 8)
        too_long = str(service.etcd.state.handler.body_limit_bytes + 1)
        assert describe(await ask(service, "POST", "/v3/kv/put", content_length=too_long)) == (429, 8)
        assert describe(await ask(service, "POST", "/v3/kv/put", cookie="x" * 20_000)) == (431, 8)
        assert describe(await ask(service, "POST", "/v3/kv/put", transfer_encoding="gzip")) == (400, 3)
        reply = await ask(service, "POST", "/v3/watch", b"[]")
        assert (reply.status, json.loads(reply.body)["error"]["grpc_code"]) == (400, 3)


async def test_a_call_ends_at_its_timeout():
    async with serving_etcd(limits=Limits(linger_seconds=0.1)) as service:
        assert (await ask(service, "POST", "/v3/lock/lock", b'{"name":"YQ=="}')).status == 200
        assert describe(await ask(service, "POST", "/v3/lock/lock", b'{"name":"YQ=="}', grpc_timeout="1m")) == (504, 4)


async def test_credentials_are_checked_before_the_body_is_read():
    async with serving_etcd(policy=build_policy(build_user("shop", "read"))) as service:
        token = token_of("shop")
        for field in ("authorization", "grpc_metadata_token", "grpc_metadata_authorization"):
            assert (await ask(service, "POST", "/v3/kv/range", KEY, **{field: token})).status == 200
        announced = {"content_length": str(MIB)}
        assert describe(await ask(service, "POST", "/v3/kv/range", authorization="guess", **announced)) == (401, 16)
        assert describe(await ask(service, "POST", "/v3/kv/put", authorization=token, **announced)) == (403, 7)
        assert describe(await ask(service, "POST", "/v3/auth/authenticate", **announced)) == (429, 8)
        login = json.dumps({"name": "shop", "password": token}).encode()
        assert (await ask(service, "POST", "/v3/auth/authenticate", login)).status == 200


async def test_only_pages_of_listed_origins_are_served():
    async with serving_etcd() as service:
        assert describe(await ask(service, "POST", "/v3/kv/put", KEY, origin=ORIGIN)) == (403, 7)
        assert len(service.replica.store) == 0
        service.set_policy(build_policy(build_user("shop", "read"), corsOrigins=[ORIGIN]))
        preflight = await ask(service, "OPTIONS", "/v3/kv/range", origin=ORIGIN, access_control_request_method="POST")
        reply = await ask(service, "POST", "/v3/kv/range", KEY, origin=ORIGIN, authorization=token_of("shop"))
        assert (preflight.status, reply.status) == (204, 200)
        assert reply.header("access-control-allow-origin") == ORIGIN


async def test_the_watch_of_a_page_ends_when_its_origin_is_removed():
    async with serving_etcd(policy=build_policy(open=True, corsOrigins=[ORIGIN])) as service:
        page = await service.connect(port=service.etcd.port)
        await page.send(request("POST", "/v3/watch", body=WATCH, origin=ORIGIN))
        await page.reader.readuntil(b'"created":true')
        service.set_policy(build_policy(open=True))
        assert (await ask(service, "POST", "/v3/kv/put", KEY)).status == 200
        rest = await page.reader.readuntil(b"\r\n0\r\n\r\n")
        assert (b'"error"' in rest, b'"events"' in rest) == (True, False)


@pytest.mark.parametrize("is_ready", [False, True])
async def test_probes_need_no_credentials(is_ready):
    async with serving_etcd(ready=is_ready, policy=build_policy(build_user("shop", "read"))) as service:
        assert json.loads((await ask(service, "GET", "/version")).body)["etcdserver"] == "3.6.0"
        assert json.loads((await ask(service, "GET", "/health")).body)["health"] == json.dumps(is_ready)
        for path in ("/health", "/readyz", "/readyz/linearizable_read"):
            assert (await ask(service, "GET", path)).status == (200 if is_ready else 503)
        assert (await ask(service, "GET", "/readyz?exclude=linearizable_read")).body == b"ok\n"
        assert (await ask(service, "GET", "/livez?verbose")).body == b"[+]serializable_read ok\nok\n"


async def test_a_large_range_is_converted_as_the_client_reads_it():
    async with serving_etcd() as service:
        client, budget = await connect(service), service.etcd.state.transfers.budget
        for number in range(12):
            await client.call("Put", key=b"%02d" % number, value=bytes(300_000))
        transport = send(service, "/v3/kv/range", ALL_KEYS)
        transport.is_stalled = True
        await eventually(lambda: transport.buffered_bytes)
        await await_rest(service)
        assert 0 < budget.transfer_bytes < MIB
        (connection,) = [each for each in service.etcd._connections if getattr(each, "_transport", None) is transport]
        counted_bytes = budget.transfer_bytes
        service.etcd.state.clock.now += 5
        connection.sweep()
        assert budget.transfer_bytes > counted_bytes  # what was only reserved
        transport.release()
        await eventually(lambda: transport.output.endswith(b"\r\n0\r\n\r\n"))
        response = json.loads(b"".join(chunks_of(transport)))
        assert [base64.b64decode(each["value"]) for each in response["kvs"]] == [bytes(300_000)] * 12
        transport.close()
        assert (budget.transfer_bytes, service.etcd.state.transfers._reserved_bytes) == (0, 0)


async def test_a_watch_waits_for_a_slow_client_and_has_one_line_in_each_chunk():
    async with serving_etcd() as service:
        client, transport = await connect(service), send(service, "/v3/watch", WATCH)
        await eventually(lambda: b'"created":true' in transport.output)
        transport.is_stalled = True
        for _ in range(10):
            await client.call("Put", key=b"a", value=bytes(300_000))
        await await_rest(service)
        assert service.etcd.state.transfers.budget.transfer_bytes < 1.5 * MIB
        transport.release()
        await eventually(lambda: b'"version":"10"' in transport.output)
        await await_rest(service)
        results = [json.loads(chunk)["result"] for chunk in chunks_of(transport)]
        versions = [int(event["kv"]["version"]) for result in results for event in result.get("events", ())]
        assert versions == list(range(1, 11))
        transport.close()


async def test_a_line_with_many_events_is_one_chunk():
    async with serving_etcd() as service:
        client = await connect(service)
        for group in range(8):
            await client.call("Txn", success=[put(b"a%d-%03d" % (group, number) * 8) for number in range(128)])
        transport = send(service, "/v3/watch", b'{"create_request":{"key":"YQ==","range_end":"Yg=="}}')
        await eventually(lambda: b'"created":true' in transport.output)
        await client.call("DeleteRange", key=b"a", range_end=b"b")
        await eventually(lambda: transport.output.count(b"DELETE") == 1024)
        await await_rest(service)
        assert len(json.loads(chunks_of(transport)[-1])["result"]["events"]) == 1024
        transport.close()


@pytest.mark.parametrize("turns", [0, 20])
async def test_a_client_that_goes_away_ends_its_call(turns):
    async with serving_etcd() as service:
        await ask(service, "POST", "/v3/lock/lock", b'{"name":"YQ=="}')
        transports = [send(service, "/v3/watch", WATCH), send(service, "/v3/lock/lock", b'{"name":"YQ=="}')]
        for _ in range(turns):
            await asyncio.sleep(0)
        for transport in transports:
            transport.close()
        methods = service.etcd.api.methods
        assert methods[b"/etcdserverpb.Watch/Watch"].ended_calls == {1: 1}
        assert methods[b"/v3lockpb.Lock/Lock"].ended_calls == {0: 1, 1: 1}


async def test_a_stop_ends_a_watch_with_an_error_line():
    async with serving_etcd() as service:
        transport = send(service, "/v3/watch", WATCH)
        await eventually(lambda: b'"created":true' in transport.output)
        stop = asyncio.create_task(service.etcd.stop(timeout_seconds=60))
        await eventually(lambda: transport.ended)
        *_, last_line, end = chunks_of(transport)
        assert (json.loads(last_line)["error"]["message"], end) == ("etcdserver: server stopped", b"")
        transport.close()
        await stop

"""Fuzz target: the bytes of one HTTP connection, through parser, router and access check to a replica in memory."""

from tests.fuzz.replica import HIDDEN_KEY, ORIGIN, PACKET_END, FuzzedReplica, send_packets
from tests.support.replica.access import bearer
from tests.support.replica.http import Service, request


def _ask(method: str, target: str, body: bytes | None = None, **headers: str) -> bytes:
    return request(method, target, body=body, authorization=bearer("shop"), **headers)


_GET, _PUT = _ask("GET", "/v1/kv/shop/a"), _ask("PUT", "/v1/kv/shop/b", b"blue")
_LEASE = "/v1/leases/694d2f0c8a1b3e57"
SEEDS = [
    PACKET_END.join([_GET, _GET, _ask("GET", f"/v1/kv/{HIDDEN_KEY}")]),
    PACKET_END.join([_PUT, _PUT, _ask("PUT", f"/v1/kv/{HIDDEN_KEY}", b"blue")]),
    _PUT + _GET + _ask("DELETE", "/v1/kv/shop%2Fa", if_match='"1", "2"', idempotency_key="order-9"),
    _ask("PUT", "/v1/kv/shop/c", transfer_encoding="chunked", expect="100-continue")
    + b"2;x\r\nab\r\n0\r\nA: b\r\n\r\n",
    _ask("HEAD", "http://test/v1/kv/shop/a?consistency=linearizable", if_none_match='W/"1"', connection="close"),
    _ask("GET", "/v1/kv/shop/a?consistency=bounded&max_lag_ms=5&timeout_ms=1", slkv_token="log:1", origin=ORIGIN),
    _ask("GET", "/v1/kv?prefix=sho&limit=2"),
    _ask("GET", "/v1/kv?start=a&end=z&cursor=3.c2hvcC9h", connection="upgrade", upgrade="h2c"),
    request("OPTIONS", "/v1/kv/shop/a", origin=ORIGIN, access_control_request_method="PUT"),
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


async def _ask_both_ports(service: Service, data: bytes) -> bytes:
    outputs = [await send_packets(server, data) for server in (service.server, service.admin)]
    assert all(output.startswith(b"HTTP/1.1 ") for output in outputs if output)
    return b"".join(outputs)


check = FuzzedReplica(_ask_both_ports).check

r"""Requests to the JSON gateway, in all the forms that a client may get right or wrong.

The store has the keys `a` (YQ==), `b` (Yg==) and `\xfb\xff` (+/8=), and the lease 7.
"""

from collections.abc import Mapping
from typing import NamedTuple


class Request(NamedTuple):
    """A request. Of an endless stream, `lines` lines are read."""

    path: str
    body: str | bytes = ""
    headers: Mapping[str, str] = {}
    method: str = "POST"
    lines: int | None = None


RANGE, TXN, WATCH, KEEP_ALIVE = "/v3/kv/range", "/v3/kv/txn", "/v3/watch", "/v3/lease/keepalive"
GET_A = '{"key":"YQ=="}'

_NUMBERS = (
    *(
        "1",
        "-1",
        "-0",
        "1.0",
        "1e0",
        "10e-1",
        "0.1E+1",
        "1.5",
        "1e-1",
        "01",
        "+1",
        "1.",
        ".5",
        "1e",
        "0x1",
        "0e99",
        "1e99",
    ),
    *(
        "9223372036854775807",
        "9223372036854775808",
        "-9223372036854775808",
        "9007199254740993.0",
        "9.007199254740993e18",
    ),
    *("1.00000000000000000001", "1e999999999", "1" + "0" * 5000, "NaN", "Infinity", "-Infinity", "true", "null", "[1]"),
)
_NUMBERS_IN_TEXT = (" 1", "1 ", "", "1_0", "\\u0031", "\\u0661", "1\\n")
_BASE64 = (
    *(
        "+/8=",
        "+/8",
        "-_8=",
        "-_8",
        "+_8=",
        "-/8",
        "YQ",
        "YQ=",
        "YQ===",
        "YR==",
        "Y",
        "=",
        "====",
        "YQ==YQ==",
        "Y Q==",
        "",
    ),
    *(
        "YQ==\\n",
        "YQ\\r\\n==",
        "YQ==\\r\\n\\r\\n",
        "Y\\nQ",
        "YQ\\n\\n",
        "YWFh=",
        "YWFh====",
        "\\u0059Q==",
        "é",
        "+\\/8=",
    ),
)
_ENUMS = (
    '"DESCEND"',
    '"descend"',
    '"2"',
    "2",
    "2.0",
    "2e0",
    "2.5",
    "9",
    "-1",
    "2147483648",
    '""',
    "null",
    "true",
    "[]",
)
_TRUTHS = ("true", "false", '"true"', "1", "0", "null", "True")
_FIELDS = (
    *(
        '"keysOnly":true',
        '"keys_only":true',
        '"KeysOnly":true',
        '"keysonly":true',
        '"KEYS_ONLY":true',
        '"keys\\u005fonly":true',
    ),
    *(
        '"unknown":{"a":[1,null,{"b":1e999}]}',
        '"unknown":1,"unknown":2',
        '"unknown":NaN',
        '"":1',
        '"@type":"x"',
        '"[a.b]":1',
    ),
    *(
        '"unknown":"\\ud800"',
        '"unknown":"\\ud83d\\ude00"',
        '"unknown":"\t"',
        '"unknown":1' + "0" * 5000,
        '"unknown":{"a":1,"a":2}',
    ),
    *('"limit":1,"limit":2', '"limit":null,"limit":1', '"limit":1,"limit":null', '"limit":1,'),
    *('"keysOnly":true,"keys_only":true', '"keysOnly":null,"keys_only":true'),
)
_BODIES = (
    *(
        "",
        " \r\n\t",
        "{}",
        "null",
        "[]",
        '""',
        "1",
        "{",
        "key=YQ%3D%3D",
        "{'key':'YQ=='}",
        f"[{GET_A}]",
        f"\ufeff{GET_A}",
    ),
    *(f" {GET_A}\n", GET_A + '{"key":"Yg=="}', f"{GET_A} nonsense", f"{GET_A}}}", f"/**/{GET_A}"),
    *(GET_A.encode() + b"\xff", b'{"key":"YQ==","unknown":"\xff"}', GET_A.encode("utf-16")),
)
_TRANSACTIONS = (
    *(
        '{"success":null}',
        '{"success":[]}',
        '{"success":[null]}',
        '{"success":[{}]}',
        '{"success":{}}',
        '{"compare":[{}]}',
    ),
    '{"success":[{"requestRange":{"key":"YQ=="}}]}',
    '{"success":[{"request_put":null,"request_range":{"key":"YQ=="}}]}',
    '{"success":[{"request_txn":{},"request_range":{"key":"YQ=="}}]}',
    '{"success":[{"request_range":[]}]}',
    '{"compare":[{"key":"YQ==","target":"VERSION","version":1,"value":"MQ=="}]}',
    '{"compare":[{"key":"YQ==","target":"VERSION","version":"1","value":null}]}',
    '{"compare":[{"key":"YQ==","target":"CREATE","result":"GREATER","createRevision":0}]}',
    '{"compare":[{"key":"YQ==","target":3,"result":0,"value":"MQ"}]}',
)
_CREATE = '{"create_request":{"key":"YQ==","start_revision":1,"watch_id":5,%s}}'
_FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def _list_all(fields):
    return Request(RANGE, f'{{"key":"AA==","range_end":"AA==",{fields}}}')


def _ask_for_lease(number):
    """The response repeats the id, so it shows how the number was read."""
    return Request("/v3/lease/timetolive", f'{{"ID":{number}}}')


def _nest(levels):
    return Request(TXN, '{"success":[{"request_txn":' * levels + "{}" + "}]}" * levels)


REQUESTS = {
    "numbers": [
        *map(_ask_for_lease, _NUMBERS),
        *(_ask_for_lease(f'"{text}"') for text in (*_NUMBERS, *_NUMBERS_IN_TEXT)),
    ],
    "base64": [
        *(Request(RANGE, f'{{"key":"{text}"}}') for text in _BASE64),
        *(Request(RANGE, f'{{"key":{value}}}') for value in ("null", "1", "[97]", "{}")),
    ],
    "enums and truths": [
        *(_list_all(f'"sort_order":{value}') for value in _ENUMS),
        *(_list_all(f'"count_only":{value}') for value in _TRUTHS),
    ],
    "fields": [
        *map(_list_all, _FIELDS),
        *(Request("/v3/lease/timetolive", f'{{"{name}":8}}') for name in ("ID", "id", "Id", "iD")),
    ],
    "bodies": [*(Request(RANGE, body) for body in _BODIES), Request("/v3/lease/leases"), Request(TXN, "null")],
    "transactions": [*(Request(TXN, body) for body in _TRANSACTIONS), *map(_nest, (1, 49, 50, 51, 20_000))],
    "content types": [
        *(Request(RANGE, GET_A, {name: value})
          for name in ("Content-Type", "Accept")
          for value in ("application/json; charset=utf-8", "text/plain", "application/x-protobuf", "nonsense")),
        Request(RANGE, GET_A, _FORM),
        Request(RANGE, GET_A, {"Content-Encoding": "gzip"}),
        Request(RANGE, GET_A, {"Accept-Encoding": "gzip"}),
    ],
    "methods": [
        *(Request(RANGE, GET_A, method=method) for method in ("GET", "HEAD", "PUT", "PATCH", "DELETE", "OPTIONS")),
        Request(RANGE, GET_A, {"X-HTTP-Method-Override": "PUT"}),
        Request("/v3/unknown", method="GET"),
    ],
    "paths": [
        Request(path, GET_A)
        for path in (
            *("/v3beta/kv/range", "/v3alpha/kv/range", "/v3/kv/range/", "/v3/kv/range?key=Yg%3D%3D"),
            *("/v3/kv/%72ange", "/v3/kv%2Frange", "//v3/kv/range", "/v3//kv/range", "/v3/kv/../kv/range"),
            *("/v3/kv", "/v3/", "/v2/keys", "/v3/kv/Range", "/v3/kv/lease/leases"),
        )
    ],
    "streams": [
        *(Request(KEEP_ALIVE, body) for body in ("", "{}", '{"ID":7}{"ID":8}\n{"ID":"7"}', '[{"ID":7}]')),
        *(Request(KEEP_ALIVE, body) for body in ('{"ID":7} x', '{"ID":7},{"ID":8}', '{"ID":7}{"ID":"x"}{"ID":8}')),
        *(Request(WATCH, _CREATE % f'"filters":{filters}', lines=2) for filters in ('["NODELETE"]', '[1,"x"]', "null")),
        Request(WATCH, _CREATE % '"filters":["NOPUT"]' + '{"cancelRequest":{"watchId":"5"}}', lines=2),
        Request(WATCH, "{}" + _CREATE % '"prevKv":true', lines=2),
        Request(WATCH, _CREATE % '"fragment":false' + " nonsense", lines=2),
        Request(WATCH, '{"create_request":{"key":"Yg==","range_end":"YQ=="}}', lines=1),
    ],
    "errors": [
        Request(RANGE, '{"key":"YQ==","revision":1000}'),
        Request("/v3/kv/put", '{"key":"YQ==","lease":8}'),
        Request("/v3/kv/put", '{"key":"Yw==","ignore_value":true}'),
        *(Request("/v3/kv/put", '{"key":"YQ==","value":"%s"}' % ("AAAA" * count)) for count in (530_000, 720_000)),
        Request("/v3/kv/compaction", '{"revision":1000}'),
        Request("/v3/lease/grant", '{"ID":7,"TTL":60}'),
        Request("/v3/lease/grant", '{"TTL":"9000000001"}'),
        Request("/v3/lease/revoke", '{"ID":8}'),
        Request("/v3/auth/authenticate", '{"name":"a","password":"b"}'),
        Request("/v3/auth/authenticate", '{"name":"\\ud800"}'),
        Request("/v3/auth/authenticate", '{"name":1}'),
        Request("/v3/election/leader", '{"name":"YQ=="}'),
        *(Request(RANGE, GET_A, {"Grpc-Timeout": value}) for value in ("30S", "30", "x", "")),
    ],
}  # fmt: skip
"""By subject. None of them changes the store."""

ONLY_WE_ACCEPT = [
    _ask_for_lease('"01"'),
    *(Request(RANGE, f'{{"key":"{text}"}}')
      for text in ("+_8=", "-/8", "YQ=", "YQ==\\n", "YQ\\r\\n==", "YQ\\n\\n", "YWFh=", "YWFh====")),
    *map(_list_all, ('"unknown":NaN', '"unknown":"\\ud800"', '"keysOnly":null,"keys_only":true')),
    *map(_list_all, ('"limit":1,"limit":2', '"limit":null,"limit":1', '"limit":1,"limit":null')),
    Request(RANGE, b'{"key":"YQ==","unknown":"\xff"}'),
    *(Request(RANGE, GET_A, {name: "Bearer TOKEN"})
      for name in ("Authorization", "Grpc-Metadata-Token", "Grpc-Metadata-Authorization")),
]  # fmt: skip
"""Mistakes that etcd refuses. Programs that were written for a store may rely on them."""

ONLY_WE_REFUSE = [
    _nest(51),
    Request(KEEP_ALIVE, '[{"ID":7}]'),
    Request(KEEP_ALIVE, '{"ID":7}{"ID":"x"}{"ID":8}'),
]
"""protobuf's parser for Python stops at 100 levels of messages. etcd drops a stream's malformed message in silence."""

TOKEN_HEADERS = [
    {},
    *(
        {name: value}
        for name in ("Authorization", "Grpc-Metadata-Token", "Grpc-Metadata-Authorization", "Token")
        for value in ("TOKEN", "Bearer TOKEN", "wrong")
    ),
    {"Grpc-Metadata-Token": "TOKEN", "Authorization": "wrong"},
    {"Grpc-Metadata-Token": "wrong", "Authorization": "TOKEN"},
]
"""`TOKEN` stands for the result of `Authenticate`."""

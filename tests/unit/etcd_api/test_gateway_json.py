"""The gateway's JSON, with protobuf's own converter as the reference."""

import json

import pytest
from google.protobuf.json_format import MessageToDict
from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from sharedlogkv_replica.etcd_api.gateway.json_mapping import MAX_VALUES, parse_requests, render_response
from sharedlogkv_replica.grpc_server.status import INVALID_ARGUMENT, StatusError

_NUMBERS = st.integers(-(2**63), 2**63 - 1)
_BYTES = st.binary(max_size=5) | st.sampled_from([bytes(9000), b"\xfb\xff" * 10_000])
_KEYS = st.builds(pb.KeyValue, key=_BYTES, value=_BYTES, lease=_NUMBERS)
_HEADERS = st.none() | st.builds(pb.ResponseHeader, cluster_id=st.integers(0, 2**64 - 1))
_RANGES = st.builds(pb.RangeResponse, header=_HEADERS, kvs=st.lists(_KEYS, max_size=3), more=st.booleans())


def _transactions(inner):
    steps = st.builds(pb.ResponseOp, response_range=_RANGES) | st.builds(pb.ResponseOp, response_txn=inner)
    return st.builds(pb.TxnResponse, header=_HEADERS, succeeded=st.booleans(), responses=st.lists(steps, max_size=2))


_EVENTS = st.builds(pb.Event, type=st.sampled_from(["PUT", "DELETE"]), kv=_KEYS, prev_kv=st.none() | _KEYS)
_RESPONSES = st.one_of(
    _RANGES,
    _transactions(_transactions(st.just(pb.TxnResponse()))),
    st.builds(
        pb.WatchResponse, watch_id=_NUMBERS, cancel_reason=st.text(max_size=3), events=st.lists(_EVENTS, max_size=3)
    ),
    st.builds(pb.LeaseTimeToLiveResponse, TTL=_NUMBERS, keys=st.lists(_BYTES, max_size=3)),
)


@settings(max_examples=50, deadline=None)
@given(_RESPONSES, st.sampled_from([97, 10_000, 1 << 20]))
def test_a_response_in_any_parts_becomes_the_json_of_protobuf(response, part_bytes):
    encoded = response.SerializeToString()
    parts = (encoded[start : start + part_bytes] for start in range(0, len(encoded), part_bytes))
    text = b"".join(render_response(type(response), len(encoded), parts))
    assert json.loads(text) == MessageToDict(response, preserving_proto_field_name=True)


def test_a_response_may_be_nested_deeper_than_protobuf_parses():
    response = pb.TxnResponse()
    innermost = response
    for _ in range(50):
        innermost = innermost.responses.add().response_txn
    innermost.header.revision = 1
    encoded = response.SerializeToString()
    text = b"".join(render_response(pb.TxnResponse, len(encoded), iter([encoded])))
    assert json.loads(text) == MessageToDict(response, preserving_proto_field_name=True)


def parse(body, kind=pb.RangeRequest):
    return [kind.FromString(each) for each in parse_requests(body.encode(), kind)]


@pytest.mark.parametrize("has_schema_names", [False, True])
def test_a_request_may_have_either_spelling(has_schema_names):
    request = pb.TxnRequest(
        compare=[{"key": b"\xfb\xff", "target": "MOD", "mod_revision": 0, "range_end": b"z"}],
        success=[{"request_txn": {}}, {"request_put": {"key": b"a", "lease": -(2**63), "prev_kv": True}}],
    )
    text = json.dumps(MessageToDict(request, preserving_proto_field_name=has_schema_names))
    assert parse(text, pb.TxnRequest) == [request]


@pytest.mark.parametrize(
    ("body", "fields"),
    [
        ('{"key":"-_8"}', {"key": b"\xfb\xff"}),
        ('{"key":"+/8=\\n"}', {"key": b"\xfb\xff"}),
        ('{"limit":5,"revision":"-6","min_mod_revision":7.0}', {"limit": 5, "revision": -6, "min_mod_revision": 7}),
        ('{"limit":9007199254740993.0,"revision":"12e2"}', {"limit": 9007199254740993, "revision": 1200}),
        ('{"limit":0e99999999999} nonsense', {}),
        ('{"sort_order":2,"sort_target":"MOD"}', {"sort_order": "DESCEND", "sort_target": "MOD"}),
        ('{"sort_order":"\\ud800","sort_target":"MOD\\u0000"}', {}),
        ('{"sort_order":"sideways","key":null,"colour":{"a":[1]}}', {}),
    ],
)
def test_a_request_may_have_the_forms_that_etcd_accepts(body, fields):
    assert parse(body) == [pb.RangeRequest(**fields)]


def test_the_last_value_of_a_repeated_field_counts():
    assert parse('{"limit":1,"key":"YQ==","limit":2,"key":"YQ=="}') == [pb.RangeRequest(key=b"a", limit=2)]


def test_a_body_may_have_any_number_of_messages():
    assert parse(" \n") == []
    assert [each.limit for each in parse('{"limit":1}{"limit":2}\r\n {"limit":3}\n')] == [1, 2, 3]


_MALFORMED = {
    "text for base64": ('{"success":[{"request_put":{"key":"my key!"}}]}', "key must be a string in base64"),
    "number for base64": ('{"compare":[{"key":1234}]}', "key must be a string in base64"),
    "fraction": ('{"compare":[{"version":1.5}]}', "version must be an integer"),
    "tiny fraction": ('{"compare":[{"lease":1.00000000000000000001}]}', "lease must be an integer"),
    "large exponent": ('{"compare":[{"lease":1e999999999}]}', "lease is out of range"),
    "huge exponent": ('{"compare":[{"lease":1e%s}]}' % ("9" * 30), "lease must be an integer"),
    "second message": ('{}{"compare":1}', "compare must be an array"),
    "truth for a number": ('{"compare":[{"version":true}]}', "version must be an integer"),
    "large number": ('{"compare":[{"version":"9223372036854775808"}]}', "out of range"),
    "text for a truth": ('{"success":[{"request_put":{"prev_kv":"false"}}]}', "prev_kv must be true or false"),
    "two of a oneof": ('{"compare":[{"version":1,"value":""}]}', "target_union of a Compare is set twice"),
    "both spellings": ('{"compare":[{"range_end":"","rangeEnd":""}]}', "range_end of a Compare is set twice"),
    "repeated member": ('{"compare":[{"version":1}],"compare":[]}', "'compare' is set twice"),
    "two bounds": ('{"compare":[{"result":"GREATER","version":1,"result":"LESS","version":5}]}', "'result' is set"),
    "repeated as null": ('{"compare":[{"version":1}],"compare":null}', "'compare' is set twice"),
    "object for an array": ('{"compare":{}}', "compare must be an array"),
    "array": ("[]", "a TxnRequest must be an object"),
    "cut": ('{"compare":', "Expecting value"),
    "deep arrays": ("[" * 50_000, "nested too deeply"),
    "deep messages": ('{"success":[{"request_txn":' * 60 + "{}" + "}]}" * 60, "nested too deeply"),
    "many values": ('{"compare":[' + "{}," * MAX_VALUES + "{}]}", "request is too large"),
}


@pytest.mark.parametrize("case", _MALFORMED)
def test_a_malformed_request_is_refused_with_its_fault(case):
    body, text = _MALFORMED[case]
    with pytest.raises(StatusError, match=text) as refusal:
        parse(body, pb.TxnRequest)
    assert refusal.value.code == INVALID_ARGUMENT

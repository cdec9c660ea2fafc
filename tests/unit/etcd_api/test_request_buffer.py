"""The ends of the JSON objects in a body that arrives in parts."""

import json

import pytest

from sharedlogkv_replica.etcd_api.gateway.request_buffer import RequestBuffer
from sharedlogkv_replica.grpc_server.status import StatusError

OBJECTS = [json.dumps(each).encode() for each in ({}, {"a": {"b": [{}]}}, {"}": '\\"{'}, {"a": "\\"})]


def test_an_object_is_complete_with_its_last_byte():
    buffer = RequestBuffer(waits_for_end=False)
    for text in OBJECTS:
        taken = []
        for byte in text:
            buffer.add(bytes([byte]))
            taken.append(buffer.take(100))
        assert taken == [b""] * (len(text) - 1) + [text]
    buffer.end()
    assert (buffer.take(100), buffer.size_bytes) == (None, 0)


@pytest.mark.parametrize("start", [b"\n".join(OBJECTS) + b"\n", b"[1]", b'"a"}'])
def test_all_before_an_incomplete_object_is_passed_on(start):
    buffer = RequestBuffer(waits_for_end=False)
    buffer.add(start + b'{"a":{}')
    assert (buffer.take(100), buffer.take(100), buffer.is_incomplete) == (start, b"", True)
    buffer.end()
    assert buffer.take(100) == b'{"a":{}'


def test_an_object_is_refused_before_it_is_complete():
    buffer = RequestBuffer(waits_for_end=False)
    buffer.add(b'{"a":"' + bytes(100))
    with pytest.raises(StatusError, match="larger than 100 bytes"):
        buffer.take(100)

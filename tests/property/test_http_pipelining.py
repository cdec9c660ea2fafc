"""Responses are the same, and in order, for every way to split the bytes of the requests."""

import asyncio
import itertools
import re

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.records import Entry
from sharedlogkv_replica.log.memory import MemoryLog
from sharedlogkv_replica.ports.limits import Limits
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.app import build_app
from tests.support.replica.http import request
from tests.support.replica.transport import RecordingTransport

CHUNKED = b"PUT /v1/kv/chunked HTTP/1.1\r\nHost: t\r\nTransfer-Encoding: chunked\r\n\r\n%b0\r\n\r\n"

REQUESTS = st.one_of(
    st.sampled_from(
        [
            request("GET", "/v1/kv/present"),
            request("GET", "/v1/kv/present", user_agent="test", accept="*/*"),
            request("GET", "/v1/kv/present", connection="keep-alive"),
            request("HEAD", "/v1/kv/present"),
            request("GET", "/v1/kv/missing"),
            request("GET", "/v1/kv/%70resent"),
            request("GET", "/v1/kv/present?consistency=eventual"),
            request("GET", "/v1/kv/present", if_none_match='"0"'),
            request("GET", "/v1/kv?prefix=present"),
            request("GET", "/v1/kv/present", upgrade="h2c", connection="upgrade"),
            request("PUT", "/v1/kv/up", body=b"graded", upgrade="h2c", connection="upgrade"),
            request("DELETE", "/v1/kv/other"),
            request("POST", "/v1/kv/present"),
            request("GET", "/nowhere"),
            b"\r\n" + request("GET", "/v1/kv/present"),
            b"GET /v1/kv/present HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
        ]
    ),
    st.binary(max_size=300).map(lambda body: request("PUT", "/v1/kv/written", body=body)),
    st.builds(  # writes to different keys, which run concurrently
        lambda n, body: request("PUT", f"/v1/kv/written-{n}", body=body), st.integers(0, 3), st.binary(max_size=30)
    ),
    st.lists(st.binary(min_size=1, max_size=40), max_size=5).map(
        lambda chunks: CHUNKED % b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in chunks)
    ),
)
UNANSWERED = (b"", b"GET /v1/kv/pre")
LAST = st.sampled_from([*UNANSWERED, request("GET", "/v1/kv/present", connection="close"), b"NONSENSE\r\n\r\n"])


def comparable(output: bytes) -> bytes:
    """Return `output` without the fields that depend on timing: dates, times and the map's progress."""
    output = re.sub(rb'Date: [^\r]*\r\n|"time":"[^"]*"', b"", output)
    return re.sub(rb'SLKV-Token: [^\r]*\r\n|Content-Length: \d+\r\n\r\n\{"revision":\d+', b"", output)


async def answers(pieces: list[bytes], *, expected: int, settle: bool) -> tuple[bytes, bool]:
    """Return `expected` responses to the pieces, and whether the connection ended. `settle` adds pauses."""
    await asyncio.sleep(1)  # virtual time begins at 0, which the cache of response headers takes for "never"
    broker = MemoryBroker()
    broker.append([Entry(b"present", b"value")])
    app = build_app(MemoryLog(broker), limits=Limits(pipelined_requests=3), read_timeout_seconds=5)
    replica = app.replica
    work = asyncio.create_task(replica.run())
    try:
        await eventually(lambda: replica.readiness.ready)
        connection = app.data.connect()
        transport = RecordingTransport(connection)
        for piece in pieces:
            await eventually(transport.is_reading)
            if transport.ended:
                break
            connection.data_received(piece)
            if settle:
                await asyncio.sleep(0)
        await eventually(lambda: transport.output.count(b"HTTP/1.1 ") >= expected)
        return comparable(transport.output), transport.ended
    finally:
        work.cancel()
        await asyncio.wait([work])


def cut(data: bytes, places: list[int]) -> list[bytes]:
    """Split `data` into pieces."""
    borders = sorted({place % (len(data) + 1) for place in places} | {0, len(data)})
    return [data[start:end] for start, end in itertools.pairwise(borders)]


@settings(max_examples=80)
@given(
    requests=st.lists(REQUESTS, min_size=1, max_size=12),
    last=LAST,
    places=st.lists(st.integers(0, 10_000), max_size=12),
    settle=st.booleans(),
)
def test_responses_do_not_depend_on_how_the_input_is_split(
    requests: list[bytes], last: bytes, places: list[int], settle: bool
) -> None:
    data = b"".join(requests) + last
    answered_last = last not in UNANSWERED
    expected = len(requests) + answered_last
    one_by_one, ended = virtual_time.run(answers([*requests, last], expected=expected, settle=True))
    assert (one_by_one.count(b"HTTP/1.1 "), ended) == (expected, answered_last)
    assert virtual_time.run(answers(cut(data, places), expected=expected, settle=settle)) == (one_by_one, ended)


@settings(max_examples=25)
@given(requests=st.lists(REQUESTS, min_size=1, max_size=3), last=LAST)
def test_responses_are_the_same_if_the_input_arrives_byte_by_byte(requests: list[bytes], last: bytes) -> None:
    data = b"".join(requests) + last
    expected = len(requests) + (last not in UNANSWERED)
    whole = virtual_time.run(answers([data], expected=expected, settle=True))
    single = [data[index : index + 1] for index in range(len(data))]
    assert virtual_time.run(answers(single, expected=expected, settle=False)) == whole

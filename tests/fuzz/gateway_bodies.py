"""Fuzz target: path and JSON of one request to etcd's gateway. The first line is the path."""

import json

from google.protobuf.json_format import MessageToDict

from tests.fuzz.etcd_examples import EXAMPLES
from tests.fuzz.replica import FuzzedReplica, send_packets
from tests.support.replica.access import token_of
from tests.support.replica.http import Service, request

SHORT_RUN_INPUTS = 3000
SEEDS = [
    "\n".join([method.gateway_path, *(json.dumps(MessageToDict(each)) for each in requests)]).encode()
    for method, requests in EXAMPLES
]


async def _ask(service: Service, data: bytes) -> bytes:
    path, _, body = data.partition(b"\n")
    output = await send_packets(
        service.etcd, request("POST", path.decode("latin-1"), body=body, authorization=token_of("shop"))
    )
    assert b"application/problem+json" not in output
    return output


check = FuzzedReplica(_ask).check

"""Fuzz target: the frames of one HTTP/2 connection after its preface, to gRPC and the gateway of a replica."""

import gzip
import json

import h2.connection
from google.protobuf.json_format import MessageToDict

from sharedlogkv_replica.grpc_server.header_filter import PREFACE
from tests.fuzz.etcd_examples import EXAMPLES
from tests.fuzz.replica import PACKET_END, FuzzedReplica, send_packets
from tests.support.replica.access import token_of
from tests.support.replica.http import Service
from tests.support.replica.scripted_grpc import frame

SHORT_RUN_INPUTS = 3000
_NO_SETTINGS = b"\0\0\0\4\0\0\0\0\0"


def _build_seed(path: str, body: bytes, *, encoding: str = "identity", is_cancelled: bool = False) -> bytes:
    content_type = "application/json" if path.startswith("/v3/") else "application/grpc"
    client = h2.connection.H2Connection()
    client.initiate_connection()
    client.clear_outbound_data_buffer()  # its settings have the bytes of `PACKET_END`
    fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "test:2379", "te": "trailers"}
    fields |= {"content-type": content_type, "grpc-timeout": "5S", "grpc-encoding": encoding}
    client.send_headers(1, [*fields.items(), ("authorization", token_of("shop")), ("hasleader", "true")])
    if is_cancelled:
        client.send_data(1, body[:3])
        body = body[3:]
    first_packet = _NO_SETTINGS + client.data_to_send()
    client.send_data(1, body, end_stream=not is_cancelled)
    client.ping(bytes(8))
    client.increment_flow_control_window(1000, 1)
    if is_cancelled:
        client.reset_stream(1)
    return first_packet + PACKET_END + client.data_to_send()


_BODIES = [(method.path, [each.SerializeToString() for each in requests]) for method, requests in EXAMPLES]
_JSON_BODIES = [
    (method.gateway_path, "".join(json.dumps(MessageToDict(each)) for each in requests).encode())
    for method, requests in EXAMPLES
]
SEEDS = [
    *(_build_seed(path, body, is_cancelled=bool(number % 2)) for number, (path, body) in enumerate(_JSON_BODIES)),
    *(_build_seed(path, b"".join(map(frame, messages))) for path, messages in _BODIES),
    *(_build_seed(path, frame(messages[0]), is_cancelled=True) for path, messages in _BODIES[::3]),
    _build_seed(_BODIES[1][0], frame(gzip.compress(_BODIES[1][1][0], mtime=0), 1), encoding="gzip"),
    _build_seed(_BODIES[2][0], frame(bytes(100_000))[:20], is_cancelled=True),
]


async def _ask(service: Service, data: bytes) -> bytes:
    return await send_packets(service.etcd, PREFACE + data)


check = FuzzedReplica(_ask).check

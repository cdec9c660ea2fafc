"""Fuzz target: a WebSocket to etcd's gateway. The first line is the path, and the rest are the client's frames."""

import json

from google.protobuf.json_format import MessageToDict

from tests.fuzz.etcd_examples import EXAMPLES
from tests.fuzz.replica import PACKET_END, FuzzedReplica, send_packets
from tests.support.replica.access import token_of
from tests.support.replica.http import Service
from tests.support.replica.websocket import build_frame, build_handshake

SHORT_RUN_INPUTS = 1500
_PING, _CLOSE = build_frame(b"ping", 0x89), build_frame(b"\x03\xe8", 0x88)


def _build_seed(path: str, messages: list[bytes]) -> bytes:
    first = build_frame(messages[0][:3], 0x01) + _PING + build_frame(messages[0][3:], 0x80)
    return path.encode() + b"\n" + PACKET_END.join([first, *map(build_frame, messages[1:]), _CLOSE])


SEEDS = [
    _build_seed(method.gateway_path, [json.dumps(MessageToDict(each)).encode() for each in requests])
    for method, requests in EXAMPLES
]


async def _ask(service: Service, data: bytes) -> bytes:
    path, _, frames = data.partition(b"\n")
    handshake = build_handshake(path.decode("latin-1"), sec_websocket_protocol=f"Bearer, {token_of('shop')}")
    return await send_packets(service.etcd, handshake + PACKET_END + frames)


check = FuzzedReplica(_ask).check

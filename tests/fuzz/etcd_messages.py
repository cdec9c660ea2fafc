"""Fuzz target: the messages of one call, through the handlers of etcd's API. The first byte chooses the method."""

import asyncio

from sharedlogkv_replica.grpc_server.call import CallContext
from tests.fuzz.etcd_examples import EXAMPLES
from tests.fuzz.replica import PACKET_END, FuzzedReplica
from tests.support.replica.access import token_of
from tests.support.replica.etcd import METHODS
from tests.support.replica.http import Service
from tests.support.replica.memory_call import MemoryCall

SHORT_RUN_INPUTS = 3000
_PATHS = [method.path for method in METHODS.values()]
_TURNS = 20
SEEDS = [
    bytes([_PATHS.index(method.path)]) + PACKET_END.join(each.SerializeToString() for each in requests)
    for method, requests in EXAMPLES
]


async def _ask(service: Service, data: bytes) -> bytes:
    context = CallContext(service.etcd.api, service.etcd.state.transfers, service.etcd.state.limits)
    client = MemoryCall(context, _PATHS[data[0] % len(_PATHS) if data else 0], token=token_of("shop"))
    for message in data[1:].split(PACKET_END) if client.call.route.client_streams else [data[1:]]:
        client.send(message)
    client.half_close()
    for _ in range(_TURNS):
        if client.status is None:
            await asyncio.sleep(0)
    client.cancel()
    return b"".join(client.messages)


check = FuzzedReplica(_ask).check

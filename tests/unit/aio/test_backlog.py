"""A port on uvloop accepts a burst of clients in a few turns of the loop."""

import asyncio
import socket
import struct
from contextlib import ExitStack, suppress

import pytest
import uvloop

from sharedlogkv_replica.aio.backlog import CONNECTIONS_PER_TURN
from sharedlogkv_replica.aio.listener import Listener

CLIENTS = 3 * CONNECTIONS_PER_TURN


class Member(asyncio.Protocol):
    """A connection that only joins and leaves its listener."""

    def __init__(self, listener):
        self.listener = listener

    def connection_made(self, transport):
        self.transport = transport
        self.listener.add(self)

    def connection_lost(self, _):
        self.listener.discard(self)

    def abort(self):
        self.transport.abort()


def run_with_burst(check):
    """Await `check(listener, clients)` while all clients are in the backlog. The loop must report no error."""
    errors = []

    async def main():
        asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
        listener = Listener()
        await listener.listen(lambda: Member(listener), "127.0.0.1", 0, None)
        with ExitStack() as stack:
            address = "127.0.0.1", listener.port
            try:
                await check(listener, [stack.enter_context(socket.create_connection(address)) for _ in range(CLIENTS)])
            finally:
                listener.close()
                await listener.await_gone(timeout_seconds=0)

    uvloop.run(main())
    assert errors == []


async def pass_turns(count):
    for _ in range(count):
        await asyncio.sleep(0)


def test_a_burst_is_accepted_in_a_few_turns_and_without_nagles_delay():
    async def check(listener, _):
        await pass_turns(8)
        sockets = [member.transport.get_extra_info("socket") for member in listener]
        assert len(sockets) == CLIENTS
        assert all(each.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY) for each in sockets)

    run_with_burst(check)


def test_clients_that_were_reset_in_the_backlog_leave_nothing_behind():
    async def check(listener, clients):
        for client in clients[::2]:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            client.close()
        await pass_turns(2 * CLIENTS)
        assert len(listener) == CLIENTS // 2

    run_with_burst(check)


@pytest.mark.parametrize("turns", range(4))
def test_a_port_that_closes_during_a_burst_leaves_no_client_waiting(turns):
    async def check(listener, clients):
        address = "127.0.0.1", listener.port
        await pass_turns(turns)
        listener.close()
        await pass_turns(2)
        await listener.await_gone(timeout_seconds=0)
        for client in clients:
            with suppress(ConnectionResetError):
                assert client.recv(1) == b""
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)

    run_with_burst(check)

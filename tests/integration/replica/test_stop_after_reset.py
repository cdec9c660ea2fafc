"""A replica stops cleanly on uvloop, as its program does, and on asyncio's loop, as in the tests of the clients."""

import asyncio
import socket

import pytest
import uvloop

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import LOOPBACK, request, serving


@pytest.mark.parametrize("run", [uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def test_a_server_stops_although_a_watcher_has_just_closed_its_socket(run):
    async def main():
        async with serving(write_mode=WriteMode.LEADER) as replica:
            with socket.create_connection((LOOPBACK, replica.server.port)) as watcher:
                watcher.sendall(request("GET", "/v1/watch?prefix=a"))
                watcher.setblocking(False)
                answer = b""
                while not answer.endswith(b"\n\r\n") or b"revision" not in answer:  # until the first progress line
                    answer += await asyncio.wait_for(asyncio.get_running_loop().sock_recv(watcher, 4096), 30)
            assert answer.startswith(b"HTTP/1.1 200")
            await replica.server.stop(timeout_seconds=30)  # the loop has had no turn in which to notice the close
            assert list(replica.server._connections) == []

    run(main())

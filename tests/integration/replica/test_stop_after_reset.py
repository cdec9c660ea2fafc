"""A replica stops after a connection reset, on uvloop and on asyncio's event loop."""

import asyncio
import socket

import pytest
import uvloop

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.support.replica.http import LOOPBACK, request, serving


@pytest.mark.parametrize("run", [uvloop.run, asyncio.run], ids=["uvloop", "asyncio"])
def test_stopping_does_not_raise_if_a_watcher_has_just_closed_its_socket(run):
    async def main():
        async with serving(write_mode=WriteMode.LEADER) as replica:
            with socket.create_connection((LOOPBACK, replica.server.port)) as watcher:
                watcher.sendall(request("GET", "/v1/watch?prefix=a"))
                watcher.setblocking(False)
                answer = b""
                while not (b"revision" in answer and answer.endswith(b"\n\r\n")):  # a whole chunk with a progress line
                    data = await asyncio.wait_for(asyncio.get_running_loop().sock_recv(watcher, 4096), 30)
                    assert data, f"the server closed the connection after {answer!r}"
                    answer += data
            assert answer.startswith(b"HTTP/1.1 200")
            # Nothing was awaited since the close, so the server still writes to the socket, which causes a reset.
            await replica.server.stop(timeout_seconds=30)
            assert list(replica.server._connections) == []

    run(main())

"""Accepts the connections that uvloop leaves in the backlog of a port.

uvloop accepts one connection in each turn of the loop. An overloaded replica has few turns a second, so clients that
connect at the same time would time out in the backlog.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Final

CONNECTIONS_PER_TURN: Final = 16
"""The limit keeps a turn short while thousands of clients connect."""


class BacklogDrainer:
    """Accepts more connections whenever the loop has accepted one.

    Args:
        connect: creates the protocol of a new connection.
    """

    def __init__(self, connect: Callable[[], asyncio.Protocol]) -> None:
        self._connect = connect
        self._listening: list[socket.socket] = []
        self._tasks: set[asyncio.Task[None]] = set()

    def attach(self, server: asyncio.Server) -> None:
        """Accept from the sockets of `server`, until `close` is called."""
        self._listening = [listening.dup() for listening in server.sockets]
        for listening in self._listening:
            listening.setblocking(False)  # it takes no keyword

    def connect_and_drain(self) -> asyncio.Protocol:
        """Return the protocol for the loop's connection, and accept those behind it. This is the server's factory."""
        for listening in self._listening:
            for _ in range(CONNECTIONS_PER_TURN - 1):
                try:
                    connection, _ = listening.accept()
                except OSError:  # Usually the backlog is empty. The loop handles a lack of file descriptors.
                    break
                task = asyncio.create_task(self._serve(connection))
                self._tasks.add(task)
                task.add_done_callback(self._tasks.discard)
        return self._connect()

    async def _serve(self, connection: socket.socket) -> None:
        if not self._listening:  # the port was closed meanwhile
            connection.close()
            return
        try:
            await asyncio.get_running_loop().connect_accepted_socket(self._connect, connection)
        except OSError:  # the client has left
            connection.close()

    def close(self) -> None:
        """Release the port; idempotent."""
        while self._listening:
            self._listening.pop().close()

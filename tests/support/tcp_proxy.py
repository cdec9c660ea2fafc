"""A TCP proxy between a client and a broker or a replica. It loses, holds back, cuts or damages what they send.

`lose_answers_to` attributes each answer to the latest request of its connection. This is exact for the replica's
writer, which has one request in flight. It is nearly exact for a consumer, which sends little besides Fetch.
"""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Final

# Kafka's API keys. Source: the Kafka protocol guide, "API Keys".
PRODUCE: Final = 0
FETCH: Final = 1


@dataclass(eq=False)
class _Passage:
    """One connection through the proxy, with its held data."""

    to_client: asyncio.StreamWriter
    to_server: asyncio.StreamWriter
    held: list[bytes] = field(default_factory=list)
    late_answers: bytearray = field(default_factory=bytearray)
    holds: bool = False
    is_frozen: bool = False
    request: int = -1
    tasks: list["asyncio.Task[None]"] = field(default_factory=list)


class TcpProxy:
    """Forwards connections to several servers. It has a port for each server. Use `tcp_proxy` to create it.

    Attributes:
        hold_requests: while True, the proxy holds all data from clients. A connection that has sent data meanwhile
            stays held, also after the client has closed it. `deliver_held` delivers the data.
        lose_answers_to: number of a request (API key) whose answers are dropped; None to drop none.
        connections_to_spare: number of further connections that get these answers nevertheless.
        answers_to_cut: number of answers still to drop, each by closing its connection. Works with any protocol.
        is_closing: while True, the proxy closes each new connection at once.
        connections_to_freeze: number of new connections whose data is still to be dropped.
        lost_answers: number of dropped answers.
        damaged_answers: number of answers with a damaged byte.
    """

    def __init__(self) -> None:
        self._servers: dict[tuple[str, int], asyncio.Server] = {}
        self._passages: list[_Passage] = []
        self.hold_requests = False
        self.lose_answers_to: int | None = None
        self.connections_to_spare = 0
        self._spared: list[_Passage] = []
        self.answers_to_cut = 0
        self.is_closing = False
        self.connections_to_freeze = 0
        self.lost_answers = 0
        self.damaged_answers = 0
        self._replacements: dict[bytes, bytes] = {}  # in answers
        self._damaged_word = b""
        self._is_damage_lasting = False

    @property
    def accepted_connections(self) -> int:
        """Number of all connections that were forwarded."""
        return len(self._passages)

    @property
    def open_connections(self) -> int:
        """Number of the connections that still lead to a server."""
        return sum(not passage.to_server.is_closing() for passage in self._passages)

    @property
    def held_bytes(self) -> int:
        """Size of the held data from clients."""
        return sum(len(chunk) for passage in self._passages for chunk in passage.held)

    @property
    def late_answer_bytes(self) -> int:
        """Size of the server's answers to held data that was delivered later."""
        return sum(len(passage.late_answers) for passage in self._passages)

    def deliver_held(self) -> None:
        """Deliver the held data to the server. The client may have closed its connection."""
        for passage in self._passages:
            for chunk in passage.held:
                passage.to_server.write(chunk)
            passage.held.clear()

    def freeze(self) -> None:
        """Drop all further data of the existing connections, without closing them. New connections work."""
        for passage in self._passages:
            passage.is_frozen = True

    def cut(self) -> None:
        """Break all connections without held data."""
        for passage in self._passages:
            if not passage.holds:
                passage.to_client.transport.abort()
                passage.to_server.transport.abort()

    def damage(self, word: bytes, *, is_lasting: bool = False) -> None:
        """Change the last byte of `word` in the next answer that contains it, or in each one until `end_damage`."""
        self._damaged_word, self._is_damage_lasting = word, is_lasting

    def end_damage(self) -> None:
        """Damage no further answer."""
        self._damaged_word = b""

    def replace_port(self, host: str, port: int, new: int) -> None:
        """Replace the port of the broker `host:port` in all answers, so that clients connect to this proxy again."""
        self._replacements[host.encode() + port.to_bytes(4, "big")] = host.encode() + new.to_bytes(4, "big")

    async def port_to(self, host: str, port: int) -> int:
        """Return the port on 127.0.0.1 that forwards to the server at `host:port`."""
        server = self._servers.get((host, port))
        if server is None:
            server = await self.forward(socket.create_server(("127.0.0.1", 0)), host, port)
        return int(server.sockets[0].getsockname()[1])

    async def forward(self, listener: socket.socket, host: str, port: int) -> asyncio.Server:
        """Forward the connections to `listener` to the server at `host:port`."""

        async def accept(from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
            if self.is_closing:
                to_client.close()
                return
            from_server, to_server = await asyncio.open_connection(host, port)
            passage = _Passage(to_client, to_server, is_frozen=self.connections_to_freeze > 0)
            self.connections_to_freeze -= passage.is_frozen
            self._passages.append(passage)
            passage.tasks = [
                asyncio.create_task(self._forward_requests(from_client, passage)),
                asyncio.create_task(self._forward_answers(from_server, passage)),
            ]

        server = self._servers[host, port] = await asyncio.start_server(accept, sock=listener)
        return server

    async def _forward_requests(self, source: asyncio.StreamReader, passage: _Passage) -> None:
        with contextlib.suppress(ConnectionError):
            while chunk := await source.read(1 << 20):
                passage.request = int.from_bytes(chunk[4:6], "big")  # behind the length of the request
                if passage.is_frozen:
                    continue
                if self.hold_requests or passage.holds:
                    passage.holds = True
                    passage.held.append(chunk)
                else:
                    passage.to_server.write(chunk)
        if not passage.holds:
            passage.to_server.close()

    def _spares(self, passage: "_Passage") -> bool:
        if self.connections_to_spare and not any(each is passage for each in self._spared):
            self.connections_to_spare -= 1
            self._spared.append(passage)
        return any(each is passage for each in self._spared)

    async def _forward_answers(self, source: asyncio.StreamReader, passage: _Passage) -> None:
        with contextlib.suppress(ConnectionError):
            while chunk := await source.read(1 << 20):
                if passage.is_frozen:
                    continue
                if passage.holds:
                    passage.late_answers += chunk
                elif passage.request == self.lose_answers_to and not self._spares(passage):
                    self.lost_answers += 1
                elif self.answers_to_cut:
                    self.answers_to_cut -= 1
                    self.lost_answers += 1
                    break
                else:
                    passage.to_client.write(self._change(chunk))
        passage.to_client.close()

    def _change(self, answer: bytes) -> bytes:
        for old, new in self._replacements.items():
            answer = answer.replace(old, new)
        word = self._damaged_word
        if word and word in answer:
            if not self._is_damage_lasting:
                self.end_damage()
            self.damaged_answers += 1
            answer = answer.replace(word, word[:-1] + bytes([word[-1] ^ 1]), 1)
        return answer

    async def close(self) -> None:
        """Break all connections, and close all ports."""
        for server in self._servers.values():
            server.close()
        for passage in self._passages:
            passage.to_client.transport.abort()
            passage.to_server.transport.abort()
            await asyncio.gather(*passage.tasks)
        for server in self._servers.values():
            await server.wait_closed()


@contextlib.asynccontextmanager
async def tcp_proxy() -> AsyncIterator[TcpProxy]:
    """Yield a proxy. It is closed at the end of the block."""
    proxy = TcpProxy()
    try:
        yield proxy
    finally:
        await proxy.close()

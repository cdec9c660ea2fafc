"""Clients that ask one replica for long work over TLS. They read the answers, but do not decode them."""

import asyncio
import contextlib
import re
import socket
import ssl
from collections.abc import AsyncIterator, Sequence
from typing import Final

import aiohttp

from tests.bench.errors import BenchError

PAGE_ITEMS: Final = 1000
_CURSOR: Final = re.compile(rb'"cursor":"(.*?)"')
_TRANSACTION_PUTS: Final = 100
_OPENING_AT_ONCE: Final = 200


class HeavyClients:
    """Each method raises `BenchError` if a request is refused.

    Attributes:
        session: The connections. The owner closes it.
    """

    def __init__(self, port: int, context: ssl.SSLContext) -> None:
        self._port = port
        self._context = context
        connector = aiohttp.TCPConnector(ssl=context, limit=0, keepalive_timeout=60)
        self.session = aiohttp.ClientSession(f"https://127.0.0.1:{port}", connector=connector)

    async def ask(self, method: str, target: str, body: bytes | None = None) -> bytes:
        """Send one request, and return the body of its answer."""
        async with self.session.request(method, target, data=body) as response:
            answer = await response.read()
        if not response.ok:
            raise BenchError(f"{method} {target} got {response.status}: {answer.decode(errors='replace')}")
        return answer

    async def read_pages(self, target: str, *, items: int, clients: int = 1) -> None:
        """Let each client read this many items of a list. `target` ends with `?` or `&`."""

        async def read() -> None:
            cursor = ""
            for _ in range(items // PAGE_ITEMS):
                found = _CURSOR.search((await self.ask("GET", f"{target}limit={PAGE_ITEMS}{cursor}"))[-200:])
                cursor = f"&cursor={found[1].decode()}" if found else ""

        await asyncio.gather(*(read() for _ in range(clients)))

    async def transact(self, operations: Sequence[object]) -> int:
        """Carry out a transaction, and return its revision."""
        async with self.session.post("/v1/txn", json={"then": operations}) as response:
            if not response.ok:
                raise BenchError(f"a transaction got {response.status}: {await response.text()}")
            return int((await response.json())["revision"])

    async def create_keys(self, prefix: str, count: int) -> None:
        """Create small keys by one transaction after the other."""
        for first in range(0, count, _TRANSACTION_PUTS):
            await self.transact([{"put": f"{prefix}{first + at}", "value": "1"} for at in range(_TRANSACTION_PUTS)])

    async def exchange_values(self, value: bytes, *, clients: int) -> None:
        """Let each client write and read the value ten times."""

        async def exchange() -> None:
            for _ in range(10):
                await self.ask("PUT", "/v1/kv/exchanged", value)
                await self.ask("GET", "/v1/kv/exchanged")

        await asyncio.gather(*(exchange() for _ in range(clients)))

    @contextlib.asynccontextmanager
    async def _connect(self, count: int) -> AsyncIterator[list[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]:
        streams: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
        try:
            while missing := min(_OPENING_AT_ONCE, count - len(streams)):
                opening = (asyncio.open_connection("127.0.0.1", self._port, ssl=self._context) for _ in range(missing))
                streams += await asyncio.gather(*opening)
            yield streams
        finally:
            for _, writer in streams:
                writer.close()

    async def resume_watches(self, count: int, *, after: int) -> None:
        """Open connections, and begin a watch of a quiet prefix on all at once. Close them when all are current."""
        async with self._connect(count) as streams:
            for number, (_, writer) in enumerate(streams):
                writer.write(f"GET /v1/watch?prefix=quiet/{number}/&from={after} HTTP/1.1\r\nHost: x\r\n\r\n".encode())
            for reader, _ in streams:
                head = await reader.readuntil(b"\r\n\r\n")
                if not head.startswith(b"HTTP/1.1 200"):
                    raise BenchError(f"a watch was refused: {head.decode()}")
                await reader.readuntil(b"stalenessMs")

    async def begin_handshakes(self, count: int) -> None:
        """Open connections, and send the first message of TLS on all at once. Close them when all have an answer."""
        outgoing = ssl.MemoryBIO()
        with contextlib.suppress(ssl.SSLWantReadError):
            self._context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="localhost").do_handshake()
        hello, loop = outgoing.read(), asyncio.get_running_loop()
        with contextlib.ExitStack() as stack:
            sockets = [stack.enter_context(socket.create_connection(("127.0.0.1", self._port))) for _ in range(count)]
            for connection in sockets:
                connection.sendall(hello)
                connection.setblocking(False)
            for connection in sockets:
                if not await loop.sock_recv(connection, 1):
                    raise BenchError("a handshake got no answer")

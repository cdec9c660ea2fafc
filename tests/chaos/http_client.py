"""An HTTP client that sends each request only once, and reports whether a failed request may have had an effect.

Common HTTP clients repeat an idempotent request if the server has closed the connection. Here, this would be a second
write that is missing in the history.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Mapping
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from urllib.parse import quote

HTTP_PORT = 8080
ADMIN_PORT = 9090
_CONNECT_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class Answer:
    """An HTTP response. The names of the header fields are in lower case."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def is_replayed(self) -> bool:
        """True if this answers the repetition of a request with an `Idempotency-Key`."""
        return self.headers.get("idempotency-replayed") == "true"


class Refused(Exception):
    """A request for a stream got a status other than 200."""

    def __init__(self, answer: Answer) -> None:
        super().__init__(answer)
        self.answer = answer


class NotSent(Exception):
    """There was no connection, so the request certainly had no effect."""


class NoAnswer(Exception):
    """The request was sent at least in part, and there was no answer. It may have had an effect."""


class Connections:
    """Persistent connections of one client, one for each address. Use them from one task at a time.

    All requests have the `access_token`, unless it is empty.
    """

    def __init__(self, access_token: str = "") -> None:
        self._authorization = _authorization_lines(access_token)
        self._open: dict[tuple[str, int], tuple[asyncio.StreamReader, asyncio.StreamWriter]] = {}

    async def request(
        self,
        host: str,
        method: str,
        target: str,
        *,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        timeout_seconds: float = 8.0,
        port: int = HTTP_PORT,
    ) -> Answer:
        """Send a request once, and return the response.

        Raises:
            NotSent: there was no connection.
            NoAnswer: the connection broke, or there was no answer in time.
        """
        address = (host, port)
        streams = self._open.pop(address, None) or await _connect(host, port)
        reader, producer = streams
        lines = [f"{method} {target} HTTP/1.1", f"Host: {host}", f"Content-Length: {len(body)}", *self._authorization]
        lines += [f"{name}: {value}" for name, value in (headers or {}).items()]
        kept = False
        try:
            producer.write("\r\n".join([*lines, "", ""]).encode() + body)
            async with asyncio.timeout(timeout_seconds):
                answer = await _receive(reader)
            kept = answer.headers.get("connection", "") != "close"
        except (OSError, EOFError, TimeoutError) as error:
            raise NoAnswer(f"{host}: {error!r}") from error
        finally:
            if kept:
                self._open[address] = streams
            else:
                producer.transport.abort()
        return answer

    def close(self) -> None:
        """Close all connections."""
        for _, producer in self._open.values():
            producer.transport.abort()
        self._open.clear()


@asynccontextmanager
async def stream_lines(
    host: str, target: str, *, silence_seconds: float, access_token: str = ""
) -> AsyncIterator[AsyncIterator[bytes]]:
    """Send a GET on a new connection, and yield the lines of the chunked body.

    Raises:
        NotSent: there was no connection.
        NoAnswer: the body has ended, the connection broke, or nothing arrived for `silence_seconds`.
        Refused: the status is not 200.
    """
    reader, writer = await _connect(host, HTTP_PORT)
    try:
        head = [f"GET {target} HTTP/1.1", f"Host: {host}", *_authorization_lines(access_token)]
        writer.write("\r\n".join([*head, "", ""]).encode())
        async with asyncio.timeout(silence_seconds):
            answer = await _receive(reader)
        if answer.status != 200:
            raise Refused(answer)
        async with aclosing(_read_lines(reader, silence_seconds)) as lines:
            yield lines
    except (OSError, EOFError, TimeoutError) as error:
        raise NoAnswer(f"{host}: {error!r}") from error
    finally:
        writer.transport.abort()


def _authorization_lines(access_token: str) -> list[str]:
    return [f"Authorization: Bearer {access_token}"] if access_token else []


async def _read_lines(reader: asyncio.StreamReader, silence_seconds: float) -> AsyncGenerator[bytes, None]:
    rest = b""
    while True:
        async with asyncio.timeout(silence_seconds):
            size = int(await reader.readuntil(b"\r\n"), 16)
            chunk = await reader.readexactly(size + 2)
        if not size:
            raise EOFError("the body has ended")
        *lines, rest = (rest + chunk[:-2]).split(b"\n")
        for line in lines:
            yield line


async def _connect(host: str, port: int) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    try:
        async with asyncio.timeout(_CONNECT_SECONDS):
            return await asyncio.open_connection(host, port)
    except (OSError, TimeoutError) as error:
        raise NotSent(f"{host}: {error!r}") from error


async def _receive(reader: asyncio.StreamReader) -> Answer:
    while True:
        head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        status = int(head[0].split(" ", 2)[1])
        headers = {name.strip().lower(): value.strip() for name, _, value in (line.partition(":") for line in head[1:])}
        if status >= 200:
            break
    length = 0 if status in (204, 304) else int(headers.get("content-length", "0"))
    return Answer(status, headers, await reader.readexactly(length))


def key_target(key: str) -> str:
    """Return the request target of a key."""
    return "/v1/kv/" + quote(key, safe="")

"""The HTTP requests that the client sends, and their answers."""

import asyncio
import json
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Self, TypeAlias
from urllib.parse import quote

import aiohttp

from sharedlogkv.client.errors import Unavailable, build_error
from sharedlogkv.client.model import NO_VERSION, Json, to_bytes

Query: TypeAlias = Mapping[str, str | bytes | int | None]


@dataclass(frozen=True, slots=True)
class Request:
    """An HTTP request. Parameters of the query that are None are left out."""

    method: str
    path: str
    query: Query = field(default_factory=dict)
    headers: Mapping[str, str] = field(default_factory=dict)
    body: bytes | None = None
    is_write: bool = False
    answer_has_token: bool = True

    def with_idempotency_key(self) -> Self:
        """Return this request as a write that the store carries out at most once."""
        return replace(self, is_write=True, headers={**self.headers, "Idempotency-Key": uuid.uuid4().hex})

    @property
    def is_repeatable(self) -> bool:
        """True if the request may be sent again although an earlier attempt may have reached the store."""
        return not self.is_write or "Idempotency-Key" in self.headers

    @property
    def target(self) -> str:
        """The path and the percent-encoded query."""
        pairs = [
            f"{name}={value if isinstance(value, int) else percent_encode(value)}"
            for name, value in self.query.items()
            if value is not None
        ]
        return f"{self.path}?{'&'.join(pairs)}" if pairs else self.path


@dataclass(frozen=True, slots=True)
class OpenBody:
    """The streamed body of a watch or a scan. `close` ends its connection; call it once."""

    content: aiohttp.StreamReader
    close: Callable[[], None]
    _buffer: bytearray = field(default_factory=bytearray)

    async def read_line(self, subject: str, timeout_seconds: float) -> tuple[Json, int]:
        """Return the next line, of any length, and its size in bytes. `subject` names the stream in errors.

        Raises:
            Unavailable: the connection has ended, or has been silent for the timeout.
            StoreError: the line is the replica's last line, with an error.
        """
        searched = 0
        while (end := self._buffer.find(b"\n", searched)) < 0:
            searched = len(self._buffer)
            try:
                chunk = await self._read_chunk(timeout_seconds)
            except (aiohttp.ClientError, OSError) as cause:
                raise Unavailable(f"the connection of {subject} failed: {str(cause) or 'it is silent'}") from cause
            if not chunk:
                raise Unavailable(f"the replica ended {subject}")
            self._buffer.extend(chunk)
        text = self._buffer[:end]
        del self._buffer[: end + 1]
        return parse_line(text), end

    async def _read_chunk(self, timeout_seconds: float) -> bytes:
        try:
            async with asyncio.timeout(timeout_seconds):
                return await self.content.readany()
        except TimeoutError:  # The timer also fires if the program has blocked the loop while lines arrived.
            if chunk := self.content.read_nowait():
                return chunk
            raise


@dataclass(frozen=True, slots=True)
class Answer:
    """A successful HTTP response.

    Attributes:
        headers: the header fields.
        body: the whole body, or the first line of a watch.
        endpoint: the index of the URL that has answered.
        sent_at: loop time before which the store has not carried out the request.
        rest: the further lines of a watch; None for other requests.
    """

    headers: Mapping[str, str]
    body: bytes
    endpoint: int
    sent_at: float
    rest: OpenBody | None = None

    @property
    def version(self) -> int:
        """The version in the ETag. The number in a weak ETag is an offset, which a later revision may equal."""
        tag = self.headers["ETag"]
        return NO_VERSION if tag.startswith("W/") else int(tag.strip('"'))

    @property
    def is_replayed(self) -> bool:
        """True if an earlier attempt has carried out the write. Such an answer lacks the results of a transaction."""
        return "Idempotency-Replayed" in self.headers

    def json(self) -> Json:
        """Parse the body."""
        document: Json = json.loads(self.body)
        return document

    def close(self) -> None:
        """End the connection of a watch."""
        if self.rest is not None:
            self.rest.close()


def percent_encode(data: str | bytes) -> str:
    """Return a key as one segment of a path, or as a value in a query."""
    return quote(to_bytes(data), safe="")


def parse_line(text: bytes | bytearray) -> Json:
    """Parse a line of a stream, or raise the error in it."""
    line: Json = json.loads(text)
    if "error" in line:
        raise build_error(line["error"].get("status", 500), line["error"])
    return line

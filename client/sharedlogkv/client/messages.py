"""The HTTP requests that the client sends, and their answers."""

import json
import uuid
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Self, TypeAlias
from urllib.parse import quote

import aiohttp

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
    """The endless body of a watch. `close` ends its connection; call it once."""

    content: aiohttp.StreamReader
    close: Callable[[], None]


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

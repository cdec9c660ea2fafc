"""A small client of a replica's HTTP interface, on one kept-alive connection, for tests and the demo's checks."""

import http.client
import json
from collections.abc import Mapping
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Self
from urllib.parse import quote_from_bytes

from tests.support.credentials import ANONYMOUS, Credentials


@dataclass(frozen=True, slots=True)
class Reply:
    """An answer.

    Attributes:
        status: HTTP status.
        headers: header fields by lower-case name.
        body: body of the response.
    """

    status: int
    headers: dict[str, str]
    body: bytes

    @property
    def token(self) -> str:
        """Value of `SLKV-Token`. Raises KeyError if there is none."""
        return self.headers["slkv-token"]

    def json(self) -> Any:
        """Return the body as parsed JSON."""
        return json.loads(self.body)


class _Connection(http.client.HTTPConnection):
    """A connection with optional TLS. HTTPSConnection cannot verify a name that differs from the address."""

    def __init__(self, host: str, port: int, credentials: Credentials, timeout_seconds: float) -> None:
        super().__init__(host, port, timeout=timeout_seconds)
        self._credentials = credentials

    def connect(self) -> None:
        super().connect()
        if self._credentials.ca is not None:
            context = self._credentials.tls_context()
            self.sock = context.wrap_socket(self.sock, server_hostname=self._credentials.server_name)


class ReplicaClient:
    """Sends requests to one address. Use it from one thread at a time.

    Every method raises OSError or http.client.HTTPException if the connection fails. The next call opens a new one.
    """

    def __init__(
        self, host: str, port: int, credentials: Credentials = ANONYMOUS, *, timeout_seconds: float = 15.0
    ) -> None:
        self.credentials = credentials
        self.host = host
        self._connection = _Connection(host, port, credentials, timeout_seconds)
        self._authorization = {} if credentials.token is None else {"Authorization": f"Bearer {credentials.token}"}

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def request(
        self,
        method: str,
        path: str,
        *,
        body: bytes | None = None,
        token: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Reply:
        """Send one request and return the answer, whatever its status. `token` is an `SLKV-Token`."""
        fields = {**self._authorization, **(headers or {}), **({} if token is None else {"SLKV-Token": token})}
        try:
            self._connection.request(method, path, body=body, headers=fields)
            response = self._connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException):
            self._connection.close()
            raise
        return Reply(response.status, {name.lower(): value for name, value in response.getheaders()}, content)

    def send(self, method: str, key: bytes, *, value: bytes | None = None, token: str | None = None) -> Reply:
        """Send one request about a key."""
        return self.request(method, key_path(key), body=value, token=token)

    def put(self, key: bytes, value: bytes) -> Reply:
        """Store a value."""
        return self.request("PUT", key_path(key), body=value)

    def get(self, key: bytes, *, token: str | None = None, consistency: str | None = None) -> Reply:
        """Read a value."""
        query = "" if consistency is None else f"?consistency={consistency}"
        return self.request("GET", key_path(key) + query, token=token)

    def delete(self, key: bytes) -> Reply:
        """Delete a key."""
        return self.request("DELETE", key_path(key))

    def items(self, *, prefix: bytes = b"", limit: int = 1000) -> list[dict[str, Any]]:
        """Return all items below a prefix, read page by page."""
        found: list[dict[str, Any]] = []
        cursor = ""
        while True:
            query = f"?prefix={quote_from_bytes(prefix, safe='')}&limit={limit}"
            reply = self.request(
                "GET", "/v1/kv" + query + (f"&cursor={quote_from_bytes(cursor.encode(), safe='')}" if cursor else "")
            )
            assert reply.status == 200, reply
            page = reply.json()
            found += page["items"]
            cursor = page.get("cursor") or ""
            if not cursor:
                return found

    def map(self, *, prefix: bytes = b"") -> dict[str, tuple[int, str]]:
        """Return the version and the value of each key below a prefix."""
        return {item["key"]: (item["version"], item["value"]) for item in self.items(prefix=prefix)}


def key_path(key: bytes) -> str:
    """Return the request target of a key: every byte that is not unreserved is percent-encoded."""
    return "/v1/kv/" + quote_from_bytes(key, safe="")

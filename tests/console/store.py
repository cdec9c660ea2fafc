"""A client that reads and writes beside the console."""

import urllib.request
from dataclasses import dataclass
from urllib.parse import quote

import orjson

from tests.support.replica.access import bearer


@dataclass(frozen=True)
class Store:
    """The client is the user `admin`."""

    port: int

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def send(self, method: str, target: str, body: bytes | None = None):
        """Return the header fields and the body of a successful response."""
        request = urllib.request.Request(self.url + target, body, {"Authorization": bearer("admin")}, method=method)
        with urllib.request.urlopen(request, timeout=10) as response:
            return response.headers, response.read()

    def put(self, key: str | bytes, value: str | bytes, query: str = "") -> int:
        """Write a key, and return its version."""
        body = value.encode() if isinstance(value, str) else value
        return int(self.send("PUT", f"/v1/kv/{quote(key)}{query}", body)[0]["ETag"].strip('"'))

    def get(self, key: str | bytes) -> bytes:
        return self.send("GET", f"/v1/kv/{quote(key)}")[1]

    def transact(self, *operations: dict[str, object]) -> None:
        self.send("POST", "/v1/txn", orjson.dumps({"then": operations}))

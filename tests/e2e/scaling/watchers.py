"""Clients that notice what moving a connection must not cause: a failed write, a missed event, or an ended lease."""

import http.client
import json
import socket
from collections.abc import Iterator
from contextlib import closing, contextmanager

from tests.support.cluster.store import Store
from tests.support.replica.client import ReplicaClient
from tests.support.replica.client_threads import ClientThreads
from tests.support.waiting import wait_until

WATCHED_KEY = "watched"
LEASE_SECONDS = 15
WRITE_EVERY_SECONDS = 1


class Watchers(ClientThreads):
    """Watches of one key through the Service. They resume as docs/http-api.md describes.

    Attributes:
        values: The values that each watcher has seen.
        watching: The numbers of the watchers whose stream is open.
        failures: All refusals, and the streams that did not end gracefully.
    """

    def __init__(self, store: Store, count: int) -> None:
        super().__init__("watcher", [lambda number=number: self._run(number) for number in range(count)])
        spec = store.cluster.get("service", store.name, namespace=store.namespace)["spec"]
        self._address = spec["clusterIP"], spec["ports"][0]["port"]
        self._credentials = store.credentials()
        self._tls = self._credentials.tls_context()
        self.values: list[list[str]] = [[] for _ in range(count)]
        self.watching: set[int] = set()
        self.failures: list[str] = []

    def await_watching(self, *, timeout_seconds: float = 60) -> None:
        def are_open() -> bool:
            assert len(self.watching) == len(self), f"{len(self.watching)} are open; {self.failures[-1:]}"
            return True

        wait_until(are_open, what=f"{len(self)} watches are open", timeout_seconds=timeout_seconds)

    def _run(self, number: int) -> None:
        resume = ""
        while not self._stop.is_set():
            try:
                with self._open(f"/v1/watch?key={WATCHED_KEY}{resume}") as lines:
                    for line in lines:
                        self.watching.add(number)
                        if "error" in line:
                            assert line["error"]["type"].endswith("/not-ready"), line
                            break
                        self.values[number] += [event["value"] for event in line.get("events", [])]
                        resume = f"&from={line['revision']}"
                        if self._stop.is_set():
                            break
                self.watching.discard(number)
            except (AssertionError, OSError, http.client.HTTPException) as error:
                self.watching.discard(number)
                self.failures.append(f"watch: {error!r}")
                self._stop.wait(2)

    @contextmanager
    def _open(self, path: str) -> Iterator[Iterator[dict]]:
        with closing(http.client.HTTPConnection(*self._address)) as connection:
            plain = socket.create_connection(self._address, timeout=30)
            connection.sock = self._tls.wrap_socket(plain, server_hostname=self._credentials.server_name)
            headers = {"Authorization": f"Bearer {self._credentials.token}", "SLKV-Resumes": "true"}
            connection.request("GET", path, headers=headers)
            with connection.getresponse() as response:
                assert response.status == 200, response.read()
                yield _read_lines(response)


def _read_lines(response: http.client.HTTPResponse) -> Iterator[dict]:
    """Yield the lines of a watch. Unlike `readline`, `read1` raises if the stream is cut off."""
    rest = b""
    while chunk := response.read1():
        *lines, rest = (rest + chunk).split(b"\n")
        yield from map(json.loads, lines)


class _Writer(ClientThreads):
    """Counts up the watched key, and keeps a lease alive, on one lasting connection and without retries."""

    def __init__(self, client: ReplicaClient) -> None:
        super().__init__("writer", [self._run])
        self._client = client
        self._lease = client.request("PUT", f"/v1/kv/leased?ttl={LEASE_SECONDS}", body=b"x").headers["slkv-lease"]
        self.values: list[str] = []
        self.failures: list[str] = []

    def _run(self) -> None:
        while not self._stop.wait(WRITE_EVERY_SECONDS):
            value = str(len(self.values))
            if self._send("PUT", f"/v1/kv/{WATCHED_KEY}", value.encode()):
                self.values.append(value)
            self._send("POST", f"/v1/leases/{self._lease}/keepalive")
        self._send("GET", "/v1/kv/leased?consistency=linearizable")

    def _send(self, method: str, path: str, body: bytes | None = None) -> bool:
        try:
            reply = self._client.request(method, path, body=body)
            assert reply.status < 300, reply.body
        except (AssertionError, OSError, http.client.HTTPException) as error:
            self.failures.append(f"{method} {path}: {error!r}")
            return False
        return True


@contextmanager
def checking_guarantees(store: Store, *, watchers: int = 4) -> Iterator[list[str]]:
    """Write, watch and hold a lease while the context lasts. Afterwards, the yielded list has all failures."""
    failures: list[str] = []
    with Watchers(store, watchers) as watches, store.through_service()() as client:
        watches.await_watching()
        with _Writer(client) as writer:
            yield failures
        assert client.put(WATCHED_KEY.encode(), b"end").status == 204
        wait_until(
            lambda: all(seen[-1:] == ["end"] for seen in watches.values), what="the last event", timeout_seconds=60
        )
    failures += writer.failures + watches.failures
    for *seen, _ in watches.values:
        failures += [f"missed event {value}" for value in writer.values if value not in seen]
        if seen != [value for value in writer.values if value in seen]:
            failures.append(f"repeated or reordered events: {seen}")

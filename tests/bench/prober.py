"""A client in a process of its own, which measures how long small requests take while other clients cause load."""

import multiprocessing
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from multiprocessing.connection import Connection
from typing import Final

from tests.bench.errors import BenchError
from tests.support.credentials import Credentials
from tests.support.replica.client import ReplicaClient

_PATH: Final = "/v1/kv/probe"
_PAUSE_SECONDS: Final = {"GET": 0.002, "PUT": 0.01}


@dataclass
class Slowest:
    """The durations of the slowest GET and of the slowest PUT, in milliseconds."""

    get_ms: float = 0.0
    put_ms: float = 0.0


@contextmanager
def probing(port: int, credentials: Credentials) -> Iterator[Slowest]:
    """Read and write one key during the block. The result is filled in when the block ends.

    Raises:
        BenchError: A request failed. The process has printed the reason.
    """
    context, slowest = multiprocessing.get_context("spawn"), Slowest()
    ours, theirs = context.Pipe()
    process = context.Process(target=_probe, args=(port, credentials, theirs))
    process.start()
    theirs.close()
    try:
        ours.recv()
        yield slowest
        ours.send("stop")
        slowest.get_ms, slowest.put_ms = ours.recv()
    except EOFError as error:
        raise BenchError("a small request failed") from error
    finally:
        process.kill()
        process.join()


def _probe(port: int, credentials: Credentials, parent: Connection) -> None:
    def repeat(client: ReplicaClient, method: str) -> float:
        slowest_seconds = 0.0
        while not parent.poll(_PAUSE_SECONDS[method]):
            began = time.monotonic()
            _ask(client, method)
            slowest_seconds = max(slowest_seconds, time.monotonic() - began)
        return 1000 * slowest_seconds

    reader, writer = (ReplicaClient("127.0.0.1", port, credentials) for _ in range(2))
    _ask(writer, "PUT")
    _ask(reader, "GET")
    parent.send("begun")
    with ThreadPoolExecutor() as threads:
        parent.send(list(threads.map(repeat, (reader, writer), ("GET", "PUT"))))


def _ask(client: ReplicaClient, method: str) -> None:
    reply = client.request(method, _PATH, body=b"1" if method == "PUT" else None)
    if reply.status not in (200, 204):
        raise BenchError(f"{method} {_PATH} got {reply.status}: {reply.body.decode(errors='replace')}")

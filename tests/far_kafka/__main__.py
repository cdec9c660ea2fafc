"""Runs three replicas with default settings on a far broker with TLS, SCRAM and logins of 30 s.

Clients write and read linearizably at all replicas. A failed request, a stale read or an election fails the run. Then
the leader is killed a few times. The pauses of the writes are only printed, because they depend on the machine.
"""

import argparse
import asyncio
import itertools
import random
import secrets
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Final

from tests.bench.programs import free_port
from tests.far_kafka.far_broker import far_broker
from tests.support.background import in_background
from tests.support.replica.http import Client, Reply
from tests.support.replica.process import Running, running

REPLICAS: Final = 3
TARGET_PAUSE_SECONDS: Final = 2.0
SETTLE_SECONDS: Final = 5.0
"""Time with a complete store before each kill. A new replica becomes a standby meanwhile."""
START_SECONDS: Final = 60.0


class Store:
    """The replicas, and the results of their clients."""

    def __init__(self, stack: ExitStack, log: str, flags: Sequence[str]) -> None:
        self._stack = stack
        self._log = log
        self._flags = flags
        self._numbers = itertools.count(1)
        self._known = [0] * REPLICAS  # the highest value of each key that a client has written or read
        self.replicas: list[Running] = []
        self.failures: list[str] = []
        self.durations: dict[str, list[float]] = defaultdict(list)

    async def add_replica(self) -> None:
        """Start a replica, and wait until it takes a write."""
        name = f"replica{next(self._numbers)}"
        flags = (*self._flags, f"--name={name}", "--peer-address=127.0.0.1", f"--peer-port={free_port()}")
        replica = await asyncio.to_thread(self._stack.enter_context, running(*flags, log=self._log))
        self._stack.callback(_print_log, name, replica)
        self.replicas.append(replica)
        await _write_once(replica)

    async def use(self, seconds: float) -> None:
        """Write and read at all replicas."""
        claims = self._count_claims()
        clients = [partial(client, index) for client in (self._write, self._read) for index in range(REPLICAS)]
        async with in_background(*clients):
            await asyncio.sleep(seconds)
        if self._count_claims() != claims:
            self.failures.append("there was an election")

    async def replace_leader(self) -> float:
        """Kill the leader, and start another replica. Return the time until a write has succeeded, in seconds."""
        await asyncio.sleep(SETTLE_SECONDS)
        [leader] = [replica for replica in self.replicas if await _leads(replica)]
        self.replicas.remove(leader)
        await _write_once(leader)
        killed_at = time.monotonic()
        leader.process.kill()
        await _write_once(random.choice(self.replicas))
        seconds = time.monotonic() - killed_at
        await self.add_replica()
        return seconds

    def _count_claims(self) -> int:
        return sum(len(replica.logged("claiming the leadership")) for replica in self.replicas)

    async def _write(self, index: int) -> None:
        for value in itertools.count(1):
            if (await self._ask(index, "PUT", f"/v1/kv/{index}", b"%d" % value)).status == 204:
                self._known[index] = value

    async def _read(self, index: int) -> None:
        for key in itertools.cycle(range(REPLICAS)):
            await asyncio.sleep(random.uniform(0, 0.1))
            least = self._known[key]
            reply = await self._ask(index, "GET", f"/v1/kv/{key}?consistency=linearizable")
            value = int(reply.body) if reply.status == 200 else 0
            if reply.status in (200, 404) and value < least:
                self.failures.append(f"a read has returned {value} after {least}")
            self._known[key] = max(self._known[key], value)

    async def _ask(self, index: int, method: str, target: str, body: bytes | None = None) -> Reply:
        began = time.monotonic()
        reply = await _ask(self.replicas[index].http_port, method, target, body)
        self.durations[method].append(time.monotonic() - began)
        if reply.status not in (200, 204, 404):
            self.failures.append(f"{time.strftime('%X')} {method}: {reply.json['detail']}")
        return reply


def _print_log(name: str, replica: Running) -> None:
    for line in replica.read_output().splitlines():
        print(name, line, file=sys.stderr)


async def _ask(port: int, method: str, target: str, body: bytes | None = None) -> Reply:
    client = Client(*await asyncio.open_connection("127.0.0.1", port))
    with closing(client.writer):
        return await client.ask(method, target, body=body)


async def _leads(replica: Running) -> bool:
    return bool((await _ask(replica.admin_port, "GET", "/status")).json["leader"]["leaseHolds"])


async def _write_once(replica: Running) -> None:
    async with asyncio.timeout(START_SECONDS):
        while (await _ask(replica.http_port, "PUT", "/v1/kv/probe", b"")).status != 204:  # noqa: ASYNC110 # it polls
            await asyncio.sleep(0.01)


async def run(options: argparse.Namespace, folder: Path) -> list[str]:
    """Print the figures of one run, and return its failures."""
    (folder / "peers").write_text(secrets.token_hex(16))
    flags = [f"--write-mode={options.write_mode}", f"--peer-secret-file={folder}/peers"]
    async with far_broker(folder, options.round_trip_ms / 1000) as (log, login):
        with ExitStack() as stack:
            store = Store(stack, log, [*flags, *login])
            await asyncio.gather(*(store.add_replica() for _ in range(REPLICAS)))
            await store.use(options.seconds)
            for method, seconds in store.durations.items():
                print(f"{len(seconds)} {method}: median {statistics.median(seconds):.2f} s, max {max(seconds):.2f} s")
            for _ in range(options.kills if options.write_mode == "Leader" else 0):
                pause = await store.replace_leader()
                print(f"a killed leader has paused the writes for {pause:.2f} s (target: {TARGET_PAUSE_SECONDS:g} s)")
    return store.failures


def main() -> int:
    """Return the exit status of one run."""
    parser = argparse.ArgumentParser(prog="python -m tests.far_kafka", description=__doc__)
    parser.add_argument("--seconds", type=float, default=600, help="time with clients")
    parser.add_argument("--kills", type=int, default=4, help="number of killed leaders")
    parser.add_argument("--round-trip-ms", type=float, default=150)
    parser.add_argument("--write-mode", choices=("Leader", "Leaderless"), default="Leader")
    with tempfile.TemporaryDirectory(prefix="sharedlogkv-far-") as folder:
        failures = asyncio.run(run(parser.parse_args(), Path(folder)))
    print(*failures[:20], f"{len(failures)} failures", sep="\n")
    return bool(failures)


if __name__ == "__main__":
    sys.exit(main())

"""Measures the costs of `world.py` on a real leader and follower, with TLS and tokens. README.md has the command."""

import asyncio
import os
import tempfile
import time
from pathlib import Path

import aiohttp

from tests.autoscaler.world import REQUEST_COST
from tests.support.certificates import client_context, create_authority, issue
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.access import bearer
from tests.support.replica.led_store import HTTP_PORT
from tests.support.replica.tls_store import TlsStore

SECONDS = 10
CLIENTS = 32
RECORDS_PER_WRITE = 20


async def measure(store, ca, method, path, body=None, *, clients=CLIENTS, reconnects=False):
    """Sends requests to the leader. Returns the growth of the counters of leader and follower, for each request."""
    replicas = store.leader(), *store.followers()
    url, end = f"https://{replicas[0].host}:{HTTP_PORT}{path}", time.monotonic() + SECONDS
    connector = aiohttp.TCPConnector(ssl=client_context(ca), force_close=reconnects)

    async def repeat():
        count = 0
        while time.monotonic() < end:
            async with session.request(method, url, json=body, server_hostname="localhost") as response:
                assert response.ok, await response.text()
                await response.read()
            count += 1
        return count

    before = [replica.status()["load"] for replica in replicas]
    async with aiohttp.ClientSession(connector=connector, headers={"Authorization": bearer("shop")}) as session:
        requests = sum(await asyncio.gather(*(repeat() for _ in range(clients))))
    after = [replica.status()["load"] for replica in replicas]
    return [{name: (new[name] - old[name]) / requests for name in old} for old, new in zip(before, after, strict=True)]


async def measure_costs(store, ca):
    """Returns the CPU seconds of each operation."""
    puts = [{"put": f"key-{number}", "value": "x" * 200} for number in range(RECORDS_PER_WRITE)]
    leader, follower = await measure(store, ca, "POST", "/v1/txn", {"then": puts}, clients=2)
    reading, _ = await measure(store, ca, "GET", "/v1/kv/key-0")
    connecting, _ = await measure(store, ca, "GET", "/v1/kv/key-0", reconnects=True)
    return {
        "read": reading["serveCpuSeconds"],
        "record": follower["applyCpuSeconds"] / RECORDS_PER_WRITE,
        "write": leader["writeCpuSeconds"],
        "handshake": connecting["serveCpuSeconds"] - reading["serveCpuSeconds"],
    }


def main():
    """Prints each cost, and its value at the CPU limit at which a read takes `REQUEST_COST`."""
    servers, ca = os.environ["SLKV_KAFKA"], create_authority()
    with KafkaCluster(servers).new_topic("costs") as topic, tempfile.TemporaryDirectory() as folder:
        store = TlsStore(Path(folder), issue(ca), ca, replicas=2, log=f"kafka://{servers}/{topic}")
        with store.running():
            costs = asyncio.run(measure_costs(store, ca))
    limit = costs["read"] / REQUEST_COST
    for name, seconds in costs.items():
        print(f"{name}: {seconds * 1e6:.0f} µs, or {seconds / limit * 1e6:.0f} µs of a replica with {limit:.2f} CPU")


if __name__ == "__main__":
    main()

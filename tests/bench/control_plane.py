"""One kube-apiserver on three replicas, against one on three members of etcd. The objects have 2 KiB of random data.

All programs share all processors, and the API server takes most of their time. The load comes from client-go.

- Creations: 64 clients, each with its own connection, create ConfigMaps.
- Start: the API server is killed and started. The time ends when it is ready and has the ConfigMaps in its cache.
- Writes: updates at a steady rate, each seen by one of 100 watches. Every 2 s, a client lists Secrets, which have no
  watch cache. The full rate keeps two processors busy, so requests queue. The light rate leaves about one free.
"""

import base64
import functools
import json
import operator
import statistics
from contextlib import ExitStack
from typing import Final

from tests.bench.api_server import ApiServer
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, compare_sides
from tests.bench.group import Group
from tests.bench.rounds import run_rounds, select
from tests.bench.sides import run_sides
from tests.support.replica.client import ReplicaClient

ROUNDS: Final = 3
OBJECTS: Final = 10_000
LISTED_OBJECTS: Final = 2000
LARGE_OBJECTS: Final = 500_000

STEADY_SECONDS: Final = 6
WRITES_PER_SECOND: Final = 100
LIGHT_SECONDS: Final = 4
LIGHT_WRITES_PER_SECOND: Final = 25
_LISTED_NAMESPACE: Final = "listed"


def measure(site):
    """Yield the rate of creations, the time of a start, and the latency of writes beside watches and lists."""
    with run_sides(site, "kubernetes", size=3) as sides, ExitStack() as stack:
        servers = {name: ApiServer(site.folder, side) for name, side in sides.items()}

        def run_on_all(title, run, *, warms_up=False):
            site.say(f"{ROUNDS} rounds: {title}")
            return run_rounds(servers, run, rounds=ROUNDS, warms_up=warms_up)

        def compare(name, title, unit, runs):
            return compare_sides(runs, name=f"kubernetes-{name}", title=f"kube-apiserver: {title}", unit=unit)

        for server in servers.values():
            stack.enter_context(server).await_ready()
        yield compare("create", "objects created", "/s", run_on_all("creations", _create_share, warms_up=True))
        yield compare("start", f"start with {OBJECTS:,} objects", "s", run_on_all("starts", ApiServer.time_restart))
        for server in servers.values():
            server.drive("create", "-secrets", f"-count={LISTED_OBJECTS}", namespace=_LISTED_NAMESPACE)
        for name, rate, seconds in (
            ("light-write", LIGHT_WRITES_PER_SECOND, LIGHT_SECONDS),
            ("write", WRITES_PER_SECOND, STEADY_SECONDS),
        ):
            title = f"{rate} writes a second"
            writes = run_on_all(title, functools.partial(_write_beside_lists, rate=rate, seconds=seconds))
            for share in ("p50", "p99"):
                runs = select(writes, operator.itemgetter(f"{share}Ms"))
                yield compare(f"{name}-{share}", f"{share} of {title}", "ms", runs)


def measure_large(site):
    """Yield the figures of one store with `LARGE_OBJECTS`. It needs 12 GiB of memory."""

    def figure(name, title, unit, value):
        title = f"{LARGE_OBJECTS:,} objects: {title}"
        return Figure(name=f"kubernetes-large-{name}", title=title, unit=unit, ours=value)

    with Group(site, site.create_topic(copies=3), name="large", size=3, has_etcd_port=True) as store:
        store.await_ready()
        with ApiServer(site.folder, store) as server:
            server.await_ready()
            site.say(f"creating {LARGE_OBJECTS:,} objects")
            server.drive("create", "-count=1", namespace="large")
            server.kill()
            _multiply_object(store)
            yield figure("start", "start of the API server", "s", server.time_restart())
            p99_ms = statistics.median(_write_steadily(server, 100, STEADY_SECONDS)["p99Ms"] for _ in range(ROUNDS))
            yield figure("write", "p99 of 100 writes a second, beside watches", "ms", p99_ms)
            replica = store.followers()[0]
            yield figure("size", "size of the store", "MiB", replica.status()["store"]["sizeBytes"] / 2**20)
            largest_bytes = max(each.usage().resident_bytes for each in store.replicas)
            yield figure("memory", "memory of a replica", "MiB", largest_bytes / 2**20)
            replica.kill()
            replica.start()
            yield figure("ready", "start of a replica until Ready", "s", replica.await_ready())


def _multiply_object(store):
    """Write copies of the API server's one ConfigMap under other names. The API server would take ten times as long."""

    def encode(data):
        return base64.b64encode(data).decode()

    def call(path, **request):
        reply = client.request("POST", f"/v3/kv/{path}", body=json.dumps(request).encode())
        if reply.status != 200:
            raise BenchError(f"the store answers {reply.body!r}")
        return reply.json()

    prefix, original = b"/registry/configmaps/large/", b"object-0"
    port = store.etcd_ports[store.replicas.index(store.await_ready())]
    with ReplicaClient("127.0.0.1", port) as client:
        value = base64.b64decode(call("range", key=encode(prefix + original))["kvs"][0]["value"])
        for first in range(0, LARGE_OBJECTS, 125):
            names = [b"%08d" % number for number in range(first, first + 125)]  # of the same length, for protobuf
            puts = [{"key": encode(prefix + name), "value": encode(value.replace(original, name))} for name in names]
            call("txn", success=[{"request_put": put} for put in puts])


def _create_share(server):
    """Create so many objects that all runs together make `OBJECTS`. Return the rate."""
    return server.drive("create", f"-count={OBJECTS // (1 + ROUNDS)}")["perSecond"]


def _write_steadily(server, rate, seconds, *flags):
    return server.drive("steady", f"-rate={rate}", f"-count={rate * seconds}", *flags)


def _write_beside_lists(server, *, rate, seconds):
    fetched_before = server.count_fetched_secrets()
    result = _write_steadily(server, rate, seconds, f"-list-secrets={_LISTED_NAMESPACE}")
    if not 0 < result["lists"] * LISTED_OBJECTS <= server.count_fetched_secrets() - fetched_before:
        raise BenchError(f"the lists did not reach the storage: {result}")
    return result

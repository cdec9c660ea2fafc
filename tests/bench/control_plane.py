"""One kube-apiserver on three replicas, against one on three members of etcd. The objects have 2 KiB of random data.

All programs share all processors. `etcd_api.py` explains the pairs.
"""

import base64
import functools
import json
import statistics
from typing import Final

from tests.bench import load
from tests.bench.api_server import ApiServer
from tests.bench.errors import BenchError
from tests.bench.etcd_api import BROKER_WARM_UP_SECONDS, PAIRS, run_pairs, run_sides
from tests.bench.figures import Figure, Target, paired_ratio
from tests.bench.group import Group
from tests.support.replica.client import ReplicaClient

OBJECTS: Final = 50_000
LISTED_OBJECTS: Final = 10_000
LARGE_OBJECTS: Final = 500_000

STEADY_SECONDS: Final = 10
_LISTED_NAMESPACE: Final = "listed"
_AS_FAST: Final = Target("ratio", "at least", 1.0)
_NOT_MUCH_LONGER: Final = Target("ratio", "at most", 1.2)


def measure(site):
    """Yield the rate of creations, the time of a start, and the latency of writes beside watches and lists."""
    _warm_up_brokers(site)
    with (
        run_sides(site, "kubernetes", size=3) as (etcd, ours),
        ApiServer(site.folder, etcd) as on_etcd,
        ApiServer(site.folder, ours) as on_ours,
    ):

        def compare(name, title, unit, target, run):
            site.say(f"{PAIRS} pairs: {title}")
            return _build_figure(name, title, unit, target, run_pairs((on_etcd, on_ours), run))

        for server in (on_etcd, on_ours):
            server.await_ready()
        yield compare("create", "objects created, 64 clients", "/s", _AS_FAST, _create_share)
        yield compare("start", f"start with {OBJECTS:,} objects", "s", _NOT_MUCH_LONGER, ApiServer.time_restart)
        for server in (on_etcd, on_ours):
            server.drive("create", "-secrets", f"-count={LISTED_OBJECTS}", namespace=_LISTED_NAMESPACE)
        for rate, target in ((500, _NOT_MUCH_LONGER), (100, None)):
            title = f"p99 of a write, with {rate} a second offered, beside watches and lists"
            yield compare(f"write-{rate}", title, "ms", target, functools.partial(_write_beside_lists, site, rate))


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
            p99_ms = statistics.median(_write_steadily(site, 100, server)["p99Ms"] for _ in range(PAIRS))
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


def _warm_up_brokers(site):
    """Let each broker compile its code for small batches, on a topic that the measured store does not hold."""
    with Group(site, site.create_topic(copies=3), name="warm-up", size=1) as store:
        store.await_ready()
        load.drive(store.url, "put", connections=4, seconds=BROKER_WARM_UP_SECONDS)


def _create_share(server):
    """Create so many objects that all runs together make `OBJECTS`. Return the rate."""
    return server.drive("create", f"-count={OBJECTS // (1 + PAIRS)}")["perSecond"]


def _write_steadily(site, rate, server, *flags):
    result = server.drive("steady", f"-rate={rate}", f"-count={rate * STEADY_SECONDS}", *flags)
    site.say(f"  on {'a store' if isinstance(server.storage, Group) else 'etcd'}: {result}")
    return result


def _write_beside_lists(site, rate, server):
    fetched_before = server.count_fetched_secrets()
    result = _write_steadily(site, rate, server, f"-list-secrets={_LISTED_NAMESPACE}")
    if not 0 < result["lists"] * LISTED_OBJECTS <= server.count_fetched_secrets() - fetched_before:
        raise BenchError(f"the lists did not reach the storage: {result}")
    return result["p99Ms"]


def _build_figure(name, title, unit, target, pairs):
    peers, ours = zip(*pairs, strict=True)
    return Figure(
        name=f"kubernetes-{name}",
        title=f"kube-apiserver: {title}",
        unit=unit,
        ours=statistics.median(ours),
        peer="etcd",
        peers=statistics.median(peers),
        ratio=paired_ratio(ours, peers),
        target=target,
        details={"our_runs": ours, "peer_runs": peers},
    )

"""Transactions of one condition and one put, compared with etcd's `Txn`, on all processors.

Each connection writes a key of its own, on the condition that the key still has the revision of the previous write.
So every condition must hold. A failed condition ends the benchmark with an error that counts the affected connections.
The servers and the connections are arranged as for the puts of a led store (`puts.py`).
"""

from collections.abc import Iterator
from typing import Final

from tests.bench import load
from tests.bench.etcd import EtcdCluster
from tests.bench.figures import Figure, Target
from tests.bench.group import Group
from tests.bench.load import Load, compare_loads, connections_text
from tests.bench.site import Site

SIZES: Final = (1, 3)
CONNECTIONS: Final = 64
PAIRS: Final = 3
SECONDS: Final = 3.0
TARGET: Final = Target("ratio", "at least", 1.5)
_WARM_UP_CONNECTIONS: Final = 4
_BROKER_WARM_UP_SECONDS: Final = 15.0


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of transactions, each as soon as it is measured."""
    return (_measure(site, size) for size in SIZES)


def _measure(site: Site, size: int) -> Figure:
    name = f"transaction-{size}x{CONNECTIONS}"
    title = f"transaction of one condition and one put, {size} against {size}, {connections_text(CONNECTIONS)}"
    site.say(f"{PAIRS} pairs: {title}")
    folder = site.folder / name
    folder.mkdir()
    with (
        EtcdCluster(folder, size=size) as etcd,
        Group(site, site.create_topic(copies=size), name=name, size=size) as ours,
    ):
        etcd.await_ready()
        ours.await_ready()
        # Warm up the brokers' JIT compilers: a few connections make many small batches. etcd needs no such warm-up.
        load.drive(ours.url, "transaction", connections=_WARM_UP_CONNECTIONS, seconds=_BROKER_WARM_UP_SECONDS)
        # The first pair is a warm-up.
        _, *pairs = [(_drive(etcd.url), _drive(ours.url)) for _ in range(1 + PAIRS)]
    return compare_loads(pairs, name=name, title=title, target=TARGET)


def _drive(url: str) -> Load:
    return load.drive(url, "transaction", connections=CONNECTIONS, seconds=SECONDS)

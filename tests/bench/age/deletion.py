"""The longest turn of the event loop while one request deletes 100,000 keys of 10 kB.

A client sends one small GET after the other. The figure is the most processor time that the loop's thread has used
between two answers. No turn is longer, and other programs on the machine do not add to it. The GETs go on after the
deletion, because the replica frees the values later.
"""

import itertools
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from tests.bench import load
from tests.bench.age.stores import RELEASE, Store, delete_keys, prepare_release, run_store
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_with_peer
from tests.bench.rounds import OURS, run_rounds, run_together
from tests.bench.site import Site
from tests.support.replica.client import ReplicaClient

KEYS: Final = 100_000
VALUE_BYTES: Final = 10_000
TARGET: Final = Target("value", "at most", 50)
_AFTER_SECONDS: Final = 2.0
_PAUSE_SECONDS: Final = 0.001


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figure of one deletion."""
    keys, release = site.scaled(KEYS), prepare_release()
    with run_store(site, "deletion") as ours, run_store(site, "deletion-release", program=release) as released:
        stores = {OURS: ours, RELEASE: released}
        site.say(f"filling two stores with {keys:,} keys")
        run_together(stores, lambda store: load.fill(store.url, keys=keys, value_bytes=VALUE_BYTES))
        site.say("deletions")
        runs = run_rounds(stores, lambda store: _measure_turn_ms(store, keys), rounds=1, warms_up=False)
    title = f"longest turn of the event loop while {keys:,} keys of 10 kB are deleted"
    yield compare_with_peer(runs, peer=RELEASE, name="age-deletion", title=title, unit="ms of CPU", target=TARGET)


def _measure_turn_ms(store: Store, keys: int) -> float:
    pid = store.leader.process.pid
    statistics = Path(f"/proc/{pid}/task/{pid}/schedstat")  # It begins with the thread's processor time in nanoseconds.
    with ReplicaClient(store.leader.host, store.leader.port) as client, ThreadPoolExecutor() as threads:

        def probe() -> int:
            time.sleep(_PAUSE_SECONDS)
            if (reply := client.get(b"missing")).status != 404:
                raise BenchError(f"a GET at {store.leader.name} has failed during the deletion: {reply}")
            return int(statistics.read_text().split()[0])

        used_ns = [probe()]
        deletion = threads.submit(delete_keys, store)
        while not deletion.done():
            used_ns.append(probe())
        deadline = time.monotonic() + _AFTER_SECONDS
        while time.monotonic() < deadline:
            used_ns.append(probe())
    if (deleted := deletion.result()) != keys:
        raise BenchError(f"{store.leader.name} has deleted {deleted:,} of {keys:,} keys")
    return max(later - earlier for earlier, later in itertools.pairwise(used_ns)) / 1e6

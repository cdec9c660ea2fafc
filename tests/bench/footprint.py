"""The memory of one server with a million keys of 20 bytes and values of 100, and its start without other servers.

A start lasts until the replica is Ready, or until etcd is healthy. The replica reads the whole topic, and etcd its
file, which is in the page cache. Both have their default settings, so the replica also fills its history.

The memory of a key is the difference from an empty server. It leaves out the replica's history, which has its own
limit, and the pages of etcd's mapped file, which the kernel may reclaim. Memory is read once a server is idle, because
a replica imports some modules only after it is Ready.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from tests.bench import load
from tests.bench.etcd import Etcd
from tests.bench.figures import Figure, Target, compare_sides, summarize_runs
from tests.bench.filling import share_million_keys
from tests.bench.programs import Usage
from tests.bench.replica import Replica
from tests.bench.rounds import ETCD, run_rounds, run_together, select
from tests.bench.site import KEYS, Site
from tests.support.waiting import wait_until

MEMORY_TARGET: Final = Target("value", "at most", 180)
STARTS: Final = 3
CHURN_ROUNDS: Final = 2
_NO_HISTORY: Final = ("--history-bytes", "1")


class Footprint(NamedTuple):
    """The duration of a start, and the server's resources once it is idle."""

    seconds: float
    usage: Usage


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of memory and starting."""
    topics, folder = share_million_keys(site), site.folder / "footprint"
    folder.mkdir()
    site.say(f"filling etcd with {KEYS:,} keys")
    with Etcd(folder) as etcd:
        etcd.await_ready()
        empty_etcd = etcd.await_idle()
        load.fill(etcd.url, keys=KEYS)

    def build_replicas(name: str, topics: Mapping[str, str], options: Sequence[str] = ()) -> dict[str, Replica]:
        return {
            build: Replica(site, topics[build], name=f"{name}-{build}", program=program, options=options)
            for build, program in site.builds.items()
        }

    site.say(f"{STARTS} rounds of starts")
    runs = run_rounds({ETCD: etcd, **build_replicas("full", topics)}, _start, rounds=STARTS, warms_up=False)
    seconds = select(runs, lambda start: start.seconds)
    yield compare_sides(seconds, name="start-alone", title="start alone with 1M keys", unit="s")
    mib = select(runs, lambda start: start.usage.resident_bytes / 2**20)
    yield compare_sides(mib, name="memory", title="resident memory with 1M keys", unit="MiB")

    empty = run_together(build_replicas("empty", {build: site.create_topic() for build in topics}), _start)
    full = run_together(build_replicas("no-history", topics, _NO_HISTORY), _start)
    per_key = {build: [_compute_bytes_per_key(full[build].usage, empty[build].usage)] * STARTS for build in topics}
    per_key[ETCD] = [_compute_bytes_per_key(start.usage, empty_etcd) for start in runs[ETCD]]
    yield compare_sides(per_key, name="bytes-per-key", title="memory of a key", unit="bytes", target=MEMORY_TARGET)


def measure_churn(site: Site) -> list[Figure]:
    """Return the memory of a key after each key was overwritten, with values of 50 to 150 bytes."""
    _, empty = _start(Replica(site, site.create_topic(), name="empty"))
    topic, end = site.create_foreign_topic(keys=KEYS), KEYS * (1 + CHURN_ROUNDS)
    with Replica(site, topic, name="churned", options=_NO_HISTORY) as replica:
        replica.await_ready()
        for seed in range(1, CHURN_ROUNDS + 1):
            site.overwrite_keys(topic, keys=KEYS, seed=seed)
        wait_until(lambda: replica.status()["log"]["position"] >= end, what="the overwrites", timeout_seconds=300)
        per_key = _compute_bytes_per_key(replica.await_idle(), empty)
    title = f"memory of a key after {CHURN_ROUNDS} overwrites"
    return [summarize_runs([per_key], name="bytes-per-key-churned", title=title, unit="bytes", target=MEMORY_TARGET)]


def _start(server: Etcd | Replica) -> Footprint:
    with server:
        return Footprint(server.await_ready(), server.await_idle())


def _compute_bytes_per_key(full: Usage, empty: Usage) -> float:
    return (full.anonymous_bytes - empty.anonymous_bytes) / KEYS

"""A store with default settings and 1,000 keys, in which a million further keys have expired.

Each key has a `ttl`, and so a lease of its own. In etcd, 100 keys share a lease, because it ends only 1,000 leases a
second. Its history has no leases, so it is the same. Kafka compacts nothing during the run, so the topic still has the
puts beside the tombstones.
"""

from collections.abc import Iterator
from typing import Final

from tests.bench import load
from tests.bench.age.cold_start import YOUNG, YOUNG_TARGET, compare_starts, time_starts
from tests.bench.age.counters import await_rest, compare_bytes
from tests.bench.age.stores import KEYS, VALUE_BYTES, count_keys, run_etcd, run_store
from tests.bench.figures import Figure
from tests.bench.rounds import ETCD, OURS, run_together
from tests.bench.site import Site
from tests.support.waiting import wait_until

EXPIRED_KEYS: Final = 1_000_000
TTL_SECONDS: Final = 5
STARTS: Final = 3


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of the snapshots' bytes, and of cold starts."""
    expired = site.scaled(EXPIRED_KEYS)
    title = f"{KEYS:,} keys after {expired:,} expired keys"
    with run_store(site, "expired") as ours, run_store(site, "expired-young") as young, run_etcd(site) as etcd:
        servers = {ETCD: etcd, OURS: ours, YOUNG: young}
        run_together(servers, lambda server: load.fill(server.url, keys=KEYS, value_bytes=VALUE_BYTES))
        site.say(f"writing {expired:,} keys that expire")
        run_together(
            {OURS: ours.leader.url, ETCD: etcd.url},
            lambda url: load.fill_expiring(url, keys=expired, value_bytes=VALUE_BYTES, ttl_seconds=TTL_SECONDS),
        )
        wait_until(
            lambda: ours.leader.status()["store"]["keys"] == KEYS and count_keys(etcd) == KEYS,
            what="all keys to expire",
            timeout_seconds=600,
            every_seconds=1,
        )
        yield compare_bytes(await_rest(ours.leader), name="expired", store=title)
        site.say(f"{STARTS} rounds of cold starts")
        runs = time_starts(servers, keys=KEYS, rounds=STARTS)
    yield compare_starts(runs, peer=YOUNG, name="expired", store=title, target=YOUNG_TARGET)
    yield compare_starts(runs, peer=ETCD, name="expired-etcd", store=title)

"""A large store: 2 GiB in binary values of 10 kB, each written once. They can be compressed to half their size."""

from collections.abc import Iterator
from typing import Final

from tests.bench import load
from tests.bench.age.cold_start import compare_starts, time_starts
from tests.bench.age.counters import await_rest, compare_bytes
from tests.bench.age.stores import RELEASE, Store, prepare_release, run_etcd, run_store
from tests.bench.backup import Cost, run_slkv
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_with_peer
from tests.bench.rounds import ETCD, OURS, run_rounds, run_together, select
from tests.bench.site import Site

VALUE_BYTES: Final = 10_000
KEYS: Final = 2 * 2**30 // VALUE_BYTES
BACKUP_TARGET: Final = Target("ratio", "at most", 0.5)


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of one backup, of the snapshots' bytes, and of one cold start."""
    keys, release = site.scaled(KEYS), prepare_release()
    title = f"{keys * VALUE_BYTES / 2**30:.2g} GiB"
    with run_store(site, "large") as ours, run_etcd(site) as etcd:
        with run_store(site, "large-release", program=release) as released:
            stores = {OURS: ours, RELEASE: released}
            site.say(f"filling three sides with {title}")
            run_together(
                {**stores, ETCD: etcd},
                lambda server: load.fill(server.url, keys=keys, value_bytes=VALUE_BYTES, is_binary=True),
            )
            await_rest(ours.leader)
            site.say("backups")
            costs = run_rounds(stores, lambda store: _back_up(site, store, keys), rounds=1, warms_up=False)
        yield compare_with_peer(
            select(costs, lambda cost: cost.seconds),
            peer=RELEASE,
            name="age-backup",
            title=f"backup of {title}",
            unit="s",
            target=BACKUP_TARGET,
            our_note=_describe_file(costs[OURS][0]),
            peers_note=_describe_file(costs[RELEASE][0]),
        )
        yield compare_bytes(await_rest(ours.leader), name="large", store=title)
        site.say("cold starts")
        runs = time_starts({ETCD: etcd, OURS: ours}, keys=keys, rounds=1)
    yield compare_starts(runs, peer=ETCD, name="large-etcd", store=title)


def _back_up(site: Site, store: Store, keys: int) -> Cost:
    file = site.folder / f"{store.leader.name}.backup"
    cost = run_slkv(store.leader, "backup", str(file))
    file.unlink()
    if cost.result["keys"] != keys:
        raise BenchError(f"the backup of {store.leader.name} does not have {keys:,} keys: {cost.result}")
    return cost


def _describe_file(cost: Cost) -> str:
    return f"a file of {cost.result['sizeBytes'] / 2**20:,.0f} MiB"

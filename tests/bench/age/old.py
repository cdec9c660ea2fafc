"""An old store: 1,000 keys of 200 bytes after 3 million writes, with the README's history of a day.

The undos run at the replicas that took the writes. The values of half of the writes exceed the history in memory, so
only the log has the middle.

The fill is so fast that the leader writes fewer snapshots than at 100 writes a second. So it pauses `TAIL_WRITES`
before the middle and before the end. The newest snapshot is then neither overdue nor brand new.
"""

from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from typing import Final

from tests.bench import load
from tests.bench.age import undo
from tests.bench.age.cold_start import YOUNG, YOUNG_TARGET, compare_starts, time_starts
from tests.bench.age.counters import await_rest, compare_bytes
from tests.bench.age.stores import KEYS, RELEASE, VALUE_BYTES, Server, Store, prepare_release, run_etcd, run_store
from tests.bench.figures import Figure, Target
from tests.bench.rounds import ETCD, OURS, run_together
from tests.bench.site import TOPIC_CONFIG, Site

WRITES: Final = 3_000_000
TAIL_WRITES: Final = 10_000
STARTS: Final = 3
ETCD_TARGET: Final = Target("ratio", "at most", 1)
RECENT_TARGET: Final = Target("ratio", "at most", 0.02)
MIDDLE_TARGET: Final = Target("ratio", "at most", 0.1)
# The operator makes these two settings for `history: {retentionSeconds: 1d}`.
_CONFIG: Final = {**TOPIC_CONFIG, "min.compaction.lag.ms": "86400000"}
_OPTIONS: Final = ("--idempotency-seconds=600",)
_HISTORY_BYTES: Final = 256 * 2**20  # the default


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of undos, of the snapshots' bytes, and of cold starts."""
    writes, release = site.scaled(WRITES), prepare_release()
    options = [*_OPTIONS, f"--history-bytes={site.scaled(_HISTORY_BYTES)}"]
    title = f"{KEYS:,} keys after {writes:,} writes"
    with ExitStack() as stack:
        ours = stack.enter_context(run_store(site, "old", config=_CONFIG, options=options))
        etcd = stack.enter_context(run_etcd(site))
        with run_store(site, "old-release", program=release, config=_CONFIG, options=options) as released:
            stores = {OURS: ours, RELEASE: released}
            site.say(f"filling three sides with {title}")
            _age({**stores, ETCD: etcd}, writes // 2, ours)
            middle = undo.break_flag(stores)
            _age({**stores, ETCD: etcd}, writes // 2, ours)
            recent = undo.break_flag(stores)
            site.say("undos")
            yield from undo.compare_undos(stores, recent, name="recent", to="a recent moment", target=RECENT_TARGET)
            yield from undo.compare_undos(
                stores, middle, name="middle", to="the middle of the log", target=MIDDLE_TARGET
            )
            undo.remove_flag(ours)
        yield compare_bytes(await_rest(ours.leader), name="old", store=title)

        young = stack.enter_context(run_store(site, "old-young", config=_CONFIG, options=options))
        _write({YOUNG: young}, KEYS)
        site.say(f"{STARTS} rounds of cold starts")
        runs = time_starts({ETCD: etcd, OURS: ours, YOUNG: young}, keys=KEYS, rounds=STARTS)
    yield compare_starts(runs, peer=YOUNG, name="old", store=title, target=YOUNG_TARGET)
    yield compare_starts(runs, peer=ETCD, name="old-etcd", store=title, target=ETCD_TARGET)


def _age(servers: Mapping[str, Server], writes: int, ours: Store) -> None:
    _write(servers, writes - TAIL_WRITES)
    await_rest(ours.leader)
    _write(servers, TAIL_WRITES)


def _write(servers: Mapping[str, Server], writes: int) -> None:
    run_together(servers, lambda server: load.fill(server.url, keys=KEYS, writes=writes, value_bytes=VALUE_BYTES))

"""The start of one more replica beside running ones.

A replica joins two replicas of its own build, and a fourth member joins an etcd of three. Each time runs from the start
of the process. A replica's time ends when it is Ready.

etcd's time ends as soon as the member has loaded its snapshot, although it serves only later. A new member announces
itself by a Raft request. If the snapshot already contains that request, the member waits until it times out after 7 s.
"""

import json
import statistics
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final, NamedTuple

from tests.bench import load
from tests.bench.errors import BenchError
from tests.bench.etcd import Etcd, EtcdCluster, Member
from tests.bench.figures import Figure, Target, compare_sides, paired_ratio
from tests.bench.filling import create_filled_topic, share_million_keys
from tests.bench.group import Group
from tests.bench.rounds import ETCD, OURS, run_together
from tests.bench.sides import format_urls
from tests.bench.site import KEYS, Site
from tests.bench.start import LARGE_KEYS
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until

RUNS: Final = 3
OVERWRITES: Final = 10
CPU_ROUNDS: Final = 2
CPU_KEYS: Final = 640_000
TARGET: Final = Target("ratio", "at most", 1)
CPU_TARGET: Final = Target("ratio", "at most", 0.5)
_SETTLE_SECONDS: Final = 3.0
"""The leader learns of a new follower, or of its end, within this time. No status shows it."""
_READY_SECONDS: Final = 900.0
_POLL_SECONDS: Final = 0.05


class Arrival(NamedTuple):
    """The time and the processor time of a new replica until it is Ready."""

    seconds: float
    cpu_seconds: float


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figure of a million keys."""
    topics, folder = share_million_keys(site), site.folder / "peer-start"
    folder.mkdir()
    with EtcdCluster(folder, size=3) as etcd, ExitStack() as stack:
        stores = {
            build: stack.enter_context(Group(site, topics[build], name=f"peer-start-{build}", size=2, program=program))
            for build, program in site.builds.items()
        }
        run_together({ETCD: etcd, **stores}, lambda side: side.await_ready())
        site.say(f"filling etcd with {KEYS:,} keys")
        load.fill(etcd.leader().url, keys=KEYS)
        site.say(f"{RUNS} rounds: one more server")
        runs: dict[str, list[float]] = {name: [] for name in (*stores, ETCD)}
        for _ in range(RUNS):  # in a fixed order, so that each side settles during the turns of the others
            for build, store in stores.items():
                runs[build].append(_start(store, "peer").seconds)
            runs[ETCD].append(_join(etcd, site))
    yield compare_sides(runs, name="peer-start", title="one more server with 1M keys", unit="s", target=TARGET)


def measure_cpu(site: Site) -> Iterator[Figure]:
    """Yield the processor time of a start from a peer, against a replay of the same log from a file."""
    options, replay = ["--log", str(site.folder / "peer-start-cpu.slkv")], "replay of a file"
    with Group(site, "unused", name="peer-start-cpu", size=1, has_etcd_port=True, options=options) as store:
        store.await_ready()
        site.say(f"filling a store with {CPU_KEYS:,} keys")
        load.fill(format_urls(store.etcd_ports), keys=CPU_KEYS)
        site.say(f"{CPU_ROUNDS} rounds of starts")
        runs: dict[str, list[float]] = {replay: [], OURS: []}
        for _ in range(CPU_ROUNDS):
            runs[replay].append(_start(store, "log").cpu_seconds)
            runs[OURS].append(_start_after_settling(store).cpu_seconds)
    title = f"processor time of a start from a peer with {CPU_KEYS:,} keys"
    yield compare_sides(runs, peer=replay, name="peer-start-cpu", title=title, unit="s", target=CPU_TARGET)


def measure_large(site: Site) -> Iterator[Figure]:
    """Yield the start with ten times the records, and with ten times the keys, against a million keys."""
    with _lone_leader(site, create_filled_topic(site, keys=KEYS), name="small") as small:
        site.say(f"{RUNS} pairs of starts with {KEYS:,} keys, with and without {OVERWRITES} further writes of each key")
        topic = create_filled_topic(site, keys=KEYS, times=1 + OVERWRITES)
        ours, peers = _time_pairs(site, topic, small)
        title = f"one more replica with 1M keys and {OVERWRITES}M retained writes"
        yield _compare("peer-start-retained", title, ours, "without them", peers, at_most=1.5)
        site.say(f"{RUNS} pairs of starts with {LARGE_KEYS:,} and {KEYS:,} keys")
        ours, peers = _time_pairs(site, create_filled_topic(site, keys=LARGE_KEYS), small)
        yield _compare("peer-start-10m", "one more replica with 10M keys", ours, "1M keys", peers, at_most=11)


@contextmanager
def _lone_leader(site: Site, topic: str, *, name: str) -> Iterator[Group]:
    with Group(site, topic, name=f"peer-start-{name}", size=1) as group:
        group.replicas[0].await_ready(timeout_seconds=_READY_SECONDS)
        group.await_leader()
        yield group


def _time_pairs(site: Site, topic: str, small: Group) -> tuple[list[float], list[float]]:
    """Return the times of the starts on `topic`, and of those in `small` between them."""
    with _lone_leader(site, topic, name="large") as large:
        pairs = [(_start_after_settling(large).seconds, _start_after_settling(small).seconds) for _ in range(RUNS)]
    return [ours for ours, _ in pairs], [peers for _, peers in pairs]


def _start_after_settling(group: Group) -> Arrival:
    time.sleep(_SETTLE_SECONDS)
    return _start(group, "peer")


def _start(group: Group, source: str) -> Arrival:
    began_at = time.monotonic()
    with group.build_replica("new", options=[f"--start-from={source}"]) as replica:
        replica.await_ready(timeout_seconds=_READY_SECONDS, every_seconds=_POLL_SECONDS)
        arrival = Arrival(time.monotonic() - began_at, replica.cpu_seconds())
        start = replica.status()["start"]
    if start["source"] != source:
        raise BenchError(f"{replica.name} has not started from the {source}: {start}")
    return arrival


def _join(etcd: EtcdCluster, site: Site) -> float:
    """Add a member, and remove it again. Return the seconds until it had all keys."""
    member = Member(f"new-{time.monotonic_ns()}")

    def change(action: str, **fields: object) -> dict:
        def ask() -> dict | None:  # etcd refuses a change for some seconds after the last one
            with ReplicaClient("127.0.0.1", etcd.servers[0].port) as client:
                reply = client.request("POST", f"/v3/cluster/member/{action}", body=json.dumps(fields).encode())
            return reply.json() if reply.status == 200 else None

        return wait_until(ask, what=f"etcd to {action} a member", timeout_seconds=60, every_seconds=0.5)

    member_id = change("add", peerURLs=[member.peer_url])["member"]["ID"]
    others = [each.member for each in etcd.servers]
    options = ["--initial-cluster-state=existing", "--log-level=info"]
    began_at = time.monotonic()
    with Etcd(site.folder / "peer-start", options, member=member, others=others) as new:

        def has_keys() -> bool:
            new.require_running()
            return '"applied snapshot"' in new.read_output()

        wait_until(has_keys, what="etcd's snapshot", timeout_seconds=120, every_seconds=_POLL_SECONDS)
        seconds = time.monotonic() - began_at
        change("remove", ID=member_id)
    return seconds


def _compare(name: str, title: str, ours: list[float], peer: str, peers: list[float], *, at_most: float) -> Figure:
    return Figure(
        name=name,
        title=title,
        unit="s",
        ours=statistics.median(ours),
        peer=peer,
        peers=statistics.median(peers),
        ratio=paired_ratio(ours, peers),
        target=Target("ratio", "at most", at_most),
        our_runs=ours,
        peer_runs=peers,
    )

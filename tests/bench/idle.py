"""The processor time of three idle replicas with a million keys, beside the baseline's and three members of etcd."""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Final

from tests.bench import load
from tests.bench.etcd import EtcdCluster
from tests.bench.figures import Figure, Target
from tests.bench.filling import share_million_keys
from tests.bench.group import Group
from tests.bench.site import KEYS, Site

SIZE: Final = 3
IDLE_SECONDS: Final = 60.0
TARGETS: Final = {"baseline": Target("ratio", "at most", 0.5), "etcd": None}
_SETTLE_SECONDS: Final = 15.0


def measure(site: Site) -> Iterator[Figure]:
    """Yield a figure for each peer. All sides idle at the same time."""
    site.say(f"filling the stores and etcd with {KEYS:,} keys")
    folder = site.folder / "idle"
    folder.mkdir()
    with ExitStack() as stack:
        etcd = stack.enter_context(EtcdCluster(folder, size=SIZE))
        etcd.await_ready()
        load.fill(etcd.leader().url, keys=KEYS)
        sides: dict[str, EtcdCluster | Group] = {"etcd": etcd}
        for name, topic in share_million_keys(site).items():
            sides[name] = Group(
                site, topic, name=f"idle-{name}", size=SIZE, program=site.builds[name], has_etcd_port=True
            )
            stack.enter_context(sides[name]).await_ready()
        site.say(f"{IDLE_SECONDS:.0f} s without a request")
        time.sleep(_SETTLE_SECONDS)
        before = {name: side.cpu_seconds() for name, side in sides.items()}
        time.sleep(IDLE_SECONDS)
        percent = {
            name: 100 * (side.cpu_seconds() - before[name]) / IDLE_SECONDS / SIZE for name, side in sides.items()
        }
    ours = percent.pop("ours")
    for peer, peers in percent.items():
        yield Figure(
            name=f"idle-cpu-{peer}",
            title=f"processor time of each of {SIZE} idle servers with 1M keys",
            unit="% of one core",
            ours=ours,
            peer=peer,
            peers=peers,
            ratio=ours / peers,
            target=TARGETS[peer],
        )

"""Runs etcd, a store and the baseline's store side by side.

Every comparison uses the same client program with the same arguments, and so etcd's API on all sides. The
client shares the processors with the servers. A cheaper protocol on one side would therefore count as a faster server.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from typing import TypeAlias

from tests.bench.etcd import EtcdCluster
from tests.bench.group import Group
from tests.bench.programs import Place
from tests.bench.rounds import ETCD
from tests.bench.site import TOPIC_CONFIG, Site

Side: TypeAlias = EtcdCluster | Group
Sides: TypeAlias = Mapping[str, Side]


@contextmanager
def run_sides(
    site: Site,
    name: str,
    *,
    size: int,
    core: int | None = None,
    topic_config: Mapping[str, str] = TOPIC_CONFIG,
    places: Sequence[Place] = (),
) -> Iterator[Sides]:
    """Yield `size` members of etcd, and as many replicas of each build on a topic with as many copies.

    All have default settings. Our side is the second, so each of its runs is next to the runs of both other sides.
    """
    folder = site.folder / name
    folder.mkdir()
    with ExitStack() as stack:
        sides: dict[str, Side] = {ETCD: stack.enter_context(EtcdCluster(folder, size=size, core=core, places=places))}
        for build, program in site.builds.items():
            topic = stack.enter_context(site.new_topic(copies=size, config=topic_config))
            store = Group(
                site,
                topic,
                name=f"{name}-{build}",
                size=size,
                core=core,
                program=program,
                has_etcd_port=True,
                places=places,
            )
            sides[build] = stack.enter_context(store)
        for side in sides.values():
            side.await_ready()
        yield sides


def select_stores(sides: Sides) -> dict[str, Group]:
    """Return the sides without etcd."""
    return {name: side for name, side in sides.items() if isinstance(side, Group)}


def list_ports(side: Side) -> list[int]:
    """Return the ports of etcd's API, the leader's first. A lone client uses the first port that it is given."""
    leader, _ = side.await_leader()
    leaders_port = side.etcd_ports[side.servers.index(leader)]
    return [leaders_port, *(port for port in side.etcd_ports if port != leaders_port)]


def format_urls(ports: list[int]) -> str:
    """Return the addresses at which the load generator uses etcd's client."""
    return ",".join(f"etcd://127.0.0.1:{port}" for port in ports)

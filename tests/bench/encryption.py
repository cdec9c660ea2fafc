"""The cost of an encrypted topic: the same build runs an encrypted and a plain store in turns.

The processor time of a request is measured as in `cpu_per_request`: at a lone leader with a full history. The start is
measured as in `footprint`: a new process reads the whole topic, until it is Ready.
"""

import functools
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from typing import Final

from tests.bench import cpu_per_request, load
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_sides
from tests.bench.filling import create_filled_topic
from tests.bench.group import Group
from tests.bench.programs import CLIENT_CORE, SERVER_CORE
from tests.bench.replica import Replica
from tests.bench.rounds import OURS, Runs, run_rounds, run_together
from tests.bench.sides import format_urls
from tests.bench.site import KEYS, Site
from tests.support.log.encrypted import write_keys

ROUNDS: Final = 8
STARTS: Final = 4
PUT_TARGET: Final = Target("ratio", "at most", 1.15)
GET_TARGET: Final = cpu_per_request.TARGET  # equal, apart from noise
START_TARGET: Final = Target("ratio", "at most", 1.4)
_PLAIN: Final = "plain"


def measure(site: Site) -> Iterator[Figure]:
    """Yield the figures of the encrypted store. Its peer is the plain store."""
    keys = write_keys(site.folder / "encryption-keys", "first")
    variables = f"SLKV_REPLICA_ENCRYPTION_KEYS_DIR={keys}", "SLKV_REPLICA_ENCRYPTION_KEY=first"
    programs = {_PLAIN: site.program, OURS: ("env", *variables, *site.program)}
    yield from _measure_requests(site, programs)

    topics = run_together(programs, lambda program: create_filled_topic(site, keys=KEYS, program=program))
    replicas = {side: Replica(site, topics[side], name=f"cold-{side}", program=programs[side]) for side in programs}
    site.say(f"{STARTS} rounds of starts")
    runs = run_rounds(replicas, _time_start, rounds=STARTS)
    yield _compare(runs, "start", "start alone with 1M keys", "s", START_TARGET)


def _measure_requests(site: Site, programs: Mapping[str, Sequence[str]]) -> Iterator[Figure]:
    etcd_urls: dict[Replica, str] = {}

    def put_with_etcd(leader: Replica) -> None:
        load.drive(etcd_urls[leader], "put", **cpu_per_request.SIZE, core=CLIENT_CORE, warm_up_seconds=0)

    with ExitStack() as stack:
        leaders = {}
        for side, program in programs.items():
            topic = create_filled_topic(site, keys=cpu_per_request.KEYS, program=program)
            store = Group(site, topic, name=topic, size=1, core=SERVER_CORE, program=program, has_etcd_port=True)
            leaders[side] = stack.enter_context(store).await_ready()
            etcd_urls[leaders[side]] = format_urls(store.etcd_ports)
            cpu_per_request.fill_history(leaders[side])
        if [side for side, leader in leaders.items() if "encryption" in leader.status()] != [OURS]:
            raise BenchError("one store must be encrypted, and the other one plain")
        for name, title, drive, target in (
            ("http-put", "a PUT", cpu_per_request.drive_puts, PUT_TARGET),
            ("etcd-put", "a put over etcd's API", put_with_etcd, PUT_TARGET),
            ("http-get", "a GET", cpu_per_request.drive_gets, GET_TARGET),
        ):
            site.say(f"{ROUNDS} rounds of {title}")
            runs = run_rounds(leaders, functools.partial(cpu_per_request.measure_us, drive=drive), rounds=ROUNDS)
            yield _compare(runs, name, f"processor time of {title}", "µs", target)


def _time_start(replica: Replica) -> float:
    with replica:
        seconds = replica.await_ready()
        if (keys := replica.status()["store"]["keys"]) != KEYS:
            raise BenchError(f"{replica.name} has started with {keys:,} of {KEYS:,} keys")
    return seconds


def _compare(runs: Runs[float], name: str, title: str, unit: str, target: Target) -> Figure:
    figure = compare_sides(runs, peer=_PLAIN, name=f"encrypted-{name}", title=f"encrypted: {title}", unit=unit)
    return replace(figure, peer_runs=runs[_PLAIN], target=target)

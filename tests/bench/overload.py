"""Needless elections: counts the claims of the leadership in a store whose replicas are overloaded, but never fail.

Three replicas share one processor with programs that only compute. A thousand clients write and read at all three.
With `--baseline`, the other checkout's replicas get the same load.
"""

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Final

from tests.bench.figures import Figure, Target
from tests.bench.group import Group
from tests.bench.load import Observer
from tests.bench.programs import SERVER_CORE, Program
from tests.bench.site import Site
from tests.chaos.log_watch import LogWatch

SIZE: Final = 3
CONNECTIONS: Final = 1000
SECONDS: Final = 60.0
BUSY_PROGRAMS: Final = (8, 32)
TARGET: Final = Target("value", "at most", 0)


def measure(site: Site) -> Iterator[Figure]:
    """Yield a figure for each number of busy programs."""
    for busy in BUSY_PROGRAMS:
        title = f"elections in {SECONDS:.0f} s, {CONNECTIONS:,} clients, one core shared with {busy} busy programs"
        site.say(title)
        ours, our_note = _count_elections(site, site.program, busy=busy)
        peers, peers_note = _count_elections(site, site.baseline, busy=busy) if site.baseline else (None, "")
        yield Figure(
            name=f"overload-elections-{busy}",
            title=title,
            unit="elections",
            ours=ours,
            our_note=our_note,
            peer="baseline" if site.baseline else None,
            peers=peers,
            peers_note=peers_note,
            target=TARGET,
        )


def _count_elections(site: Site, program: Sequence[str], *, busy: int) -> tuple[int, str]:
    """Return the number of claims under the load, and a note on the writes."""
    topic = site.create_topic(copies=SIZE)
    with ExitStack() as stack:
        group = stack.enter_context(Group(site, topic, name="overload", size=SIZE, core=SERVER_CORE, program=program))
        group.await_ready()
        urls = [replica.url for replica in group.replicas]
        observer = stack.enter_context(Observer(urls, connections=CONNECTIONS, prefix="overload-"))
        _, first_term = group.await_leader()
        begin = time.time()
        with ExitStack() as load:
            for _ in range(busy):
                command = [sys.executable, "-c", "while True: pass"]
                load.enter_context(Program("busy", command, log=site.folder / "busy.log", core=SERVER_CORE))
            time.sleep(SECONDS)
            until = time.time()
        observation = observer.finish()
        leader, _ = group.await_leader()
        with LogWatch(site.bootstrap_servers, topic) as log:
            log.await_position(leader.status()["log"]["position"])
            elections = sum(term > first_term for term, _ in log.claims)
    return elections, f"longest pause of writes {observation.write_silence(since=begin, until=until):.2f} s"

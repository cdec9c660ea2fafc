"""The pause of writes when the leader's packets to and from Kafka are dropped, while its peers still reach it.

Each replica runs on a host of the testbed. The clients and the checks are those of `failover`. The replicas have
fixed ports, so the builds run one after the other. Timeouts decide this pause, and the machine's speed does not.
"""

import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Final

from tests.bench.failover import CONNECTIONS, SIZE, require_unharmed
from tests.bench.figures import Figure, Target, compare_sides, longest_note
from tests.bench.load import Observer
from tests.bench.rounds import OURS
from tests.bench.site import Site
from tests.chaos.http_client import HTTP_PORT
from tests.chaos.replicas import Replica, Setting, leaders
from tests.support.log.kafka import KafkaCluster
from tests.support.replica.client import ReplicaClient
from tests.support.waiting import wait_until
from tools.commands import run
from tools.testbed import layout

TIMES: Final = 3
TARGET: Final = Target("value", "at most", 2.0)
_BEFORE_SECONDS: Final = 3.0
_AFTER_SECONDS: Final = 1.0
_RECOVERY_SECONDS: Final = 60.0


def measure(site: Site) -> Iterator[Figure]:
    """Yield the median pause. This needs a testbed with three hosts."""
    site.say(f"{TIMES} times: the leader is cut off from Kafka")
    runs = {build: _observe_cuts(site, program) for build, program in site.builds.items()}
    yield compare_sides(
        runs,
        name="kafka-cut",
        title=f"leader cut off from Kafka: no write acknowledged, median of {TIMES}",
        unit="s",
        our_note=longest_note(runs[OURS]),
        target=TARGET,
    )


def _observe_cuts(site: Site, program: Sequence[str]) -> list[float]:
    topic = site.create_topic(copies=SIZE)
    setting = Setting(
        testbed=os.environ["TESTBED"],
        log=site.log_url(topic),
        log_id=KafkaCluster(site.bootstrap_servers).topic_id(topic),
        write_mode="Leader",
        folder=site.folder,
        program=program,
        has_zones=False,  # Otherwise the leader could move during a measurement.
    )
    replicas = [Replica(setting, number) for number in range(1, SIZE + 1)]
    with ExitStack() as stack:
        for replica in replicas:
            replica.start()
            stack.callback(replica.kill)
        for replica in replicas:
            replica.await_ready()
        return [_observe_cut(replicas, prefix=f"cut-{number}-") for number in range(TIMES)]


def _observe_cut(replicas: Sequence[Replica], *, prefix: str) -> float:
    def find_leader() -> list[Replica] | None:
        return leaders(replicas) if len({replica.term for replica in replicas}) == 1 else None

    [leader] = wait_until(find_leader, what="all replicas to agree on a leader", timeout_seconds=_RECOVERY_SECONDS)
    others = [replica for replica in replicas if replica is not leader]
    urls = [f"http://{replica.address}:{HTTP_PORT}" for replica in others]
    with Observer(urls, connections=CONNECTIONS, prefix=prefix) as observer:
        time.sleep(_BEFORE_SECONDS)
        cut_at = time.time()
        for number in range(1, SIZE + 1):
            _fault("cut", leader.host, layout.broker_name(number))
        wait_until(lambda: leaders(others), what="another leader", timeout_seconds=_RECOVERY_SECONDS)
        time.sleep(_AFTER_SECONDS)
        until = time.time()
        observation = observer.finish()
    _fault("heal", leader.host)
    require_unharmed(observation, [(replica.name, _read_keys(replica, prefix)) for replica in others])
    return observation.write_silence(since=cut_at, until=until)


def _read_keys(replica: Replica, prefix: str) -> set[str]:
    with ReplicaClient(replica.address, HTTP_PORT) as client:
        client.get(prefix.encode(), consistency="linearizable")
    return set(replica.items(prefix=prefix))


def _fault(*words: str) -> None:
    run(os.environ["TESTBED"], "fault", *words, timeout_seconds=120)

"""A leader and a follower answer random requests as etcd does, but for the differences of `differences.py`.

| variable | meaning |
|---|---|
| `DIFFERENTIAL_REQUESTS` | the number of random requests |
| `DIFFERENTIAL_SEED` | another number gives other requests |
| `ETCD_SERVER=etcd` | compares etcd with etcd, which tests the comparison |
"""

import contextlib
import math
import os
from random import Random

import pytest
from hypothesis import HealthCheck, Phase, given, seed, settings
from hypothesis import strategies as st

from sharedlogkv_replica.etcd_api import messages_pb2 as pb
from tests.etcd.differential.comparison import Comparison, align_revisions
from tests.etcd.differential.connection import Connection
from tests.etcd.support.cluster import Server, chosen_server, running_cluster

REQUESTS = int(os.environ.get("DIFFERENTIAL_REQUESTS", "3000"))
SEED = int(os.environ.get("DIFFERENTIAL_SEED", "0"))
REQUESTS_OF_RUN = 100


def draw_seeds(count):
    """Return a seed for each run. Hypothesis would repeat a failed run, which can't work once the stores differ."""
    seeds = []

    @seed(SEED)
    @given(st.integers(min_value=0, max_value=1 << 64))
    @settings(
        max_examples=count,
        phases=[Phase.generate],
        database=None,
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
    def collect(run_seed):
        seeds.append(run_seed)

    collect()
    return seeds


@pytest.fixture
def connections(tmp_path):
    """A connection to a new etcd, and one to each member of a new cluster under test."""
    size = 2 if chosen_server() is Server.REPLICA else 1
    with (
        running_cluster(tmp_path / "etcd", Server.ETCD) as etcd,
        running_cluster(tmp_path / "subject", size=size) as subject,
        contextlib.ExitStack() as stack,
    ):
        yield [stack.enter_context(contextlib.closing(Connection(url))) for url in (etcd.url, *subject.urls)]


@pytest.mark.timeout(300 + REQUESTS // 10)
def test_random_requests_get_the_answers_of_etcd(connections, capsys):
    etcd, *members = connections
    comparison = Comparison(etcd, subject_is_etcd=chosen_server() is Server.ETCD)

    align_revisions(etcd, members[0])
    for random in map(Random, draw_seeds(math.ceil(REQUESTS / REQUESTS_OF_RUN))):
        comparison.run(random.choice(members), random, REQUESTS_OF_RUN)
    count = comparison.outcomes.total()
    for (kind, refusal), number in sorted(comparison.outcomes.items()):
        print(f"{number:7} {kind} {refusal}")
    with capsys.disabled():
        print(f"\n{count} random requests and {comparison.event_count} events were as in etcd")
    assert count >= REQUESTS


def test_a_short_lease_without_an_id_gets_the_answer_of_etcd(connections):
    """Random requests have no such lease, because it would expire among them."""
    for ttl_seconds in (-5, 0, 1, 2, 3):
        answers = [connection.call(pb.LeaseGrantRequest(TTL=ttl_seconds)) for connection in connections]
        assert all(answer.ID > 0 for answer in answers)
        assert len({answer.TTL for answer in answers}) == 1

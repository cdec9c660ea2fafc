"""The seed of a run determines the requests of the clients, and the order of the nemeses."""

import itertools
import random

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.nemeses.table import NEMESES
from tests.chaos.nemesis_runner import order
from tests.chaos.planned_requests import ABILITIES, plan_requests


def planned_requests(seed: int, process: int) -> list[object]:
    return list(itertools.islice(plan_requests(seed, process, ABILITIES[WriteMode.LEADER]), 500))


def test_each_seed_gives_each_client_its_own_requests() -> None:
    assert planned_requests(7, 1) == planned_requests(7, 1)
    assert len({repr(planned_requests(seed, process)) for seed in (7, 8) for process in (1, 2)}) == 4


def test_each_seed_gives_its_own_order_of_nemeses_in_every_round() -> None:
    repeated = [nemesis for nemesis in NEMESES.values() if not nemesis.is_last]

    def names(seed: int) -> list[str]:
        rounds = order(list(NEMESES.values()), random.Random(seed), until=float("inf"))
        return [nemesis.name for nemesis in itertools.islice(rounds, 3 * len(repeated))]

    assert names(7) == names(7)
    assert names(7) != names(8)
    assert all(names(7).count(nemesis.name) == 3 for nemesis in repeated)


def test_nemeses_that_stop_the_compaction_come_once_at_the_end() -> None:
    last = [name for name, nemesis in NEMESES.items() if nemesis.is_last]
    assert last
    for until in (None, 0.0):
        names = [nemesis.name for nemesis in order(list(NEMESES.values()), random.Random(7), until=until)]
        assert names[-len(last) :] == last
        assert all(names.count(name) == 1 for name in names)

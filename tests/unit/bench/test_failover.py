"""The failover benchmark computes figures from the clients' answers, and rejects invalid runs."""

import pytest

from tests.bench.errors import BenchError
from tests.bench.failover import CHANGES, compare_pauses, require_unharmed
from tests.bench.silence import Observation


def observation(*acknowledged: str, failed_reads: int = 0) -> Observation:
    times = {key: float(number) for number, key in enumerate(acknowledged)}
    return Observation(times, not_written=0, unknown=0, failed_reads=failed_reads, first_failure="503 no")


def test_a_replica_may_hold_more_than_was_acknowledged() -> None:
    require_unharmed(observation("a"), [("one", {"a", "unknown"})])


def test_a_lost_write_is_an_error_and_no_figure() -> None:
    with pytest.raises(BenchError, match="two lost 1 acknowledged writes, b among them"):
        require_unharmed(observation("a", "b"), [("one", {"a", "b"}), ("two", {"a"})])


def test_a_refused_read_is_an_error_and_no_figure() -> None:
    with pytest.raises(BenchError, match="2 reads failed, the first with: 503 no"):
        require_unharmed(observation(failed_reads=2), [])


def test_one_side_of_a_pair_is_the_median_of_several_pauses_and_the_longest_is_shown() -> None:
    figure = compare_pauses(
        CHANGES[-1], {"ours": [0.4, 2.0, 0.5, 0.3, 0.3, 0.1], "etcd": [1.0, 1.1, 1.9, 1.2, 1.3, 1.4]}
    )
    assert (figure.our_runs, figure.peer_runs) == ([0.5, 0.3], [1.1, 1.3])
    assert (figure.our_note, figure.peers_note) == ("longest 2 s", "longest 1.9 s")

"""The failover benchmark computes figures from the clients' answers, and rejects invalid runs."""

import pytest

from tests.bench.errors import BenchError
from tests.bench.failover import CHANGES, Change, Seen, figures, require_unharmed
from tests.bench.silence import Observation


def change(name: str) -> Change:
    return next(one for one in CHANGES if one.name == name)


def observation(*acknowledged: str, failed_reads: int = 0) -> Observation:
    times = {key: float(number) for number, key in enumerate(acknowledged)}
    return Observation(times, {}, not_written=0, unknown=0, failed_reads=failed_reads, first_failure="503 no")


def test_a_replica_may_hold_more_than_was_acknowledged() -> None:
    require_unharmed(observation("a"), [("one", {"a", "unknown"})])


def test_a_lost_write_is_an_error_and_no_figure() -> None:
    with pytest.raises(BenchError, match="two lost 1 acknowledged writes, b among them"):
        require_unharmed(observation("a", "b"), [("one", {"a", "b"}), ("two", {"a"})])


def test_a_refused_read_is_an_error_and_no_figure() -> None:
    with pytest.raises(BenchError, match="2 reads failed, the first with: 503 no"):
        require_unharmed(observation(failed_reads=2), [])


def pauses(*seconds: float) -> list[Seen]:
    return [Seen(one, one / 100, unknown=1) for one in seconds]


def test_a_crash_is_judged_by_its_median_pause() -> None:
    writes, reads = figures(change("failover-crash"), pauses(0.4, 2.0, 0.5))
    assert (writes.ours, writes.our_note, writes.is_met) == (0.5, "longest 2", True)
    assert writes.details["unknown_writes"] == 3
    assert reads.ours == pytest.approx(20.0)
    assert (reads.unit, reads.is_met) == ("ms", None)


@pytest.mark.parametrize(("etcd_seconds", "is_met"), [(1.0, True), (0.9, False)])
def test_a_crash_may_take_half_as_long_as_with_etcd(etcd_seconds: float, is_met: bool) -> None:
    *_, compared = figures(change("failover-crash"), pauses(0.5), pauses(0.1, etcd_seconds, 9.0))
    assert (compared.peers, compared.is_met) == (etcd_seconds, is_met)

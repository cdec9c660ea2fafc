"""Which nemeses a command line runs."""

from pathlib import Path

import pytest

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.__main__ import split_nemeses
from tests.chaos.lost_writes.nemeses import LOSS_NEMESES
from tests.chaos.nemeses.table import NEMESES
from tests.chaos.run import Options


def split(**options):
    return split_nemeses(Options(testbed="", bootstrap_servers="", folder=Path(), seed=0, seconds=1800, **options))


def test_a_long_run_has_every_nemesis():
    assert split() == (list(NEMESES), list(LOSS_NEMESES))


def test_named_nemeses_run_alone():
    assert split(nemeses=["race"]) == (["race"], [])
    assert split(nemeses=["power-failure"]) == ([], ["power-failure"])


def test_without_a_leader_no_write_is_lost():
    others, losses = split(write_mode=WriteMode.LEADERLESS)
    assert ("roll" in others, "race" in others, losses) == (True, False, [])


@pytest.mark.parametrize("name", ["race", "power-failure"])
def test_a_nemesis_of_another_write_mode_is_refused(name):
    with pytest.raises(ValueError, match="write mode"):
        split(nemeses=[name], write_mode=WriteMode.LEADERLESS)

"""Limits grow with the distance from the log, and with nothing else."""

from sharedlogkv_replica.core.health.distance import ANSWERS, Distance


def measure(*answers_seconds):
    distance = Distance()
    for seconds in answers_seconds:
        distance.note_answer(seconds)
    return distance.extra_seconds


def test_a_slow_connection_and_an_outage_add_nothing_to_a_log_nearby():
    assert measure(5, 0.002, 4, 4) == 0


def test_a_log_that_has_moved_away_gets_more_time():
    assert measure(0.002, *[0.4] * ANSWERS) > 2 * 0.4

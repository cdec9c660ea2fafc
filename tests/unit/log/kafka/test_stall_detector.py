"""When the reader replaces its consumer."""

from sharedlogkv_replica.core.records import Position
from sharedlogkv_replica.log.kafka.stall_detector import OTHER_ZONE_SECONDS, StallDetector


def stalls(detector: StallDetector, seconds: range, *, position: int, end: int) -> list[int]:
    """Poll in vain once a second, and return the times at which the consumer is replaced."""
    return [now for now in seconds if detector.check(Position(position), known_end=Position(end), now=now)]


def test_the_time_at_the_end_of_the_log_does_not_count() -> None:
    detector = StallDetector()
    assert stalls(detector, range(100), position=5, end=5) == []
    assert stalls(detector, range(100, 102), position=5, end=6) == [101]


def test_a_starting_reader_gets_more_time() -> None:
    assert stalls(StallDetector(), range(20), position=0, end=5) == [16]


def test_a_consumer_that_makes_progress_stays() -> None:
    detector = StallDetector()
    assert not any(detector.check(Position(now), known_end=Position(1000), now=now) for now in range(100))


def test_the_timeout_grows_until_the_reader_has_caught_up() -> None:
    detector = StallDetector()
    assert stalls(detector, range(10), position=5, end=9) == [1, 4, 9]
    assert stalls(detector, range(10, 20), position=6, end=9) == [18]
    assert stalls(detector, range(20, 22), position=9, end=10) == [21]


def test_the_reader_leaves_its_zone_for_a_while_if_a_new_consumer_does_not_help() -> None:
    detector = StallDetector()
    stalls(detector, range(2), position=5, end=9)
    assert detector.may_use_zone(2)
    stalls(detector, range(2, 5), position=5, end=9)
    assert not detector.may_use_zone(5)
    assert detector.may_use_zone(5 + OTHER_ZONE_SECONDS)


def test_the_pause_of_a_quota_is_no_stall() -> None:
    detector = StallDetector()
    detector.note_throttle(until=20)
    assert stalls(detector, range(22), position=5, end=9) == [21]

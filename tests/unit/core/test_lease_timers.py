"""The deadlines that a leader keeps for the leases of clients."""

from sharedlogkv_replica.core.leases import EXPIRY_RETRY_SECONDS, LeaseTimers
from sharedlogkv_replica.core.records import LeaseId

A, B, C = (LeaseId(digit * 16) for digit in "abc")


def started_at_100(*leases: tuple[LeaseId, int]) -> LeaseTimers:
    """Return timers for these leases and times to live, which were started at the time 100."""
    timers = LeaseTimers()
    for lease_id, ttl_seconds in leases:
        timers.add(lease_id, ttl_seconds)
    assert timers.poll_expired(100, limit=10) == []
    return timers


def test_a_lease_expires_one_time_to_live_after_the_first_check() -> None:
    timers = started_at_100((A, 10))
    assert timers.poll_expired(109.9, limit=10) == []
    assert timers.poll_expired(110, limit=10) == [A]


def test_a_keepalive_moves_the_deadline() -> None:
    timers = started_at_100((A, 10))
    timers.extend(A, 115)
    assert timers.poll_expired(114.9, limit=10) == []
    assert timers.poll_expired(115, limit=10) == [A]


def test_a_lease_has_no_deadline_before_its_timer_starts() -> None:
    timers = LeaseTimers()
    timers.add(A, 10)
    timers.extend(A, 105)
    assert timers.deadline(A) is None
    timers.poll_expired(100, limit=10)
    assert timers.deadline(A) == 110


def test_an_expired_lease_is_returned_again_until_it_is_discarded() -> None:
    timers = started_at_100((A, 10))
    assert timers.poll_expired(110, limit=10) == [A]
    assert timers.poll_expired(110 + EXPIRY_RETRY_SECONDS / 2, limit=10) == []
    assert timers.poll_expired(110 + EXPIRY_RETRY_SECONDS, limit=10) == [A]
    timers.discard(A)
    assert timers.poll_expired(1000, limit=10) == []


def test_a_lease_that_is_granted_again_does_not_inherit_the_old_deadline() -> None:
    timers = started_at_100((A, 10))
    timers.discard(A)
    timers.add(A, 10)
    assert timers.poll_expired(110, limit=10) == []
    assert timers.deadline(A) == 120


def test_the_earliest_deadlines_come_first_and_the_rest_comes_in_the_next_call() -> None:
    timers = started_at_100((A, 30), (B, 10), (C, 20))
    assert timers.poll_expired(200, limit=2) == [B, C]
    assert timers.poll_expired(200, limit=2) == [A]


def test_ended_leases_leave_no_checks_behind() -> None:
    timers = started_at_100((A, 3600))
    for number in range(5000):
        timers.add(LeaseId(f"{number:016x}"), 3600)
        timers.poll_expired(100, limit=10)
        timers.discard(LeaseId(f"{number:016x}"))
    assert len(timers._checks) < 2000
    assert timers.poll_expired(3700, limit=10) == [A]

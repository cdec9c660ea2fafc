"""The deadlines that a leader keeps for the leases of clients, and the times of their checkpoints."""

import itertools

from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.lease.lease_timers import EXPIRY_RETRY_SECONDS, MAX_CHECKPOINT_SECONDS, LeaseTimers
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.storage.store import Store

A, B, C = (LeaseId(digit * 16) for digit in "abc")
EPOCH = 7
MONTH_SECONDS = 30 * 24 * 3600


class Leader:
    """Leases and their timers."""

    def __init__(self, *leases: tuple[LeaseId, int]) -> None:
        self.leases = Store().leases
        for lease_id, ttl_seconds in leases:
            self.grant(lease_id, ttl_seconds)
        self.timers = self.leases.start_timers(EPOCH)

    def grant(self, lease_id: LeaseId, ttl_seconds: int, *checkpoint: int) -> None:
        entry = encode_lease(lease_id, Lease(ttl_seconds, "", False, *checkpoint))
        self.leases.apply(entry.key, entry.value)

    def end(self, lease_id: LeaseId) -> None:
        self.leases.apply(encode_lease(lease_id, None).key, None)


def started_at_100(*leases: tuple[LeaseId, int]) -> LeaseTimers:
    """Return timers for these leases and times to live, which were started at the time 100."""
    timers = Leader(*leases).timers
    assert timers.poll_expired(100, limit=10) == []
    return timers


def numbered(count: int, ttl_seconds: int) -> list[tuple[LeaseId, int]]:
    return [(LeaseId(f"{number:016x}"), ttl_seconds) for number in range(count)]


def test_a_lease_expires_one_time_to_live_after_the_first_check() -> None:
    timers = started_at_100((A, 10))
    assert timers.poll_expired(109.9, limit=10) == []
    assert timers.poll_expired(110, limit=10) == [A]


def test_a_keepalive_moves_the_deadline() -> None:
    timers = started_at_100((A, 10))
    timers.extend(A, 115)
    assert timers.poll_expired(114.9, limit=10) == []
    assert timers.poll_expired(115, limit=10) == [A]


def test_a_timer_starts_from_a_checkpoint_of_its_epoch_unless_the_lease_got_a_keepalive() -> None:
    leader = Leader()
    for lease_id, epoch in ((A, EPOCH), (B, EPOCH + 1), (C, EPOCH)):
        leader.grant(lease_id, 60, 10, epoch)
    leader.timers.extend(C, 159)
    assert leader.timers.deadline(C) is None
    leader.timers.poll_expired(100, limit=10)
    assert [*map(leader.timers.deadline, (A, B, C))] == [110, 160, 160]


def test_an_expired_lease_is_returned_again_until_it_is_discarded() -> None:
    timers = started_at_100((A, 10))
    assert timers.poll_expired(110, limit=10) == [A]
    assert timers.poll_expired(110 + EXPIRY_RETRY_SECONDS / 2, limit=10) == []
    assert timers.poll_expired(110 + EXPIRY_RETRY_SECONDS, limit=10) == [A]
    timers.discard(A)
    assert timers.poll_expired(1000, limit=10) == []


def test_a_lease_that_is_granted_again_does_not_inherit_the_old_deadline() -> None:
    leader = Leader((A, 10))
    leader.timers.poll_expired(100, limit=10)
    leader.end(A)
    leader.grant(A, 10)
    assert leader.timers.poll_expired(110, limit=10) == []
    assert leader.timers.deadline(A) == 120


def test_the_earliest_deadlines_come_first_and_the_rest_comes_in_the_next_call() -> None:
    timers = started_at_100((A, 30), (B, 10), (C, 20))
    assert timers.poll_expired(200, limit=2) == [B, C]
    assert timers.is_behind
    assert timers.poll_expired(200, limit=2) == [A]


def test_ended_leases_leave_no_checks_behind() -> None:
    leader = Leader((A, 3600))
    leader.timers.poll_expired(100, limit=10)
    for lease in numbered(5000, 3600):
        leader.grant(*lease)
        leader.timers.poll_expired(101, limit=10)
        leader.end(lease[0])
    assert len(leader.timers._expiries) + len(leader.timers._checkpoints) < 3000
    assert leader.timers.poll_expired(3700, limit=10) == [A]


def test_many_timers_start_in_several_calls() -> None:
    leases = numbered(2500, 60)
    timers = Leader(*leases).timers
    for started in (1000, 2000, 2500):
        timers.poll_expired(100, limit=10)
        assert sum(timers.deadline(lease_id) == 160 for lease_id, _ in leases) == started
        assert timers.is_behind == (started < len(leases))


def test_checkpoints_come_early_in_a_term_and_then_rarely() -> None:
    leader, times = Leader((A, MONTH_SECONDS)), []
    for now in range(8 * 3600):
        leader.timers.poll_expired(now, limit=1)
        if leader.timers.poll_checkpoints(now, 0, limit=1):
            leader.grant(A, MONTH_SECONDS, MONTH_SECONDS - now, EPOCH)
            times.append(now)
    intervals = [later - earlier for earlier, later in itertools.pairwise([0, *times])]
    assert (intervals[0] <= 8, len(times) < 20) == (True, True)
    assert MAX_CHECKPOINT_SECONDS <= intervals[-1] <= 1.5 * MAX_CHECKPOINT_SECONDS + 1


def test_the_checkpoints_of_many_leases_are_spread() -> None:
    timers = started_at_100(*numbered(1000, 600))
    counts = [len(timers.poll_checkpoints(105 + step / 2, 0, limit=1000)) for step in range(1, 6)]
    assert (sum(counts), max(counts) < 400) == (1000, True)


def test_a_lease_that_is_kept_alive_gets_no_checkpoint_once_the_term_is_established() -> None:
    timers = started_at_100((A, 60))
    for now in range(140, 1000, 20):
        timers.extend(A, now + 60)
        assert timers.poll_checkpoints(now + 19.9, 0, limit=1) == []

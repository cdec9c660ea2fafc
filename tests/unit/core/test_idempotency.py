"""Requests with an `Idempotency-Key` are remembered for a limited time."""

import itertools
import math
import sys

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest, Term
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.core.writes.idempotency import MAX_REQUESTS, PACKED_BYTES, IdempotencyWindow, decode_request
from sharedlogkv_replica.core.writes.transactions import RequestId, RequestMismatch
from tests.support.replica.transactions import repeated

MINUTE_MS = 60_000


def window_of(minutes: int) -> IdempotencyWindow:
    window = IdempotencyWindow()
    window.window_ms = minutes * MINUTE_MS
    return window


def add(
    window: IdempotencyWindow, name: str, revision: int, *, log_minutes: float, now: float, fingerprint: str = "print"
) -> None:
    """Add a request that was written `log_minutes` after the log's beginning, at `now` by the monotonic clock."""
    requests = (RecordedRequest(Revision(revision), name, fingerprint),)
    header = BatchHeader(Term(1), revision, 1, Revision(revision), requests)
    window.add(header, timestamp_ms=int(log_minutes * MINUTE_MS), now=now)


def knows(window: IdempotencyWindow, name: str) -> bool:
    return window.find(RequestId(name, "print")) is not None


def test_a_request_is_forgotten_after_its_time_by_both_clocks() -> None:
    window = window_of(10)
    add(window, "a", 1, log_minutes=0, now=0)
    add(window, "b", 3, log_minutes=5, now=300)
    window.forget_expired(int(10.1 * MINUTE_MS), now=606)
    assert not knows(window, "a")
    assert knows(window, "b")
    assert len(window) == 1


def test_a_request_is_remembered_if_the_log_s_time_jumps() -> None:
    """The leader's reader was behind for 12 minutes, or the clock of the next broker is 12 minutes ahead."""
    window = window_of(10)
    add(window, "a", 1, log_minutes=0, now=0)
    window.forget_expired(12 * MINUTE_MS, now=30)
    assert knows(window, "a")


def test_old_requests_of_a_replay_are_forgotten_at_once() -> None:
    """Only the log knows the age of these requests."""
    window = window_of(10)
    add(window, "old", 1, log_minutes=0, now=0)
    add(window, "young", 3, log_minutes=95, now=0)
    window.forget_expired(100 * MINUTE_MS, now=math.inf)
    assert not knows(window, "old")
    assert knows(window, "young")


def test_a_request_that_was_written_again_after_its_time_is_not_forgotten_with_the_first() -> None:
    window = window_of(10)
    add(window, "a", 1, log_minutes=0, now=0)
    add(window, "a", 50, log_minutes=9, now=540)
    window.forget_expired(11 * MINUTE_MS, now=660)
    assert window.find(RequestId("a", "print")) == repeated(50)


def test_a_request_is_remembered_with_the_outcome_of_its_conditions() -> None:
    window = window_of(10)
    requests = (RecordedRequest(Revision(7), "won", "print"), RecordedRequest(Revision(7), "lost", "print", False))
    window.add(BatchHeader(Term(1), 1, 1, Revision(7), requests), timestamp_ms=0, now=0)
    assert window.find(RequestId("won", "print")) == repeated(7)
    assert window.find(RequestId("lost", "print")) == repeated(7, succeeded=False)


@pytest.mark.parametrize("revision", [0, 7])
def test_requests_that_take_no_revision_are_forgotten_by_their_own_age(revision: int) -> None:
    window = window_of(10)
    add(window, "old", revision, log_minutes=0, now=0)
    add(window, "young", revision, log_minutes=5, now=300)
    window.forget_expired(11 * MINUTE_MS, now=660)
    add(window, "new", revision, log_minutes=11, now=660)
    assert not knows(window, "old")
    assert window.find(RequestId("young", "print")) == window.find(RequestId("new", "print")) == repeated(revision)


def test_the_same_id_with_another_fingerprint_is_a_mismatch() -> None:
    window = window_of(10)
    add(window, "a", 1, log_minutes=0, now=0)
    assert window.find(RequestId("a", "another print")) == RequestMismatch()


def test_requests_in_one_bucket_keep_their_own_results() -> None:
    window = window_of(10)
    names = [str(number) for number in range(3000)]
    for revision, name in enumerate(names):
        add(window, name, revision, log_minutes=0, now=0)
    assert max(map(len, window._buckets)) > PACKED_BYTES
    assert [window.find(RequestId(name, "print")) for name in names] == [repeated(each) for each in range(len(names))]


def test_a_request_takes_few_bytes_also_after_many_others_have_expired() -> None:
    window = window_of(1)
    headers = [
        BatchHeader(
            Term(1),
            second,
            1000,
            Revision(second * 1000 + 1000),
            tuple(RecordedRequest(Revision(second * 1000 + i), f"{second}-{i}", "print") for i in range(1, 1001)),
        )
        for second in range(180)
    ]
    for second, header in enumerate(headers):
        window.add(header, timestamp_ms=second * 1000, now=second)
        window.forget_expired(second * 1000, now=second)
    size_bytes = sum(sys.getsizeof(bucket) for bucket in window._buckets if bucket)
    assert 60_000 <= len(window) <= 62_000
    assert size_bytes / len(window) < 118, "a bucket drops its expired requests when it gets a new one"


def test_a_full_window_says_so() -> None:
    window = IdempotencyWindow(max_requests=1)
    assert not window.is_full
    add(window, "a", 1, log_minutes=0, now=0)
    assert window.is_full


def test_the_window_has_room_for_16_000_requests_a_second() -> None:
    """To be quick, the test divides the rate and the limit by 1,000."""
    window = IdempotencyWindow(max_requests=MAX_REQUESTS // 1000)
    window.window_ms = 10 * MINUTE_MS
    revisions = itertools.count(1)
    for second in range(15 * 60):
        for revision in itertools.islice(revisions, 16):
            assert not window.is_full, f"after {second} s"
            add(window, str(revision), revision, log_minutes=second / 60, now=second)
        window.forget_expired(second * 1000, now=second)


def test_the_memory_of_forgotten_requests_is_freed_without_further_requests() -> None:
    window = IdempotencyWindow()
    window.window_ms = 10 * MINUTE_MS
    for revision in range(1, 100):
        add(window, str(revision), revision, log_minutes=0, now=0)
    for _ in range(64):
        window.forget_expired(11 * MINUTE_MS, now=660)
    assert not any(window._buckets)


def copy_window(window: IdempotencyWindow, start: bytes = b"") -> IdempotencyWindow:
    copy = IdempotencyWindow(seed=7)
    requests = tuple(decode_request(content) for _, content in window.scan(start))
    copy.add(BatchHeader(Term(1), 1, 0, Revision(1), requests), timestamp_ms=0, now=0)
    return copy


def test_a_copy_has_the_newest_request_of_each_id_and_no_forgotten_one() -> None:
    window = window_of(10)
    add(window, "forgotten", 1, log_minutes=0, now=0)
    add(window, "a", 2, log_minutes=5, now=300)
    add(window, "a", 3, log_minutes=5, now=300)
    window.forget_expired(int(10.1 * MINUTE_MS), now=606)
    copy = copy_window(copy_window(window))
    assert (len(copy), copy.find(RequestId("a", "print"))) == (1, window.find(RequestId("a", "print")))
    assert copy.find(RequestId("a", "other")) == RequestMismatch()


def test_a_scan_goes_on_at_each_position() -> None:
    window = window_of(10)
    for number in range(2000):  # some share a bucket
        add(window, f"id-{number}", number, log_minutes=0, now=0)
    found = list(window.scan(b""))
    shared = [at for at in range(1, len(found)) if found[at][0][:3] == found[at - 1][0][:3]]
    assert (len(found), bool(shared)) == (2000, True)
    for at in (1, *shared[:3]):
        assert list(window.scan(found[at][0])) == found[at:]


def test_an_id_that_only_resembles_a_hash_is_hashed() -> None:
    window = window_of(10)
    add(window, "hash " + "z" * 24, 1, log_minutes=0, now=0)
    assert knows(window, "hash " + "z" * 24)

"""A scan of a compacted log finds the true state of a moment or a revision, or says that it is out of reach."""

from random import Random

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes.past_scan import PastScan, Target
from sharedlogkv_replica.core.records import START, Position
from tests.property.written_log import WrittenLog
from tests.support.log.memory import MemoryBroker

LAG_MS = 10_000


class TimedLog:
    """A random log with one append in each second. `revisions` has the store's revision by time."""

    def __init__(self, random, *, is_led, compacts, takes_over=False):
        self.now_ms = 1000
        self.broker = MemoryBroker(compaction_lag_seconds=LAG_MS / 1000, now_ms=lambda: self.now_ms)
        self.written = written = WrittenLog(self.broker, random)
        self.revisions = {}
        self.take_over_ms = 0
        if is_led:
            written.claim()
        written.name_owner(takes_over=False)
        for _ in range(random.randrange(1, 25)):
            self.revisions[self.now_ms] = written.revision
            self.now_ms += 1000
            if takes_over and random.random() < 0.05:
                written.name_owner(takes_over=True)
                self.take_over_ms = self.now_ms
            elif is_led and random.random() < 0.1:
                written.claim()
            else:
                written.write()
            if compacts and random.random() < 0.2:  # the cleaner may stop anywhere
                self.broker.compact_below(Position(random.randint(0, self.broker.end)))
        self.revisions[self.now_ms] = written.revision

    def scan(self, target, *, key_range=(b"", None), lag_ms=LAG_MS):
        """Return the oldest moment if the target is out of reach, the revision, and the state."""
        scan, state, position = PastScan(target, key_range, end=self.broker.end), {}, START
        while not scan.is_complete:
            batch = self.broker.fetch(position)
            position = batch.position
            for key, rev, value in scan.add(batch)[0]:
                state[key] = rev, value
        present = {key: found for key, found in state.items() if found[1] is not None}
        horizon_ms = self.now_ms - lag_ms
        oldest_ms = None if scan.is_in_reach(horizon_ms=horizon_ms) else scan.find_oldest_ms(horizon_ms=horizon_ms)
        return oldest_ms, scan.revision, present


@given(st.integers(), st.booleans(), st.booleans(), st.booleans())
def test_a_state_in_reach_is_true_and_all_moments_from_the_oldest_on_are_in_reach(seed, is_led, compacts, takes_over):
    log = TimedLog(Random(seed), is_led=is_led, compacts=compacts, takes_over=takes_over)
    for time_ms, revision in log.revisions.items():
        for target in (Target(time_ms=time_ms), Target(revision=revision)):
            oldest_ms, found_revision, state = log.scan(target)
            if oldest_ms is None:
                assert (found_revision, state) == (revision, log.written.state_at(revision))
                assert time_ms >= log.take_over_ms
            else:
                assert time_ms < oldest_ms <= max(log.take_over_ms, log.now_ms - LAG_MS + 1000)
                assert compacts or time_ms < log.take_over_ms
                assert log.scan(Target(time_ms=oldest_ms))[0] is None


@given(st.integers())
def test_with_a_leader_a_raised_lag_brings_back_no_compacted_state(seed):
    log = TimedLog(Random(seed), is_led=True, compacts=False)
    log.broker.compact_below(log.broker.end)
    for revision in range(1, log.written.revision + 1):
        oldest_ms, _, state = log.scan(Target(revision=revision), lag_ms=1000 * LAG_MS)
        assert oldest_ms is not None or state == log.written.state_at(revision)


@given(st.integers())
def test_a_scan_returns_only_its_range(seed):
    log = TimedLog(Random(seed), is_led=True, compacts=False)
    whole = log.written.state_at(log.written.revision)
    for start in whole:
        _, _, state = log.scan(Target(time_ms=log.now_ms), key_range=(start, start + b"\0"))
        assert state == {start: whole[start]}


def test_a_moment_before_the_first_record_is_out_of_reach():
    assert TimedLog(Random(1), is_led=True, compacts=False).scan(Target(time_ms=999))[0] == 1000

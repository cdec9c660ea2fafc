"""A scan of a compacted log finds the true state of a moment or a revision, or says that it is out of reach."""

from random import Random

from hypothesis import example, given
from hypothesis import strategies as st

from sharedlogkv_replica.core.past.past_scan import PastScan, ScanRefusal, ScanTarget
from sharedlogkv_replica.core.records import Batch, Position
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
        self.claims_ms = set()
        self.refusal = None  # of the last scan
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
                self.claims_ms.add(self.now_ms)
            else:
                written.write()
            if compacts and random.random() < 0.2:  # the cleaner may stop anywhere
                self.broker.compact_below(Position(random.randint(0, self.broker.end)))
        self.revisions[self.now_ms] = written.revision

    def find_first_young_batch_ms(self):
        """Return the time of the first batch that is younger than the lag. A claim is no batch."""
        young_ms = range(self.now_ms - LAG_MS + 1000, self.now_ms, 1000)
        return next((time_ms for time_ms in young_ms if time_ms not in self.claims_ms), self.now_ms)

    def creates_key(self, revision):
        """Answer as the history of a replica that has seen every change."""
        keys = next(each.keys for each in self.written.transactions if each.revision == revision)
        return keys[0] not in self.written.state_at(revision - 1)

    def scan(self, target, *, key_range=(b"", None), lag_ms=LAG_MS, has_history=True, damaged=None, between=None):
        """Return the oldest moment if the target is out of reach, the revision, and the state.

        The reader skips the record at the offset `damaged`. It calls `between` after each record.
        """
        creates_key = self.creates_key if has_history else lambda _: False
        scan, state = PastScan(target, key_range, end=self.broker.end, creates_key=creates_key), {}
        while not scan.is_complete:
            batch = self.broker.fetch(scan.position)
            if batch.records and (damaged is not None or between is not None):
                offset, origins = batch.records[0][0], batch.origins[:1]
                batch = Batch(batch.records[:1], offset + 1, origins[0].logged_ms, origins)
                if offset == damaged:
                    batch = Batch([], offset + 1, 0, ends_with_damage=True)
            for key, rev, value, _ in scan.add(batch).changes:
                state[key] = rev, value
            if between is not None:
                between()
        present = {key: found for key, found in state.items() if found[1] is not None}
        horizon_ms = self.now_ms - lag_ms
        self.last_scan = scan
        self.refusal = scan.find_refusal(horizon_ms=horizon_ms, is_end_young=True)
        oldest_ms = None if self.refusal is None else scan.find_oldest_ms(horizon_ms=horizon_ms)
        return oldest_ms, scan.revision, present

    def list_targets(self):
        """Return each moment and its revision as targets, with the true revision."""
        return [
            (target, revision)
            for time_ms, revision in self.revisions.items()
            for target in (ScanTarget(time_ms=time_ms), ScanTarget(revision=revision))
        ]


@given(st.integers(), st.booleans(), st.booleans(), st.booleans())
@example(106, True, True, True)  # compaction has removed the record of the earlier owner
@example(1168, True, True, False)  # a claim follows the last gap
def test_a_state_in_reach_is_true_and_all_moments_from_the_oldest_on_are_in_reach(seed, is_led, compacts, takes_over):
    log = TimedLog(Random(seed), is_led=is_led, compacts=compacts, takes_over=takes_over)
    for time_ms, revision in log.revisions.items():
        for target in (ScanTarget(time_ms=time_ms), ScanTarget(revision=revision)):
            oldest_ms, found_revision, state = log.scan(target)
            if oldest_ms is None:
                assert (found_revision, state) == (revision, log.written.state_at(revision))
                assert time_ms >= log.take_over_ms
            else:
                assert time_ms < oldest_ms <= max(log.take_over_ms, log.find_first_young_batch_ms())
                assert compacts or time_ms < log.take_over_ms
                assert log.scan(ScanTarget(time_ms=oldest_ms))[0] is None


@given(st.integers(), st.booleans(), st.booleans())
def test_a_raised_lag_brings_back_no_compacted_state_wherever_the_cleaner_has_stopped(seed, is_led, has_history):
    random = Random(seed)
    log = TimedLog(random, is_led=is_led, compacts=True)
    log.broker.compaction_lag_seconds = random.randrange(10)
    log.broker.compact_below(Position(random.randint(0, log.broker.end)))
    for target, revision in log.list_targets()[random.randrange(3) :: 3]:
        oldest_ms, *found = log.scan(target, lag_ms=1000 * LAG_MS, has_history=has_history)
        assert oldest_ms is not None or found == [revision, log.written.state_at(revision)]


@given(st.integers())
def test_with_a_leader_a_cleaner_that_overtakes_the_scan_falsifies_no_state(seed):
    random = Random(seed)
    for target, revision in random.sample(TimedLog(Random(seed), is_led=True, compacts=False).list_targets(), 4):
        log = TimedLog(Random(seed), is_led=True, compacts=False)
        log.broker.compaction_lag_seconds = 0

        def clean(broker=log.broker):
            if random.random() < 0.1:
                broker.compact_below(Position(random.randint(0, broker.end)))

        oldest_ms, *found = log.scan(target, lag_ms=1000 * LAG_MS, between=clean)
        assert oldest_ms is not None or found == [revision, log.written.state_at(revision)]


@given(st.integers(), st.booleans())
def test_no_state_after_a_damaged_record_is_in_reach_and_the_others_are_true(seed, is_led):
    random = Random(seed)
    log = TimedLog(random, is_led=is_led, compacts=False)
    damaged = random.randrange(log.broker.end)
    for target, revision in [
        *random.sample(log.list_targets(), 2),
        (ScanTarget(time_ms=log.now_ms), log.written.revision),
    ]:
        oldest_ms, *found = log.scan(target, damaged=damaged)
        assert log.refusal in (None, ScanRefusal.DAMAGED)
        assert oldest_ms is not None or found == [revision, log.written.state_at(revision)]
    assert log.refusal is ScanRefusal.DAMAGED


@given(st.integers())
def test_foreign_records_take_no_young_moment_of_a_compacted_log_out_of_reach(seed):
    random = Random(seed)
    log = TimedLog(random, is_led=True, compacts=True)
    for _ in range(2):
        log.written.write()
    moment_ms, expected = log.now_ms, log.written.state_at(log.written.revision)
    log.now_ms += 1000
    for _ in range(10):
        random.choice((log.written.write, log.written.write_foreign))()
    oldest_ms, _, state = log.scan(ScanTarget(time_ms=moment_ms))
    assert (oldest_ms, state) == (None, expected)


def test_a_moment_that_the_clock_of_the_log_has_passed_twice_is_refused_but_not_its_revision():
    log = TimedLog(Random(1), is_led=True, compacts=False)
    moment_ms, revision = log.now_ms + 60_000, log.written.revision
    for log.now_ms in (moment_ms + 1000, moment_ms - 30_000):
        log.written.write()
    log.scan(ScanTarget(time_ms=moment_ms))
    assert log.refusal is ScanRefusal.AMBIGUOUS
    assert log.scan(ScanTarget(revision=revision))[0] is None


@given(st.integers())
def test_a_scan_returns_only_its_range(seed):
    log = TimedLog(Random(seed), is_led=True, compacts=False)
    whole = log.written.state_at(log.written.revision)
    for start in whole:
        _, _, state = log.scan(ScanTarget(time_ms=log.now_ms), key_range=(start, start + b"\0"))
        assert state == {start: whole[start]}


def test_a_moment_before_the_first_record_is_out_of_reach():
    assert TimedLog(Random(1), is_led=True, compacts=False).scan(ScanTarget(time_ms=999))[0] == 1000


@given(st.integers(), st.booleans())
def test_a_scan_agrees_with_an_unchanged_key_exactly_if_a_damaged_record_has_spared_it(seed, is_led):
    random = Random(seed)
    log = TimedLog(random, is_led=is_led, compacts=False)
    _, _, state = log.scan(ScanTarget(revision=log.written.revision), damaged=random.randrange(log.broker.end))
    for key, found in log.written.state_at(log.written.revision).items():
        assert log.last_scan.agrees_with(key, found[0]) == (state.get(key) == found)

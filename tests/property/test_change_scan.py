"""A scan of a compacted log finds only true changes, and all of them after the hole that it names."""

from random import Random

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.past.change_scan import ChangeScan, HoleCause
from sharedlogkv_replica.core.past.past_scan import ALL_KEYS, ScanTarget
from sharedlogkv_replica.core.records import Batch, Origin, Position
from sharedlogkv_replica.core.revisions import revision_of
from tests.property.test_past_scan import TimedLog


def scan_changes(log, *, after=None, until=None, ranges=(ALL_KEYS,)):
    """Return the scan, and the revision, key and value of each change."""
    scan, found = ChangeScan(ranges, after=after, until=until, end=log.broker.end), []
    while scan.position < log.broker.end:
        batch = log.broker.fetch(scan.position)
        batch.origins = [Origin("", each.logged_ms, each.logged_ms) for each in batch.origins]  # as without a restore
        found += [(revision_of(rev), key, value) for key, rev, value, _ in scan.add(batch)]
    return scan, found


def list_true_changes(log):
    return [
        (each.revision, key, each.state[key][1] if key in each.state else None)
        for each in log.written.transactions
        for key in each.keys
    ]


@given(st.integers(), st.booleans(), st.booleans(), st.booleans())
def test_all_changes_between_two_points_are_found_or_lie_before_the_hole(seed, is_led, compacts, takes_over):
    random = Random(seed)
    log = TimedLog(random, is_led=is_led, compacts=compacts, takes_over=takes_over)
    targets = [(None, 0), *log.list_targets(), (None, log.written.revision)]
    for _ in range(5):
        start = random.randrange(len(targets) - 1)
        (after, first), (until, last) = targets[start], random.choice(targets[start + 1 :])
        wanted = [change for change in list_true_changes(log) if first < change[0] <= last]

        scan, found = scan_changes(log, after=after, until=until)

        hole = scan.hole
        assert scan.revision == last or hole is not None
        assert found == [change for change in wanted if change in found or hole is None or change[0] > hole.revision]
        assert hole is None or compacts or hole.cause is HoleCause.TAKE_OVER


@given(st.integers(), st.booleans())
def test_the_hole_is_no_later_than_the_cleaner_and_spares_the_last_change_of_each_key(seed, is_led):
    log = TimedLog(Random(seed), is_led=is_led, compacts=False)
    log.broker.compaction_lag_seconds = 0
    log.broker.compact_below(Position(log.broker.end))
    log.written.write()
    cleaned = log.written.revision
    log.now_ms += 1000
    log.written.write()

    scan, found = scan_changes(log)

    present = {key: value for key, (_, value) in log.written.state_at(log.written.revision).items()}
    assert {key: value for key, value in {key: value for _, key, value in found}.items() if value} == present
    assert scan_changes(log, after=ScanTarget(revision=cleaned))[0].hole is None
    if scan.hole is not None:
        assert scan_changes(log, after=ScanTarget(time_ms=scan.hole.time_ms))[0].hole is None
        assert scan_changes(log, after=ScanTarget(time_ms=scan.hole.time_ms - 1))[0].hole == scan.hole


@given(st.integers())
def test_a_scan_returns_only_its_ranges_and_no_foreign_record(seed):
    log = TimedLog(Random(seed), is_led=True, compacts=False)
    log.written.write_foreign()
    keys = sorted({key for _, key, _ in list_true_changes(log)})[::2]

    _, found = scan_changes(log, ranges=[(key, key + b"\0") for key in keys])

    assert found == [change for change in list_true_changes(log) if change[1] in keys]


def test_a_damaged_record_is_a_hole():
    scan = ChangeScan([ALL_KEYS], after=None, until=None, end=Position(1))
    scan.add(Batch([], Position(1), 5000, ends_with_damage=True))
    assert scan.hole == (1, 5000, HoleCause.LOST_RECORDS)


def test_all_keys_of_a_transaction_have_the_user_that_its_first_record_names():
    records = [(0, b"a", b"", b"7"), (1, b"b", b"", b"7"), (2, b"b", b"", b"8 7 2")]
    scan = ChangeScan([(b"b", None)], after=None, until=None, end=Position(3))
    changes = scan.add(Batch(records, Position(3), 5, [Origin(user, 5, 5) for user in ("ann", "", "")]))
    assert [change.origin.user for change in changes] == ["ann", ""]

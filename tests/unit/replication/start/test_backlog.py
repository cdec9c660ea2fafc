"""The estimate of what a new snapshot in the log would save."""

import pytest

from sharedlogkv_replica.core.snapshot.backlog import Backlog
from sharedlogkv_replica.core.storage.store import ChangeCounts

DAY_SECONDS = 86_400


def test_a_small_snapshot_is_worth_writing_after_most_keys_of_a_large_one_were_deleted():
    after_small, after_large = Backlog(500_000), Backlog(20_000_000)
    for backlog in (after_small, after_large):
        backlog.add(ChangeCounts(puts=0, deletions=50_000, put_bytes=0))
    assert after_small.snapshot_limit_bytes < 500_000 < after_large.snapshot_limit_bytes


def test_deletions_count_for_as_long_as_the_log_keeps_them_and_puts_only_until_compaction():
    backlog = Backlog()
    backlog.add(ChangeCounts(puts=1_000_000, deletions=1000, put_bytes=10**8))
    backlog.fade(DAY_SECONDS, compaction_lag_seconds=600, tombstone_seconds=7 * DAY_SECONDS)
    assert 800 < backlog.changes < 1000


def test_a_failed_snapshot_is_charged_to_the_backlog():
    backlog = Backlog()
    backlog.add(ChangeCounts(puts=1000, deletions=1000, put_bytes=940_000))
    backlog.spend(60_000)
    assert backlog.snapshot_limit_bytes == pytest.approx(40_000)


def test_a_snapshot_alone_calls_for_no_further_one():
    assert Backlog(10**9).changes == 0

"""A replay of an unusual log lets no watch resume across a change of its keys."""

import pytest

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.changes.deletions import Deletions
from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    LeaderNumbering,
    Ownership,
    ProducerIdentity,
    encode_control_record,
)
from sharedlogkv_replica.core.leadership.ownership import TAKE_OVER_REVISIONS
from sharedlogkv_replica.core.records import Batch, Entry, records_from
from sharedlogkv_replica.core.store_ids import derive_store_id
from sharedlogkv_replica.errors import HistoryGone
from sharedlogkv_replica.replication.state.applied_state import read_moment
from tests.support.log.memory import MemoryBroker, MemoryLog
from tests.support.replica.app import build_follower

SETTINGS = {"compaction_lag_seconds": 600, "tombstone_seconds": 86_400}
FIRST_LEADER = encode_control_record(LeaderNumbering())


def header(revision):
    return encode_control_record(BatchHeader(term=1, batch=revision, records=0, revision=revision))


def replay(parts):
    """Return the watches of a replica that has read these lists of entries, by their first offsets."""
    state = build_follower(MemoryLog(MemoryBroker())).state
    state.recorder.history.deletions.set_log(**SETTINGS)
    for first, entries in parts.items():
        batch = Batch(records_from(first, entries), first + len(entries), 0)
        state.completeness.add(batch, read_moment())
        state.apply(batch)
    state.complete_map()
    return state.recorder.watches


def resumes(watches, prefix, *, after):
    try:
        watches.open(((prefix + b"/", prefix + b"0"),), after=after, with_previous=False, on_ready=list)
    except HistoryGone:
        return False
    return True


def summarize_no_deletions(revision):
    deletions = Deletions()
    deletions.set_log(**SETTINGS)
    return deletions.summarize(revision, now_ms=clock.unix_ms(), room_bytes=1000)


@pytest.mark.parametrize("is_take_over", [False, True])
def test_a_take_over_by_an_earlier_release_counts_although_it_names_no_previous_store(is_take_over):
    owner = Ownership("owner", "log", derive_store_id("original" if is_take_over else "", "owner", "log"))
    revision = 5 + TAKE_OVER_REVISIONS * is_take_over
    watches = replay(
        {
            0: [FIRST_LEADER, Entry(b"a/1", b"", b"2"), summarize_no_deletions(2)],
            10: [header(revision), encode_control_record(owner)],
        }
    )
    assert resumes(watches, b"a", after=3) != is_take_over


def test_a_copy_without_gaps_keeps_the_deletions_that_come_with_its_first_header():
    keys = [Entry(b"a/%d" % number, b"", b"2") for number in range(10)]
    claim = encode_control_record(Claim(ProducerIdentity(1, 1), "leader", "", 3000))
    watches = replay(
        {
            0: [FIRST_LEADER, *keys, claim],  # the offset of the claim is a guess of the revision, and too high
            12: [header(3), summarize_no_deletions(3), header(4), Entry(b"b/1", None, b"4 2 1"), header(5)],
        }
    )
    assert resumes(watches, b"a", after=3)
    assert not resumes(watches, b"b", after=3)

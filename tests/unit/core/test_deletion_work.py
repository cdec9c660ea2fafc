"""The work of deletions limits a part, a batch and a step of a restore. It never splits what fits one batch."""

import pytest

from sharedlogkv_replica.core.control_records import Restore, RestorePhase
from sharedlogkv_replica.core.records import lease_id_of
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.branch_planner import ATOMIC_LIMIT_KEYS
from sharedlogkv_replica.core.writes.branch_rules import DELETION_WORK_BYTES, deletion_work_bytes
from sharedlogkv_replica.core.writes.branches import DeleteRange
from sharedlogkv_replica.core.writes.restores import BeginRestore
from sharedlogkv_replica.core.writes.transactions import Delete, GrantLease, Put, RevokeLease, Transaction
from sharedlogkv_replica.core.writes.write_cost import EVENT_BYTES, WriteCost
from tests.unit.core.test_branches import Leader, run

LARGE = bytes(100_000)
KEY_BYTES = len(b"k00000")
RECORD_BYTES = record_bound_bytes(bytes(KEY_BYTES), None)


def count_part_keys(value):
    return max(1, DELETION_WORK_BYTES // deletion_work_bytes(len(value)))


def delete_all(leader, room_bytes, *, tells_leader=True):
    """Return the number of keys in each part. A replica of 0.4.0 does not tell the leader that a deletion continues."""
    start, counts, deleted = b"k", [], []
    while start is not None:
        planner = leader.plan(room_bytes)
        step = DeleteRange(start, None, may_stop=True, is_continued=tells_leader and bool(counts))
        (result,) = planner.add(run(step)).steps
        leader.commit({entry.key: entry.value for entry in planner.entries})
        start = result.next_key
        counts.append(result.deleted)
        deleted += [entry.key for entry in planner.entries]
    assert deleted == leader.keys
    return counts


@pytest.mark.parametrize(
    ("atomic_keys", "value", "room_bytes"),
    [
        (200, LARGE, 200 * RECORD_BYTES),
        (5000, b"", 5000 * RECORD_BYTES),
        (ATOMIC_LIMIT_KEYS, b"", 8 << 20),
        (3, bytes(DELETION_WORK_BYTES), 3 * RECORD_BYTES),
    ],
    ids=["large values", "many keys", "large batch", "values above the limit"],
)
def test_a_range_that_fits_a_batch_is_atomic_and_one_more_key_splits_it_by_its_work(atomic_keys, value, room_bytes):
    assert delete_all(Leader(atomic_keys, value), room_bytes) == [atomic_keys]
    *full, last = delete_all(Leader(atomic_keys + 1, value), room_bytes)
    assert set(full) == {count_part_keys(value)}
    assert last <= count_part_keys(value)


def test_the_rest_of_a_deletion_from_an_earlier_release_is_one_part_once_it_fits():
    part = count_part_keys(LARGE)
    assert delete_all(Leader(200 + part, LARGE), 200 * RECORD_BYTES, tells_leader=False) == [part, 200]


def test_a_part_of_a_huge_range_visits_only_its_own_keys():
    planner = Leader(ATOMIC_LIMIT_KEYS + 1).plan()
    planner.add(run(DeleteRange(b"k", None, may_stop=True)))
    assert planner.add(Transaction((Put(b"a", b""),))) is None  # the batch has done its work
    assert planner._draft.scanned_keys == count_part_keys(b"") + 1


@pytest.mark.parametrize(
    "delete",
    [
        lambda number: Transaction((Delete(b"%d/" % number, is_prefix=True),)),
        lambda number: run(DeleteRange(b"%d/" % number, b"%d0" % number)),
        lambda number: Transaction((RevokeLease(lease_id_of(number)),)),
    ],
    ids=["prefix", "range in a transaction", "lease"],
)
def test_a_large_atomic_deletion_stays_whole_and_ends_its_batch(delete):
    leader, count = Leader(0), 2 * count_part_keys(LARGE)
    planner = leader.plan(room_bytes=100 << 20)
    for number in (1, 2):
        planner.add(Transaction((GrantLease(lease_id_of(number), 60),)))
        planner.add(Transaction(tuple(Put(b"%d/%d" % (number, at), LARGE, lease_id_of(number)) for at in range(count))))
    leader.store.apply([(0, entry.key, entry.value, entry.rev) for entry in planner.entries])
    planner = leader.plan()
    assert planner.add(delete(1)).revision == leader.history.revision + 1
    assert planner.add(delete(2)) is None
    assert sum(entry.key.startswith(b"1/") for entry in planner.entries) == count


def test_a_restore_clears_large_values_in_several_steps():
    leader, counts = Leader(100, LARGE), []
    restore = Restore(RestorePhase.LOADING, "earlier", 1, "", 1)
    while len(leader.store):
        planner = BatchPlanner(leader.store, revision=1, room_bytes=2 << 20, now=0.0, restore=restore)
        assert not planner.add(Transaction((BeginRestore("later", 1, 1, "", False),))).succeeded
        counts.append(len(leader.commit({entry.key: None for entry in planner.entries[:-1]})))
    assert max(counts) == count_part_keys(LARGE) + 1


@pytest.mark.parametrize("value", [b"", LARGE], ids=["many keys", "large values"])
def test_a_later_part_counts_only_its_own_keys_for_the_limit_of_writes(value):
    part = count_part_keys(value)
    step = DeleteRange(b"k", None, may_stop=True, is_continued=True)
    cost = WriteCost(Leader(3 * part, value).store, run(step), batch_bytes=2 << 20)
    assert cost.size_bytes == part * (EVENT_BYTES + KEY_BYTES + len(value))

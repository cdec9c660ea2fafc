"""The limits of a `Branch`, its past revisions, and foreign records. tests/property compares the rest with a model."""

import pytest

from sharedlogkv_replica.core.changes.past_view import STEP_EVENTS, PastViews
from sharedlogkv_replica.core.reads import readers
from sharedlogkv_replica.core.reads.compares import SCAN_LIMIT_KEYS
from sharedlogkv_replica.core.reads.ranges import STEP_KEYS
from sharedlogkv_replica.core.reads.readers import BranchReader, RangeReader
from sharedlogkv_replica.core.records import lease_id_of
from sharedlogkv_replica.core.revisions import FOREIGN_REV, parse_rev
from sharedlogkv_replica.core.writes import branch_planner
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.branch_rules import BRANCH_READ_LIMIT_BYTES, BRANCH_READ_LIMIT_KEYS
from sharedlogkv_replica.core.writes.branches import (
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    Range,
    Relation,
    SortTarget,
    Update,
)
from sharedlogkv_replica.core.writes.transactions import Compact, Put, Transaction
from sharedlogkv_replica.errors import InvalidTransaction, Overloaded, RevisionCompacted, TransactionTooLarge
from tests.unit.core.recorded_store import RecordedStore

ALL = (b"k", None)
WRITE = Update(b"a", b"1")


class Leader(RecordedStore):
    """A map in which revision 1 has created `key_count` keys."""

    def __init__(self, key_count, value=b"", **history):
        super().__init__(**history)
        self.keys = [b"k%05d" % number for number in range(key_count)]
        self.commit(dict.fromkeys(self.keys, value))
        self.views = PastViews(self.store, self.history)

    def plan(self, room_bytes=2 << 20):
        revision = self.history.revision
        return BatchPlanner(self.store, revision=revision, room_bytes=room_bytes, now=0.0, past_views=self.views)

    def read(self, request):
        reader_class = RangeReader if isinstance(request, Range) else BranchReader
        return reader_class(request, self.views, revision=self.history.revision, compact_revision=0)


def run(*steps, compares=()):
    return Transaction((Branch(compares, steps),))


def finish(advance):
    """Return the result of repeated calls, and their number."""
    for count in range(1, 1000):
        if (result := advance()) is not None:
            return result, count
    raise AssertionError("no result after 1000 steps")


@pytest.mark.parametrize(
    ("key_count", "value", "room_bytes", "is_split"),
    [
        (100, b"", 2000, True),
        (BRANCH_READ_LIMIT_KEYS + 1, b"", 2 << 20, False),
        (9, bytes(BRANCH_READ_LIMIT_BYTES // 8), 2000, False),
    ],
    ids=["records", "returned keys", "returned bytes"],
)
def test_a_large_deletion_is_refused_or_stops_only_when_the_batch_is_full(key_count, value, room_bytes, is_split):
    leader = Leader(key_count, value)
    planner = leader.plan(room_bytes)
    with pytest.raises(TransactionTooLarge):
        planner.add(run(WRITE, DeleteRange(*ALL, returns_previous=True)))
    assert planner.is_empty
    start, deleted, known_revision = b"k", [], planner.revision
    while start is not None:
        planner = leader.plan(room_bytes)
        step = DeleteRange(start, None, returns_previous=True, may_stop=True, known_revision=known_revision)
        (result,) = planner.add(run(step)).steps
        leader.commit({entry.key: entry.value for entry in planner.entries})
        start = result.next_key
        deleted += [key for key, _, _ in result.previous]
    assert (deleted, len(leader.store), result.deleted < key_count) == (leader.keys, 0, is_split)


def test_a_deletion_whose_unknown_values_exceed_a_result_is_refused_and_not_split():
    planner = Leader(9, bytes(BRANCH_READ_LIMIT_BYTES // 8)).plan()
    with pytest.raises(TransactionTooLarge):
        planner.add(run(DeleteRange(*ALL, returns_previous=True, may_stop=True)))
    assert planner.is_empty


def test_many_deletions_of_empty_ranges_after_many_changes_are_refused():
    updates = [Update(b"a%d" % number, b"") for number in range(1100)]
    planner = Leader(0).plan()
    with pytest.raises(TransactionTooLarge, match="too many ranges"):
        planner.add(run(*updates, *[DeleteRange(b"x", b"y")] * 1100))
    assert planner.is_empty


def test_a_deletion_that_fits_an_empty_batch_waits_for_one():
    planner = Leader(10).plan(room_bytes=1200)
    planner.add(Transaction((Put(b"a", b"1"),)))
    assert planner.add(run(DeleteRange(*ALL, may_stop=True))) is None


def test_a_part_of_a_deletion_leaves_room_for_the_leases_that_end_with_it():
    leader = Leader(0)
    planner = leader.plan()
    for number in range(1, 21):
        planner.add(Transaction((Put(b"k%02d" % number, b"", lease_id_of(number), ttl_seconds=5),)))
    leader.store.apply([(0, entry.key, entry.value, entry.rev) for entry in planner.entries])
    planner = leader.plan(room_bytes=2000)
    (result,) = planner.add(run(DeleteRange(*ALL, may_stop=True))).steps
    assert len(planner.entries) == 2 * result.deleted > 10


def test_a_page_and_a_count_visit_few_keys_however_large_the_range_is():
    leader = Leader(SCAN_LIMIT_KEYS + 1)
    _, page, count = leader.plan().add(run(WRITE, Range(*ALL, limit=2), Range(*ALL, count_only=True))).steps
    assert (len(page.items), page.more, page.count, count.count) == (2, True, len(leader.keys), len(leader.keys))
    with pytest.raises(TransactionTooLarge, match="ranges of the transaction cover"):
        leader.plan().add(run(WRITE, Range(*ALL, limit=1, sort_target=SortTarget.MOD)))
    with pytest.raises(TransactionTooLarge, match="compares cover"):
        leader.plan().add(run(WRITE, compares=(Compare(*ALL, CompareTarget.VERSION, Relation.EQUAL, 1),)))


def test_many_ranges_may_not_look_at_many_changes():
    empty_ranges = Branch(then=(Range(b"x", b"y"),) * 100)
    with pytest.raises(TransactionTooLarge, match="too many ranges"):
        Leader(5000).plan().add(run(DeleteRange(*ALL), *[empty_ranges] * 3))


def test_a_revision_of_the_batch_in_the_making_is_read_in_the_next_batch():
    planner = Leader(1).plan()
    assert planner.add(Transaction((Put(b"b", b"1"),))).revision == 2
    assert planner.add(run(WRITE, Range(b"b", revision=2))) is None
    assert [entry.key for entry in planner.entries] == [b"b"]


def test_a_write_waits_for_a_view_that_takes_several_steps():
    leader = Leader(3 * STEP_EVENTS)
    leader.commit(dict.fromkeys(leader.keys))
    result, attempts = finish(lambda: leader.plan().add(run(WRITE, Range(*ALL, revision=1, count_only=True))))
    assert (result.steps[1].count, attempts) == (len(leader.keys), 3)


def test_a_write_may_not_hold_up_the_others_for_a_distant_past():
    leader = Leader(branch_planner.UNDO_LIMIT_EVENTS // 100)
    for _ in range(99):
        leader.commit({b"b": b""})
    leader.commit(dict.fromkeys(leader.keys))
    with pytest.raises(TransactionTooLarge, match="changes came after"):
        leader.plan().add(run(WRITE, *[Range(*ALL, revision=revision) for revision in range(1, 101)]))


def test_a_write_does_not_wait_for_views_that_push_each_other_out_of_the_cache():
    leader = Leader(1, limit_bytes=1_000_000)
    for _ in range(4):
        leader.commit({b"b": b""})
    leader.commit({b"new%d" % number: b"" for number in range(3000)})
    transaction = run(WRITE, *[Range(*ALL, revision=revision) for revision in range(1, 6)])
    with pytest.raises(TransactionTooLarge, match="changes came after"):
        finish(lambda: leader.plan().add(transaction))


def test_a_compaction_that_waits_for_the_next_batch_leaves_no_trace():
    planner = Leader(1).plan(room_bytes=240)
    planner.add(Transaction((Put(b"a", b"1"),)))
    assert planner.add(Transaction((Compact(2),))) is None
    assert planner.add(run(Range(b"k00000", revision=1))).steps[0].count == 1


def test_a_branch_beside_other_operations_is_refused():
    with pytest.raises(InvalidTransaction):
        Leader(1).plan().add(Transaction((Put(b"a", b"1"), Branch())))


@pytest.mark.parametrize("relation", Relation)
@pytest.mark.parametrize("target", CompareTarget)
def test_a_foreign_record_is_read_but_fails_every_compare(target, relation):
    leader = Leader(1, b"theirs")
    leader.store.foreign.pending[b"k00000"] = (0, b"theirs")
    compare = Compare(*ALL, target, relation, 1, b"theirs")
    result = leader.read(Branch((compare,), (), (Range(*ALL),))).advance()
    assert result.steps[0].items == [(b"k00000", FOREIGN_REV, b"theirs")]
    assert parse_rev(FOREIGN_REV) == (1, 1, 1)


@pytest.mark.parametrize(("is_descending", "steps"), [(False, 12), (True, 24)])
def test_a_reader_collects_and_sorts_a_range_of_any_size_in_steps(is_descending, steps):
    leader = Leader(12 * STEP_KEYS)
    reader = leader.read(Branch(then=(Range(*ALL, is_descending=is_descending),)))
    result, count = finish(reader.advance)
    assert ([key for key, _, _ in result.steps[0].items], count) == (sorted(leader.keys, reverse=is_descending), steps)
    assert reader.held_bytes == readers.ITEM_MEMORY_BYTES * len(leader.keys)


def test_a_reader_does_not_return_the_store_again_and_again():
    with pytest.raises(TransactionTooLarge):
        finish(Leader(readers.SPARE_ITEMS // 100).read(Branch(then=(Range(*ALL),) * 102)).advance)


@pytest.mark.parametrize(("revision", "error"), [(0, Overloaded), (1, RevisionCompacted)])
@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_reader_fails_if_the_history_loses_its_revision(revision, error, is_replaced):
    leader = Leader(2 * STEP_KEYS, limit_bytes=0)
    reader = leader.read(Range(*ALL, revision=revision))
    assert reader.advance() is None
    if is_replaced:
        leader.history.restart(1)
    else:
        leader.commit({b"a": b""})
    with pytest.raises(error):
        reader.advance()

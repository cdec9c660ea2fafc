"""The planner decides which writes a leader appends, and which it answers without appending."""

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest, Term
from sharedlogkv_replica.core.reads.compares import SCAN_LIMIT_KEYS
from sharedlogkv_replica.core.records import Entry, Offset, Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BATCH_SCAN_KEYS, BatchPlanner, holds
from sharedlogkv_replica.core.writes.transactions import (
    Condition,
    Delete,
    Get,
    Put,
    RequestId,
    RequestMismatch,
    Transaction,
    TransactionResult,
)
from sharedlogkv_replica.errors import TransactionTooLarge
from tests.support.replica.transactions import (
    condition_failed,
    delete,
    deleted,
    if_absent,
    if_version,
    put,
    put_or_delete,
    repeated,
    written,
)


def if_not_version(key: bytes, *versions: int) -> Condition:
    return Condition(key, none_match=frozenset(map(Revision, versions)))


def plan() -> BatchPlanner:
    """A plan over a map at revision 9, in which revision 7 has created `old`, and revision 8 has deleted `gone`."""
    store = Store()
    store.apply([(Offset(20), b"old", b"value", b"7"), (Offset(21), b"gone", None, b"8 5 1")])
    return BatchPlanner(store, revision=Revision(9), room_bytes=100_000, now=0.0)


def put_or_tell(key: bytes, value: bytes, condition: Condition) -> Transaction:
    """A conditional put that reads the key's header if the condition fails, like a `PUT` with `If-Match`."""
    return Transaction((Put(key, value),), (condition,), (Get(key, keys_only=True),))


def failed(revision: int, *found: tuple[bytes, bytes]) -> TransactionResult:
    """The result of `put_or_tell` whose condition has failed. `found` has the key and its header, if it exists."""
    return TransactionResult(Revision(revision), succeeded=False, results=([(key, rev, b"") for key, rev in found],))


@pytest.mark.parametrize(
    ("condition", "version", "expected"),
    [
        (Condition(b"k"), None, True),
        (Condition(b"k"), 7, True),
        (if_version(b"k"), 7, True),
        (if_version(b"k"), None, False),
        (if_version(b"k", 6, 7), 7, True),
        (if_version(b"k", 6), 7, False),
        (if_version(b"k", 7), None, False),
        (if_absent(b"k"), None, True),
        (if_absent(b"k"), 7, False),
        (if_not_version(b"k", 6), 7, True),
        (if_not_version(b"k", 6), None, True),
        (if_not_version(b"k", 6, 7), 7, False),
        (Condition(b"k", match=frozenset(), none_match=frozenset({Revision(7)})), 7, False),
    ],
)
def test_a_condition_holds_as_rfc_9110_says(condition: Condition, version: int | None, expected: bool) -> None:
    assert holds(condition, None if version is None else (b"%d" % version, b"value")) is expected


def test_writes_without_conditions_are_records_in_order_of_arrival_with_consecutive_revisions() -> None:
    batch = plan()
    assert [batch.add(put(b"a", b"1")), batch.add(delete(b"old"))] == [written(10), deleted(11)]
    assert batch.entries == [Entry(b"a", b"1", b"10"), Entry(b"old", None, b"11 7 1")]
    assert batch.revision == 11


def test_the_deletion_of_a_missing_key_takes_no_record_and_no_revision() -> None:
    batch = plan()
    assert batch.add(delete(b"gone")) == deleted(9, keys=0)
    assert batch.is_empty


def test_the_headers_of_a_key_count_its_writes_since_its_creation_also_within_one_batch() -> None:
    batch = plan()
    for value in (b"1", b"2", None, b"3"):
        batch.add(put_or_delete(b"old", value))
    assert [entry.rev for entry in batch.entries] == [b"10 7 2", b"11 7 3", b"12 7 3", b"13"]


def test_without_a_leader_the_records_have_no_headers_and_the_results_count_from_1() -> None:
    batch = BatchPlanner(Store(), revision=None, room_bytes=100_000, now=0.0)
    results = [batch.add(write) for write in (put(b"a", b"1"), delete(b"a"), delete(b"missing"))]
    assert results == [written(1), deleted(2), deleted(3)]
    assert batch.entries == [Entry(b"a", b"1"), Entry(b"a", None), Entry(b"missing", None)]


def test_a_condition_that_holds_against_the_map_adds_a_record() -> None:
    batch = plan()
    assert batch.add(put(b"old", b"new", if_version(b"old", 7))) == written(10)
    assert batch.add(put(b"gone", b"back", if_absent(b"gone"))) == written(11)


def test_a_condition_that_fails_against_the_map_writes_nothing_and_tells_the_version() -> None:
    batch = plan()
    assert batch.add(put_or_tell(b"old", b"x", if_version(b"old", 6))) == failed(9, (b"old", b"7"))
    assert batch.add(put_or_tell(b"gone", b"x", if_version(b"gone"))) == failed(9)
    assert batch.is_empty
    assert batch.revision == 9


def test_of_two_writes_that_expect_the_same_version_in_one_batch_only_the_first_is_a_record() -> None:
    batch = plan()
    assert batch.add(put_or_tell(b"old", b"first", if_version(b"old", 7))) == written(10)
    assert batch.add(put_or_tell(b"old", b"second", if_version(b"old", 7))) == failed(10, (b"old", b"10 7 2"))
    assert len(batch.entries) == 1


def test_a_key_that_the_batch_itself_creates_or_deletes_is_what_a_later_condition_sees() -> None:
    batch, absent, exists = plan(), if_absent(b"new"), if_version(b"new")
    assert batch.add(put_or_tell(b"new", b"1", absent)) == written(10)
    assert batch.add(put_or_tell(b"new", b"2", absent)) == failed(10, (b"new", b"10"))
    assert batch.add(put_or_tell(b"new", b"3", exists)) == written(11)
    assert batch.add(delete(b"new")) == deleted(12)
    assert batch.add(put_or_tell(b"new", b"4", exists)) == failed(12)
    assert batch.add(put_or_tell(b"new", b"5", absent)) == written(13)


def test_a_failed_condition_tells_the_revision_after_the_earlier_writes_of_its_batch() -> None:
    batch = plan()
    batch.add(put(b"other", b"1"))
    assert batch.add(put_or_tell(b"old", b"x", if_absent(b"old"))) == failed(10, (b"old", b"7"))


def test_a_request_that_is_twice_in_one_batch_is_one_record() -> None:
    batch = plan()
    request = RequestId("id", "print")
    assert batch.add(put(b"a", b"1", request=request)) == written(10)
    assert batch.add(put(b"a", b"1", request=request)) == repeated(10)
    assert batch.add(put(b"b", b"1", request=RequestId("id", "x"))) == RequestMismatch()
    requests = (RecordedRequest(Revision(10), "id", "print"),)
    assert batch.batch_header(Term(3), batch=2) == BatchHeader(Term(3), 2, 1, Revision(10), requests)


def test_a_request_whose_condition_failed_fails_again_when_it_is_repeated() -> None:
    batch = plan()
    creation = put(b"old", b"1", if_absent(b"old"), request=RequestId("id", "print"))
    assert batch.add(creation) == condition_failed(9)
    assert batch.add(delete(b"old")) == deleted(10)
    assert batch.add(creation) == repeated(9, succeeded=False)
    assert batch.batch_header(Term(3), batch=2).requests == (RecordedRequest(Revision(9), "id", "print", False),)


def plan_with_keys(count: int) -> BatchPlanner:
    store = Store()
    store.apply([(Offset(at), b"k/%d" % at, b"", None) for at in range(count)])
    return BatchPlanner(store, revision=Revision(count), room_bytes=1 << 20, now=0.0)


def test_a_transaction_may_not_visit_the_same_keys_again_and_again() -> None:
    planner = plan_with_keys(SCAN_LIMIT_KEYS // 100)
    with pytest.raises(TransactionTooLarge, match="prefixes"):
        planner.add(Transaction((Delete(b"k/", is_prefix=True),) * 101))
    assert planner.is_empty


def test_a_batch_takes_no_more_transactions_after_it_has_visited_many_keys() -> None:
    planner, read = plan_with_keys(BATCH_SCAN_KEYS // 10), Transaction((Get(b"k/", is_prefix=True),))
    assert [planner.add(read) is None for _ in range(11)] == [False] * 10 + [True]


def test_the_changes_of_the_batch_count_as_visited_keys_but_refuse_no_transaction() -> None:
    planner, read = plan_with_keys(0), Transaction((Get(b"other/", is_prefix=True),) * 100)
    planner.add(Transaction(tuple(Put(b"k/%d" % number, b"") for number in range(1000))))
    assert [planner.add(read) is None for _ in range(2)] == [False, True]

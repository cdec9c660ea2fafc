"""A replica writes only to a log of its owner, or to a log that it takes over."""

import pytest

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.core.control_records import Ownership
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker, first_revision_after_take_over
from sharedlogkv_replica.core.records import Revision

NEW = Successor("new", "new-id", "kafka:9092")


def tracker(owner: str = "prod/team/store", *, is_checked: bool = True) -> OwnershipTracker:
    """Return a tracker that reads the log `log`."""
    made = OwnershipTracker(owner, is_checked=is_checked)
    made.begin("log")
    return made


def test_a_replica_names_its_owner_once() -> None:
    made = tracker()
    record = made.missing_record()
    assert record is not None
    assert (record.owner, record.log_id) == ("prod/team/store", "log")
    made.apply(record)
    assert made.missing_record() is None
    assert made.may_write


def test_all_replicas_of_an_owner_append_the_same_record() -> None:
    assert tracker().missing_record() == tracker().missing_record()
    assert tracker().missing_record() != tracker("staging/team/store").missing_record()


def test_a_replica_without_a_name_names_no_owner_and_writes_only_to_a_log_without_one() -> None:
    made = tracker("")
    assert (made.may_write, made.missing_record()) == (True, None)
    made.apply(Ownership("prod/team/store", "log", "s1"))
    assert not made.may_write


@pytest.mark.parametrize(
    ("record", "problem"),
    [
        (Ownership("staging/team/store", "log", "s1"), "belongs to staging/team/store, not to prod/team/store"),
        (Ownership("prod/team/store", "other", "s1"), "is a copy of other"),
    ],
)
def test_a_replica_does_not_write_to_the_log_of_another_owner_or_to_a_copy(record: Ownership, problem: str) -> None:
    made = tracker()
    made.apply(record)
    assert not made.may_write
    assert made.missing_record() is None
    assert problem in str(made.refusal)


def test_a_read_only_replica_accepts_every_owner_and_names_none() -> None:
    made = tracker(is_checked=False)
    assert made.missing_record() is None
    made.apply(Ownership("staging/team/store", "other", "s1"))
    assert made.refusal is None
    made.request_take_over("s1")
    assert made.missing_record() is None


def test_a_take_over_gives_the_store_a_new_owner_and_a_new_id() -> None:
    made = tracker()
    made.apply(Ownership("staging/team/store", "log", "s1"))
    made.request_take_over("s1")
    record = made.missing_record()
    assert record is not None
    assert (record.owner, record.store_id != "s1", made.may_write) == ("prod/team/store", True, True)
    assert made.refusal is not None, "writes wait for the record"
    made.apply(record)
    assert made.missing_record() is None
    assert made.refusal is None


def test_a_take_over_of_a_store_that_has_another_id_by_now_is_void() -> None:
    made = tracker()
    made.apply(Ownership("staging/team/store", "log", "s1"))
    made.request_take_over("s1")
    made.apply(Ownership("test/team/store", "log", "s2"))
    assert (made.may_write, made.missing_record()) == (False, None)


def test_a_store_never_gets_an_earlier_id_again() -> None:
    record = tracker("a").missing_record()
    ids = set()
    for owner in "bababa":
        assert record is not None
        ids.add(record.store_id)
        made = tracker(owner)
        made.apply(record)
        made.request_take_over(record.store_id)
        record = made.missing_record()
    assert len(ids) == 6


def test_a_take_over_skips_revisions_that_a_copy_may_lack() -> None:
    assert first_revision_after_take_over(Revision(1_000), now_us=1_800_000_000_000_000) == 1_800_000_000_000_000
    assert first_revision_after_take_over(Revision(1_800_000_000_000_001), now_us=5) == 1_800_001_000_000_001


def test_the_record_of_a_switch_has_another_owner_for_earlier_releases_and_keeps_the_store() -> None:
    made = tracker()
    store = made.missing_record()
    made.apply(store)
    made.apply(switch := made.build_switch(NEW))
    assert (switch.owner != store.owner, switch.store_id) == (True, store.store_id)
    assert (made.successor, made.may_write, made.identify("").owner) == (NEW, False, store.owner)


@pytest.mark.parametrize("is_checked", [True, False])
def test_a_copy_of_a_left_log_is_like_any_copy(is_checked: bool) -> None:
    left, plain = tracker(is_checked=is_checked), tracker(is_checked=is_checked)
    for each, record in ((left, tracker().build_switch(NEW)), (plain, tracker().missing_record())):
        each.begin("copy")
        each.apply(record)
    assert (left.successor, left.refusal) == (None, plain.refusal)


def test_a_decided_switch_outlasts_a_replay() -> None:
    made = tracker()
    made.leave(NEW)
    made.begin("log")
    made.apply(tracker().missing_record())
    assert (made.successor, made.may_write, made.is_closed_by_record) == (NEW, False, False)

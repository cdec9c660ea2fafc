"""The history has every event after its oldest revision, and views of past revisions undo these events."""

import pytest

from sharedlogkv_replica.core.changes.feeds import Watch
from sharedlogkv_replica.core.changes.history import MergedRevisions, revision_of_event
from sharedlogkv_replica.core.changes.past_view import MAX_VIEWS, STEP_EVENTS, PastViews
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.storage.store import Event
from sharedlogkv_replica.errors import HistoryGone
from tests.unit.core.recorded_store import RecordedStore


def content_at(views: PastViews, revision: int, start: bytes = b"", end: bytes | None = None) -> list[bytes]:
    """Return `key=value` for each key of a range, in the order of the scan."""
    scan = views.at(Revision(revision)).scan_visible(start, end)
    return [b"%b=%b" % (key, found[1]) for key, found in scan if found is not None]


def test_a_full_history_drops_whole_transactions() -> None:
    made = RecordedStore()
    made.commit({b"a": bytes(100), b"b": bytes(100), b"c": bytes(100)})
    made.history.limit_bytes = made.history.size_bytes + 400
    made.commit({b"d": b""})
    assert made.history.oldest_revision == 0
    made.commit({b"e": b""})
    events = made.history.events
    assert [revision_of_event(events.get(number)) for number in range(events.first, events.end)] == [2, 3]
    made.history.require_events(Revision(1), with_previous=True)
    with pytest.raises(HistoryGone) as caught:
        made.history.require_events(Revision(0), with_previous=False)
    assert caught.value.oldest_revision == 1


def test_the_size_of_the_history_counts_replaced_values_and_may_leave_no_room_for_any_event() -> None:
    made = RecordedStore(limit_bytes=1000)
    made.commit({b"k": bytes(1000)})
    assert made.history.oldest_revision == 0
    made.commit({b"k": None})
    assert (made.history.oldest_revision, len(made.history.events), made.history.size_bytes) == (2, 0, 0)


@pytest.mark.parametrize(
    ("event", "is_verified"),
    [
        ((b"k", b"5", b"v", None, NO_PACKED_ORIGIN), True),
        ((b"k", b"5 2 2", b"v", (b"2", b"old", NO_PACKED_ORIGIN), NO_PACKED_ORIGIN), True),
        ((b"k", b"5 2 1", None, (b"2", b"old", NO_PACKED_ORIGIN), NO_PACKED_ORIGIN), True),
        ((b"k", b"5 2 2", b"v", None, NO_PACKED_ORIGIN), False),
        ((b"k", b"5 2 3", b"v", (b"2", b"old", NO_PACKED_ORIGIN), NO_PACKED_ORIGIN), False),
        ((b"k", b"5", b"v", (b"2", b"old", NO_PACKED_ORIGIN), NO_PACKED_ORIGIN), False),
        ((b"k", b"5 2 1", None, None, NO_PACKED_ORIGIN), False),
    ],
)
def test_previous_values_begin_after_an_event_whose_predecessor_is_missing(event: Event, is_verified: bool) -> None:
    history = RecordedStore().history
    history.add([event], Revision(5))
    history.verify_previous([event])
    assert (history.oldest_revision, history.oldest_exact_revision) == (0, 0 if is_verified else 5)


def test_a_past_view_undoes_writes_creations_and_deletions() -> None:
    made = RecordedStore()
    views = PastViews(made.store, made.history)
    made.commit({b"a": b"1", b"c": b"1", b"d": b"1"})
    made.commit({b"a": b"2", b"b": b"2", b"c": None})
    made.commit({b"b": None, b"c": b"3"})
    assert content_at(views, 0) == []
    assert content_at(views, 1) == [b"a=1", b"c=1", b"d=1"]
    assert content_at(views, 2) == [b"a=2", b"b=2", b"d=1"]
    assert content_at(views, 2, b"b", b"d") == [b"b=2"]
    assert content_at(views, 2, b"a", b"b") == [b"a=2"]
    assert views.at(Revision(1)).get_visible(b"a") == (b"1", b"1")


def test_a_cached_view_stays_the_same_while_the_map_changes() -> None:
    made = RecordedStore()
    views = PastViews(made.store, made.history)
    made.commit({b"a": b"1", b"b": b"1"})
    for changes in ({b"b": None}, {b"b": b"3", b"c": b"3"}, {b"a": None, b"b": None}):
        made.commit(changes)
        assert content_at(views, 1) == [b"a=1", b"b=1"]


def test_the_cache_drops_the_least_recently_used_view() -> None:
    made = RecordedStore()
    views = PastViews(made.store, made.history)
    for _ in range(MAX_VIEWS + 1):
        made.commit({b"k": b""})
    first, second, *_ = [views.at(Revision(revision)) for revision in range(MAX_VIEWS)]
    views.at(Revision(0))
    views.at(Revision(MAX_VIEWS))
    assert views.at(Revision(0)) is first
    assert views.at(Revision(1)) is not second


def test_no_state_is_known_before_the_history_or_inside_a_step_that_may_lack_records() -> None:
    made = RecordedStore()
    views = PastViews(made.store, made.history)
    for number in range(1, 6):
        made.commit({b"k": b"%d" % number})
    made.history.forget_through(Revision(1))
    made.history.add_merged(MergedRevisions(Revision(2), Revision(4), may_lack_records=True))
    assert [content_at(views, revision) for revision in (1, 2, 4)] == [[b"k=1"], [b"k=2"], [b"k=4"]]
    for revision in (0, 3):
        with pytest.raises(HistoryGone):
            views.at(Revision(revision))


def write_foreign(made: RecordedStore, key: bytes, value: bytes | None) -> None:
    events = list[Event]()
    made.store.apply([(Offset(50), key, value, None)], events)
    made.history.add(made.history.convert_foreign(events, [True]), made.history.revision)


def test_past_views_count_a_foreign_record_as_a_part_of_the_last_revision_before_it() -> None:
    made = RecordedStore()
    views = PastViews(made.store, made.history)
    made.commit({b"a": b"1", b"b": b"1"})
    made.commit({b"c": b"2"})
    assert content_at(views, 1) == [b"a=1", b"b=1"]
    write_foreign(made, b"a", b"foreign")
    write_foreign(made, b"b", None)
    made.commit({b"d": b"3"})
    write_foreign(made, b"a", b"later")
    assert content_at(views, 1) == [b"a=1", b"b=1"]
    assert content_at(views, 2) == [b"a=foreign", b"c=2"]


def test_watches_skip_a_foreign_record_also_as_the_previous_value_of_its_rewrite() -> None:
    made = RecordedStore()
    made.commit({b"a": b"1"})
    write_foreign(made, b"a", b"foreign")
    rewrite = (b"a", b"2", b"foreign", made.store.get_with_origin(b"a"), NO_PACKED_ORIGIN)
    made.history.add(made.history.convert_foreign([rewrite], [False]), Revision(2))
    found, _ = made.feeds.read(Watch(made.feeds.open(((b"", None),)), Revision(0), True, print))
    assert [changes.events for changes in found] == [
        [(b"a", b"1", b"1", None, NO_PACKED_ORIGIN)],
        [(b"a", b"2", b"foreign", (b"1", b"1", NO_PACKED_ORIGIN), NO_PACKED_ORIGIN)],
    ]


def test_views_far_in_the_past_are_built_in_steps_and_one_after_the_other() -> None:
    made = RecordedStore()
    made.commit({b"a": b"1"})
    made.commit({b"a": b"2"})
    for _ in range(4):
        made.commit({b"k%d" % number: b"" for number in range(STEP_EVENTS)})
    made.commit({b"a": None})
    made.history.limit_bytes = 1  # the cache has room for one view
    views, finished, steps = PastViews(made.store, made.history), {}, 0
    while len(finished) < 2:
        steps += 1
        assert steps < 20
        for revision in {1, 2} - finished.keys():
            if (view := views.at(Revision(revision))) is not None:
                finished[revision] = view.get_visible(b"a")[1]
    assert steps > 4
    assert finished == {1: b"1", 2: b"2"}


def test_a_tenant_that_keeps_asking_for_distant_views_takes_turns_with_the_others() -> None:
    made = RecordedStore()
    for _ in range(10):
        made.commit({b"a": b""})
    made.commit({b"k%d" % number: b"" for number in range(2 * STEP_EVENTS)})
    views, found = PastViews(made.store, made.history), None
    for revision in range(2, 6):
        views.at(Revision(revision), "flood")
        found = views.at(Revision(1), "quiet")
    assert found is not None

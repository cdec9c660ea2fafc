"""A watch reads whole transactions from its feed or from the history, or learns that they are gone."""

import itertools
from random import Random

import pytest

from sharedlogkv_replica.core.changes.event_list import Selection
from sharedlogkv_replica.core.changes.feeds import (
    FEED_EVENTS,
    READ_BYTES,
    SEARCH_NEW_BLOCKS,
    Changes,
    Feed,
    Feeds,
    Ranges,
    Watch,
)
from sharedlogkv_replica.core.changes.history import History, MergedRevisions
from sharedlogkv_replica.core.changes.history_index import BLOCK_EVENTS
from sharedlogkv_replica.core.packed_origins import NO_PACKED_ORIGIN
from sharedlogkv_replica.core.records import Revision
from sharedlogkv_replica.errors import HistoryGone
from tests.unit.core.recorded_store import RecordedStore

A_KEYS: Ranges = ((b"a", b"b"),)


def read(made: RecordedStore, feed: Feed, after: int) -> tuple[dict[int, list[bytes]], int]:
    """Return the changed keys by revision, and the revision that one read reaches."""
    found, reached = made.feeds.read(Watch(feed, Revision(after), False, print))
    return {changes.revision: [event[0] for event in changes.events] for changes in found}, reached


def contains(ranges: Ranges, key: bytes) -> bool:
    return any(start <= key and (end is None or key < end) for start, end in ranges)


def test_the_feed_and_the_history_give_the_same_events_of_a_range() -> None:
    made = RecordedStore()
    early = made.feeds.open(A_KEYS)
    for changes in ({b"a": b"", b"b": b"", b"a2": b""}, {b"b": b""}, {b"a": None}, {b"c": b""}):
        made.commit(changes)
    assert read(made, early, 0) == ({1: [b"a", b"a2"], 3: [b"a"]}, 4)
    made.feeds.close(early)
    late = made.feeds.open(A_KEYS)
    assert read(made, late, 0) == ({1: [b"a", b"a2"], 3: [b"a"]}, 4)
    assert read(made, late, 1) == ({3: [b"a"]}, 4)


def test_a_watch_from_a_future_revision_skips_the_events_before_it() -> None:
    made = RecordedStore()
    feed = made.feeds.open(A_KEYS)
    made.commit({b"a": b"1"})
    assert read(made, feed, 2) == ({}, 2)
    made.commit({b"a": b"2"})
    made.commit({b"a": b"3"})
    assert read(made, feed, 2) == ({3: [b"a"]}, 3)


def test_a_watch_survives_trimming_until_an_event_of_its_range_is_dropped() -> None:
    made = RecordedStore(limit_bytes=1000)
    quiet, busy = made.feeds.open(A_KEYS), made.feeds.open(((b"b", None),))
    for _ in range(10):
        made.commit({b"b": bytes(100)})
    made.commit({b"a": b""})
    assert read(made, quiet, 0) == ({11: [b"a"]}, 11)
    with pytest.raises(HistoryGone):
        read(made, busy, 0)


def test_a_restart_of_the_history_also_ends_the_watch_of_a_quiet_range() -> None:
    made = RecordedStore()
    feed = made.feeds.open(A_KEYS)
    made.history.restart(Revision(7))
    made.feeds.restart()
    assert read(made, feed, 7) == ({}, 7)
    with pytest.raises(HistoryGone):
        read(made, feed, 6)


def test_a_watch_behind_a_full_feed_continues_from_the_history() -> None:
    made, count = RecordedStore(), 2 * FEED_EVENTS + 1
    feed = made.feeds.open(A_KEYS)
    for _ in range(count):
        made.commit({b"a": b""})
    assert len(feed.numbers) <= FEED_EVENTS
    assert read(made, feed, 0) == ({revision + 1: [b"a"] for revision in range(count)}, count)


@pytest.mark.parametrize(("keys", "value_bytes"), [(3 * BLOCK_EVENTS, 0), (2, READ_BYTES)], ids=["events", "bytes"])
def test_a_read_that_exceeds_a_limit_ends_after_a_whole_transaction(keys: int, value_bytes: int) -> None:
    made = RecordedStore()
    changes = {b"a%d" % number: bytes(value_bytes) for number in range(keys)}
    made.commit(changes)
    made.commit({b"a": b""})
    assert read(made, made.feeds.open(A_KEYS), 0) == ({1: list(changes)}, 1)


def test_a_step_is_one_change_with_the_last_value_and_the_first_previous_entry_of_each_key() -> None:
    made = RecordedStore()
    made.history.has_every_change = False
    for value in (b"1", b"2", b"3"):
        made.commit({b"a": value})
    made.history.add_merged(MergedRevisions(Revision(1), Revision(3), may_lack_records=True))
    merged = Changes(
        Revision(2), Revision(3), [(b"a", b"3 1 3", b"3", (b"1", b"1", NO_PACKED_ORIGIN), NO_PACKED_ORIGIN)]
    )
    assert made.feeds.read(Watch(made.feeds.open(A_KEYS), Revision(1), True, print)) == ([merged], 3)


def test_an_event_goes_to_the_open_feeds_of_its_key_in_whatever_order_they_are_closed() -> None:
    all_ranges: list[Ranges] = [
        ((b"", None),),
        ((b"b", b"d"),),
        ((b"c", None),),
        ((b"a", b"b"), (b"d", b"e")),
        ((b"b", b"c"), (b"c", b"d")),
    ]
    for order in itertools.permutations(all_ranges):
        history = History()
        index = Feeds(history)
        opened = {ranges: index.open(ranges) for ranges in all_ranges}
        for ranges in order:
            assert index.open(ranges) is opened[ranges]
            index.close(opened.pop(ranges))
            for key in (b"0", b"a", b"b", b"c", b"d", b"e"):
                expected = {feed for feed in opened.values() if contains(feed.ranges, key)}
                events = [(key, b"1", b"", None, NO_PACKED_ORIGIN)]
                history.add(events, 1)
                assert index.add(events) == expected
        assert (index._index._root, len(index._index)) == (None, 0)


def test_each_of_many_random_feeds_gets_exactly_its_events_in_order() -> None:
    random, made = Random(0), RecordedStore()
    keys, opened = [b"%03d" % number for number in range(300)], dict[Ranges, Feed]()
    for _ in range(30):
        for _ in range(20):
            bounds = sorted(random.sample(keys, random.randint(1, 4)))
            ranges = tuple(itertools.zip_longest(bounds[::2], bounds[1::2]))
            opened[ranges] = made.feeds.open(ranges)
        for ranges in random.sample(list(opened), 10):
            made.feeds.close(opened.pop(ranges))
        changed = random.sample(keys, random.choice((1, 5, 300)))
        made.commit(dict.fromkeys(changed, b""))
        revision = made.history.revision
        for ranges, feed in opened.items():
            expected = [key for key in changed if contains(ranges, key)]
            assert read(made, feed, revision - 1) == ({revision: expected} if expected else {}, revision)


def test_a_closed_feed_keeps_no_events() -> None:
    made = RecordedStore()
    index = made.feeds
    feed = index.open(((b"", None),))
    made.commit({b"a": b"value"})
    assert len(feed.numbers) == 1
    index.close(feed)
    assert len(feed.numbers) == len(feed.revisions) == 0


def test_watches_of_different_ranges_share_their_search_of_the_history() -> None:
    made, revisions = RecordedStore(), 3 * SEARCH_NEW_BLOCKS
    for revision in range(revisions):
        made.commit({b"busy/%d/%d" % (revision, number): b"" for number in range(BLOCK_EVENTS)})
    made.commit({b"a": b""})
    first, steps, after = made.feeds.open(((b"quiet", None),)), 0, 0
    while after <= revisions:
        found, after = read(made, first, after)
        steps += 1
        assert found == {}
    assert steps > 2
    assert read(made, made.feeds.open(A_KEYS), 0) == ({revisions + 1: [b"a"]}, revisions + 1)


def test_a_large_transaction_is_not_copied_for_each_feed_or_watch() -> None:
    made = RecordedStore()
    feed = made.feeds.open(A_KEYS)
    changes = {b"a%d" % number: b"" for number in range(2 * FEED_EVENTS + 1)}
    made.commit(changes)
    assert len(feed.numbers) == 0
    assert read(made, feed, 0) == ({1: list(changes)}, 1)
    first, second = (made.feeds.read(Watch(feed, Revision(0), False, print))[0] for _ in range(2))
    assert first is second


def test_a_long_transaction_is_decoded_on_demand_and_counts_as_held_once_it_is_dropped() -> None:
    made = RecordedStore()
    written = made.commit({b"a%d" % number: bytes(100) for number in range(2 * BLOCK_EVENTS)})
    size_bytes = made.history.size_bytes
    (changes,), _ = made.feeds.read(Watch(made.feeds.open(A_KEYS), Revision(0), False, print))
    assert isinstance(changes.events, Selection)
    assert changes.events.count_dropped_bytes(made.history.events) == 0
    made.history.forget_through(Revision(1))
    assert changes.events.count_dropped_bytes(made.history.events) == size_bytes
    assert list(changes.events) == written

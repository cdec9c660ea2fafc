"""The time and the user of items and changes."""

from datetime import UTC, datetime

from sharedlogkv.client import Change, Event, Item
from sharedlogkv.client.model import parse_change, parse_item

WRITTEN = {"time": "2026-03-01T14:05:00.123Z", "user": "ann"}
TIME = datetime(2026, 3, 1, 14, 5, 0, 123_000, UTC)
ITEM = {"key": "a", "value": "1", "version": 7}


def test_an_item_has_its_time_and_user_and_equals_one_without_them():
    item, bare = parse_item(ITEM | WRITTEN), parse_item(ITEM)

    assert (item.time, item.user) == (TIME, "ann")
    assert (bare.time, bare.user) == (None, None)
    assert {item} == {bare} == {Item("a", b"1", 7)}


def test_a_change_gives_its_time_and_user_to_its_new_items_only():
    events = [{"type": "put", **ITEM, "previous": {"value": "0", "version": 3}}, {"type": "delete", "key": "b"}]

    change = parse_change({"revision": 7, **WRITTEN, "events": events})

    put = change.events[0]
    assert (change.time, change.user) == (put.item.time, put.item.user) == (TIME, "ann")
    assert (put.previous.time, put.previous.user) == (None, None)
    assert change == Change(7, (Event("a", Item("a", b"1", 7), Item("a", b"0", 3)), Event("b", None)))

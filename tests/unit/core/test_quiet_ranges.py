"""The check of a range with many keys takes short steps, while the map and the history change."""

from collections.abc import Mapping

import pytest

from sharedlogkv_replica.core.changes.feeds import Watch
from sharedlogkv_replica.core.changes.quiet_ranges import STEP_KEYS, QuietRanges
from sharedlogkv_replica.core.records import Revision
from tests.unit.core.recorded_store import RecordedStore

STEPS = 4
KEYS = [b"a/%04d" % number for number in range(STEPS * STEP_KEYS)]
START = Revision(1)


class QuietStore(RecordedStore):
    """A store whose history has dropped the creation of `KEYS`, and one later change of other keys."""

    def __init__(self, later: Mapping[bytes, bytes | None] = {}) -> None:
        super().__init__()
        self.quiet = QuietRanges(self.store, self.history, self.feeds.history_index)
        self.commit(dict.fromkeys(KEYS, b""))
        self.commit({b"b": b"", **later})
        self.drop_history()

    def drop_history(self) -> None:
        self.history.forget_through(self.history.revision)
        self.feeds.trim()

    def change(self, key: bytes, value: bytes | None) -> None:
        self.history.deletions.add(self.commit({key: value}))

    def watch(self) -> Watch:
        return Watch(self.feeds.open(((b"a/", b"a0"),)), START, with_previous=False, on_ready=list)

    def finish(self, watch: Watch) -> int | None:
        """Return the revision to which the watch may skip; None if it may not."""
        while (result := self.quiet.advance(watch)) == ([], watch.revision):
            pass
        return None if result is None else result[1]


def test_the_watches_of_a_large_range_share_its_steps_even_if_the_history_moves_on() -> None:
    store = QuietStore()
    for _ in range(STEPS - 1):
        assert store.quiet.advance(store.watch()) == ([], START)
        store.change(b"b", b"")
        store.drop_history()
    assert store.quiet.advance(store.watch()) == ([], 2)


@pytest.mark.parametrize("value", [b"new", None])
@pytest.mark.parametrize("was_changed", [False, True])
def test_a_change_ahead_of_the_scan_does_not_hide_an_earlier_one(value: bytes | None, was_changed: bool) -> None:
    store = QuietStore({KEYS[-1]: b"missed"} if was_changed else {})
    watch = store.watch()
    store.quiet.advance(watch)
    store.change(KEYS[-1], value)
    assert store.finish(watch) == (None if was_changed else 2)


@pytest.mark.parametrize("key", [KEYS[0], KEYS[-1]])
def test_a_watch_is_gone_if_the_history_drops_a_change_of_its_range_during_the_check(key: bytes) -> None:
    store = QuietStore()
    watch = store.watch()
    store.quiet.advance(watch)
    store.change(key, b"new")
    store.drop_history()
    assert store.finish(watch) is None


def test_a_watch_is_gone_if_the_history_drops_the_previous_version_of_a_key_ahead_of_the_scan() -> None:
    store = QuietStore({KEYS[-1]: b"missed"})
    store.change(KEYS[-1], b"new")
    watch = store.watch()
    store.quiet.advance(watch)
    store.drop_history()
    assert store.finish(watch) is None


def test_a_check_that_was_given_up_does_not_end_a_later_watch() -> None:
    store = QuietStore()
    store.quiet.advance(store.watch())
    store.change(KEYS[0], b"new")
    later = store.watch()
    later.revision = seen = store.history.revision
    store.change(b"b", b"")
    store.drop_history()
    assert store.finish(later) == seen + 1


def test_a_check_that_was_given_up_does_not_let_a_later_watch_skip_a_deletion() -> None:
    store = QuietStore()
    later = store.watch()
    later.revision = store.history.revision
    store.change(KEYS[0], None)
    missed = store.history.revision
    for value in (b"new", None, b"new", None):  # a span has the revisions of only two deletions
        store.change(KEYS[0], value)
    store.quiet.advance(store.watch())
    store.history.forget_through(missed)
    store.feeds.trim()
    assert store.finish(later) is None

"""A watch from before the history skips no change, whatever happens between two steps of its check.

`test_watches.py` checks the same on whole replicas. These runs are cheaper, so they try more orders of events.
"""

from random import Random
from unittest.mock import patch

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.changes import history_index, quiet_ranges
from sharedlogkv_replica.core.changes.deleted_keys import DeletedKeys
from sharedlogkv_replica.core.changes.feeds import Watch
from sharedlogkv_replica.errors import HistoryGone
from tests.unit.core.recorded_store import RecordedStore

KEYS = (b"a", b"b/1", b"b/2", b"b/3", b"c")
RANGES = ((b"b/", b"b0"), (b"b/2", b"b/2\0"), (b"b/3", b"d"))


class WatchedStore(RecordedStore):
    """A store with one watched range. `changes` has the revision and the key of each change in it."""

    def __init__(self, random):
        super().__init__()
        self.random = random
        self.history.deletions.keys = DeletedKeys(max_spans=random.choice((1, 512)))
        self.quiet = quiet_ranges.QuietRanges(self.store, self.history, self.feeds.history_index)
        self.range = random.choice(RANGES)
        self.existing = set()
        self.changes = []

    def write(self):
        keys = self.random.sample(KEYS, self.random.choice((1, 1, 2)))
        deleted = {key for key in keys if key in self.existing and self.random.random() < 0.8}
        self.existing = self.existing.union(keys) - deleted
        self.history.deletions.add(self.commit({key: None if key in deleted else b"" for key in keys}))
        self.changes += [(self.history.revision, key) for key in keys if self.range[0] <= key < self.range[1]]

    def trim(self):
        self.history.forget_through(min(self.history.oldest_revision + 1, self.history.revision))
        self.feeds.trim()

    def watch(self):
        """Open a watch a few revisions before the history begins, check some reads, and abandon it."""
        after = max(0, self.history.oldest_revision - self.random.choice((1, 1, 2, 5)))
        watch = Watch(self.feeds.open((self.range,)), after, with_previous=False, on_ready=list)
        watch.takes_last_write = self.random.random() < 0.5
        for _ in range(self.random.choice((1, 2, 30))):
            try:
                result = self.feeds.read(watch)
            except HistoryGone:
                result = self.quiet.advance(watch)
            if result is None:
                assert self.is_refused_by_a_new_check(watch)
                return
            lines, reached = result
            sent = [(line.revision, event[0]) for line in lines for event in line.events]
            assert sent == [change for change in self.changes if watch.revision < change[0] <= reached]
            watch.revision = reached

    def is_refused_by_a_new_check(self, watch):
        quiet = quiet_ranges.QuietRanges(self.store, self.history, self.feeds.history_index)
        while (result := quiet.advance(watch)) == ([], watch.revision):
            pass
        return result is None


@given(st.integers(min_value=0, max_value=1 << 32))
@settings(max_examples=200)
def test_a_check_of_earlier_watches_skips_no_change_and_refuses_no_more_than_a_new_one(seed):
    random = Random(seed)
    with (
        patch.object(quiet_ranges, "STEP_KEYS", random.choice((1, 256))),
        patch.object(history_index, "BLOCK_EVENTS", random.choice((1, 1024))),
    ):
        store = WatchedStore(random)
        for _ in range(random.randrange(20)):
            store.write()
        for _ in range(100):
            random.choice((store.write, store.trim, store.watch))()

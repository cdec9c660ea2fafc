"""A replica gives up a lost tail only if it is short, and the rest is a state that the store has had.

The model keeps every state. The log is compacted, cut, and continued by another writer, all at random.
"""

import math
from collections import Counter
from random import Random

import pytest

from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.control_records import BatchHeader, encode_control_record
from sharedlogkv_replica.core.digests import Digest
from sharedlogkv_replica.core.records import BARRIER, Batch, Entry, origins_of, records_from
from sharedlogkv_replica.core.repair.audit import MapMarks, judge
from sharedlogkv_replica.core.repair.common_prefix import CommonPrefix
from sharedlogkv_replica.core.repair.log_sums import LogSums
from sharedlogkv_replica.core.revisions import RevisionTracker
from sharedlogkv_replica.core.storage.store import Store

MINUTE_MS = 60_000


class Case:
    """A map and its log. `states` has the end, the time, the revision and the keys of each batch."""

    def __init__(self, seed, *, has_leader):
        self.random, self.has_leader = Random(seed), has_leader
        self.store, self.history, self.revisions = Store(), History(), RevisionTracker()
        self.log, self.states, self.changes, self.end, self.now_ms = [], [], [], 0, 1
        for _ in range(12):
            self.now_ms += self.random.choice((1, 5_000, 30_000))
            self._write()

    def _write(self):
        keys = self.random.sample([b"a", b"b", b"c", b"d", b"e"], self.random.randrange(3 if self.has_leader else 2))
        revision = self.revisions.revision + bool(keys)
        rev = b"%d" % revision if self.has_leader else None
        entries = [Entry(key, self.random.choice((None, b"1", b"2", b"3")), rev) for key in keys]
        if self.has_leader:
            digest = Digest("log", self.end, self.store.digest) if self.random.random() < 0.5 else None
            entries.insert(0, encode_control_record(BatchHeader(0, self.end, len(keys), revision, digest=digest)))
        batch, events = self.append(entries or [BARRIER], self.now_ms), []
        self.revisions.apply(self.store.apply(batch.records, events, batch.origins), self.end)
        self.history.add(events, self.revisions.revision)
        self.states.append((self.end, self.now_ms, self.revisions.revision, dict(self.store.scan(b"", None))))
        self.changes += [(self.end, self.now_ms)] * bool(keys)

    def append(self, entries, time_ms):
        batch = Batch(records_from(self.end, entries), self.end + len(entries), 0, origins_of(entries, time_ms))
        self.log += zip(batch.records, batch.origins, strict=True)
        self.end = batch.position
        return batch

    def compact_below(self, end):
        last = {record[1]: record[0] for record, _ in self.log}
        self.log = [each for each in self.log if each[0][0] >= end or last[each[0][1]] == each[0][0]]

    def cut(self, end):
        """Lose the tail, and return the keys of the rest. Then another writer continues the log."""
        self.log, self.end, rest = [each for each in self.log if each[0][0] < end], end, Store()
        rest.apply(record for record, _ in self.log)
        self.append([Entry(b"a", b"new")] * self.random.choice((0, 1, 40)), self.now_ms + 1)
        return dict(rest.scan(b"", None))

    def audit(self):
        passes = self.random.randint(1, 3)
        sums = LogSums("log", 0, end=self.end, marks=frozenset(), revision=self.revisions.revision, passes=passes)
        sums.prefix = CommonPrefix(self.store, min(self.states[-1][0], self.end), last_record_ms=self.now_ms, term=0)
        batch = Batch([record for record, _ in self.log], self.end, 0, [origin for _, origin in self.log])
        while not sums.is_complete:
            sums.add(batch, compactable_ms=self.now_ms)
            sums.end_pass()
        list(sums.prefix.undo_lost_changes(self.history, may_be_compacted=True))
        return judge(sums, MapMarks(followed_until_ms=self.now_ms)), sums.prefix


@pytest.mark.parametrize("has_leader", [True, False])
def test_only_a_state_of_the_last_minute_replaces_a_map(has_leader):
    losses = Counter()
    for seed in range(1500):
        case = Case(seed, has_leader=has_leader)
        case.compact_below(case.random.choice((0, case.random.randrange(case.end))))
        case.history.forget_through(case.random.choice((0, case.random.choice(case.states)[2])))
        rest = case.cut(case.random.randrange(1, case.end))
        finding, prefix = case.audit()
        ends_ms = [*(time_ms for _, time_ms, _, _ in case.states), math.inf]
        states = zip([{}, *(keys for *_, keys in case.states)], ends_ms, strict=True)
        recent = [keys for keys, until_ms in states if until_ms >= case.now_ms - MINUTE_MS]
        assert finding.is_loss or rest in recent, seed
        assert not prefix.equals_map(case.revisions) or rest == recent[-1], seed
        losses[finding.is_loss] += 1
    assert min(losses[True], losses[False]) > 300


@pytest.mark.parametrize("has_leader", [True, False])
def test_a_short_tail_needs_no_person_and_its_changes_are_counted(has_leader):
    for seed in range(500):
        case = Case(seed, has_leader=has_leader)
        end, *_ = case.random.choice(case.states[:-1])
        rest = case.cut(end)
        finding, prefix = case.audit()
        lost_ms = [time_ms for batch_end, time_ms in case.changes if batch_end > end]
        assert (prefix.position, prefix.lost.changes) == (end, len(lost_ms)), seed
        assert finding.is_loss == (rest != case.states[-1][3] and lost_ms[0] < case.now_ms - MINUTE_MS), seed
        assert lost_ms or prefix.equals_map(case.revisions), seed

"""An audit tells compaction, a loss and a wrong leader apart, on random logs. `Store` is the model of its sums."""

import math
from random import Random

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, Compaction, LossAcceptance, encode_control_record
from sharedlogkv_replica.core.digests import Digest
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import BARRIER, Batch, Entry
from sharedlogkv_replica.core.repair.audit import Finding, MapMarks, judge
from sharedlogkv_replica.core.repair.log_sums import LogSums
from sharedlogkv_replica.core.storage.store import Store

pytestmark = pytest.mark.parametrize("seed", range(20))


class Log:
    """The records of a leader with the map `store`. `marks` describe this map at the last digest."""

    def __init__(self, seed):
        self.random, self.store, self.records, self.end = Random(seed), Store(), [], 0
        self.write(20)

    def append(self, entry):
        self.records.append((self.end, entry.key, entry.value, entry.rev))
        self.store.apply(self.records[-1:])
        self.end += 1

    def write(self, batches):
        for _ in range(batches):
            for _ in range(self.random.randrange(4)):
                self.append(self._draw_entry())
            self.marks = MapMarks(self.end, self.store.digest, confirmed_at=self.end)
            digest = Digest("log", self.end, self.store.digest)
            self.append(encode_control_record(BatchHeader(0, self.end, 0, 1, digest=digest)))

    def _draw_entry(self):
        number = self.random.randrange(1, 6)
        entry = self.random.choice(
            [
                Entry(b"key%d" % number, self.random.randbytes(number**4), b"%d" % (self.end + 1)),
                Entry(b"foreign%d" % number, b"value"),
                encode_lease(f"{number:016x}", Lease(10 + self.end, "", ends_when_empty=False)),
                encode_control_record(Compaction(self.end)),
                Entry(b"\0Z", b"left out"),
                BARRIER,
            ]
        )
        return Entry(entry.key, None, entry.rev) if self.random.random() < 0.2 else entry

    def compact_below(self, end):
        last = {record[1]: record[0] for record in self.records}
        self.records = [each for each in self.records if each[0] >= end or last[each[1]] == each[0]]

    def lose_a_key(self):
        self.append(Entry(b"precious", b"1", b"7"))
        self.records.pop()
        self.write(30)

    def lead_from_replay(self):
        self.store = Store()
        self.store.apply(self.records)
        self.write(30)

    def audit(self, marks, *, compactable_ms=-1):
        sums = LogSums("log", 0, end=self.end, marks=marks.offsets, revision=self.end, passes=self.random.randint(1, 3))
        while not sums.is_complete:
            for part in Batch(self.records, self.end, 0).split(self.random.randrange(self.end)):
                sums.add(part, compactable_ms=compactable_ms)
            sums.end_pass()
        return judge(sums, marks)


def test_a_compacted_log_confirms_the_map(seed):
    log = Log(seed)
    log.compact_below(log.random.randrange(log.end))
    assert log.audit(log.marks, compactable_ms=math.inf) is Finding.CONFIRMED


def test_compaction_behind_the_last_digest_is_no_loss(seed):
    log = Log(seed)
    for _ in range(20):
        log.append(log._draw_entry())
    log.compact_below(log.random.randrange(log.end))
    marks = log.marks._replace(agreed_at=log.marks.confirmed_at)
    assert log.audit(marks, compactable_ms=math.inf) in (Finding.CONFIRMED, Finding.NO_LOSS)


def test_a_lost_key_is_found_without_any_map_until_it_is_written_again(seed):
    log = Log(seed)
    log.lose_a_key()
    log.compact_below(log.random.randrange(log.end))
    assert log.audit(MapMarks(), compactable_ms=math.inf) is Finding.DAMAGED
    log.append(Entry(b"precious", b"2", b"8"))
    log.write(1)
    assert log.audit(log.marks._replace(is_log_suspect=True)) is Finding.CONFIRMED


def test_the_digests_of_a_leader_from_the_damaged_log_do_not_outvote_the_last_copy(seed):
    log = Log(seed)
    log.lose_a_key()
    kept = log.marks
    log.lead_from_replay()
    marks = kept._replace(compared_at=log.marks.compared_at)
    assert log.audit(marks) is Finding.DAMAGED
    log.compact_below(log.end)
    assert log.audit(marks._replace(is_log_suspect=True)) is Finding.DAMAGED


def test_a_wrong_leader_is_refuted_unless_another_replica_agrees_with_it(seed):
    log = Log(seed)
    log.compact_below(log.end)
    log.store.key_sum.add(b"key", 1)
    log.write(30)
    assert log.audit(log.marks) is Finding.REFUTED
    assert log.audit(log.marks._replace(agreed_at=log.marks.confirmed_at)) is Finding.DAMAGED


def test_an_acceptance_ends_the_claims_of_earlier_maps_and_digests(seed):
    log = Log(seed)
    log.lose_a_key()
    log.append(encode_control_record(LossAcceptance("log")))
    assert log.audit(log.marks) is Finding.ACCEPTED
    assert log.audit(MapMarks(accepted_at=log.end - 1)) is Finding.NO_LOSS

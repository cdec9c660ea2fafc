"""The header `slkv-rev`, and how replicas learn the revision of the store from the log."""

from collections.abc import Sequence

import pytest

from sharedlogkv_replica.core.control_records import (
    BatchHeader,
    Claim,
    ControlRecord,
    OffsetNumbering,
    ProducerIdentity,
    ProducerOpened,
    Resignation,
    Term,
    encode_control_record,
)
from sharedlogkv_replica.core.records import BARRIER, START, Entry, LogRecord, Offset, Position, Revision, records_from
from sharedlogkv_replica.core.revisions import REV_LIMIT_BYTES, RevisionTracker, build_rev, revision_of
from sharedlogkv_replica.core.storage.store import Store
from tests.support.log.memory import MemoryBroker
from tests.support.replica.transactions import put, written
from tests.unit.replication.committer_bench import bench

CLAIM = Claim(ProducerIdentity(7, 1), "leader", "", 3000)
PUT = Entry(b"key", b"value")  # without a leader, or by another program


def header(revision: int, *, records: int = 0) -> BatchHeader:
    return BatchHeader(Term(1), 1, records, Revision(revision))


def led_put(revision: int) -> Entry:
    """Return the record of a leader's write."""
    return Entry(b"key", b"value", build_rev(Revision(revision), None))


class Log:
    """A log, and the revision of a replica that follows it."""

    def __init__(self) -> None:
        self.end = START
        self.store, self.revisions = Store(), RevisionTracker()

    def append(self, *entries: Entry | ControlRecord) -> Revision:
        """Append a batch, and return the revision after it."""
        encoded = [entry if isinstance(entry, Entry) else encode_control_record(entry) for entry in entries]
        records = records_from(Offset(self.end), encoded)
        return self.apply(records, Position(self.end + len(records)))

    def apply(self, records: Sequence[LogRecord], end: Position) -> Revision:
        """Apply a part of the log up to `end`, and return the revision after it."""
        self.end = end
        reserved = self.store.apply(records)
        self.revisions.apply(reserved, end)
        return self.revisions.revision


# --- the header `slkv-rev` ---


@pytest.mark.parametrize(
    ("previous", "deletes", "rev"),
    [
        (None, False, b"1050"),
        (b"1043", False, b"1050 1043 2"),
        (b"1049 1043 3", False, b"1050 1043 4"),
        (b"1043", True, b"1050 1043 1"),
        (b"1049 1043 3", True, b"1050 1043 3"),
        (None, True, b"1050"),
    ],
)
def test_the_header_has_the_revisions_of_write_and_creation_and_the_number_of_writes(
    previous: bytes | None, deletes: bool, rev: bytes
) -> None:
    assert build_rev(Revision(1050), previous, deletes=deletes) == rev
    assert revision_of(rev) == 1050


def test_the_longest_header_does_not_exceed_its_limit() -> None:
    largest = (1 << 63) - 1
    rev = build_rev(Revision(largest), b"%d %d %d" % (largest, largest, largest - 1))
    assert len(b"slkv-rev") + 1 + len(rev) + 1 <= REV_LIMIT_BYTES


# --- the revision of the store ---


def test_the_revision_of_an_empty_log_is_0() -> None:
    assert RevisionTracker().revision == Log().append() == 0


def test_without_a_leader_the_revision_is_the_number_of_offsets() -> None:
    log = Log()
    assert [log.append(PUT), log.append(PUT, PUT), log.append(BARRIER)] == [1, 3, 4]


def test_a_gap_in_the_offsets_raises_the_revision_without_a_leader_and_not_with_one() -> None:
    log = Log()
    log.append(PUT)
    assert log.apply([], Position(3)) == 3
    log.append(CLAIM, header(3))
    assert log.apply([], Position(100)) == 3


@pytest.mark.asyncio
@pytest.mark.parametrize(
    "records",
    [
        [],
        [ProducerOpened(1), CLAIM, header(1), header(1), header(1)],
        [ProducerOpened(1), CLAIM, header(1), Resignation(Term(1), CLAIM, ""), CLAIM],
    ],
)
async def test_the_first_write_of_a_leader_has_revision_2_if_the_log_has_only_claims_and_heartbeats(
    records: Sequence[ControlRecord],
) -> None:
    broker = MemoryBroker()
    broker.append(map(encode_control_record, records))
    async with bench(broker) as leader:
        await leader.take_over()
        assert await leader.write(put(b"key", b"value")) == written(2)


def test_the_counter_of_an_adopted_topic_begins_where_the_offsets_ended() -> None:
    log = Log()
    assert log.append(*[PUT] * 100) == 100
    assert log.append(ProducerOpened(1), CLAIM) == 101  # the offset of the claim
    assert log.revisions.is_numbered_by_leader


def test_a_leader_counts_only_changes() -> None:
    log = Log()
    log.append(ProducerOpened(1), CLAIM)
    assert log.append(header(1)) == 1
    assert log.append(header(3, records=2), led_put(2), led_put(3)) == 3
    assert log.append(BARRIER) == 3
    assert log.append(CLAIM) == 3


def test_a_foreign_record_leaves_the_revision_to_the_leader() -> None:
    log = Log()
    log.append(ProducerOpened(1), CLAIM, header(1), BARRIER)
    assert log.append(PUT) == 1
    assert log.append(header(2, records=1), led_put(2)) == 2


def test_offsets_number_the_changes_after_a_leader_until_the_next_claim() -> None:
    log = Log()
    log.append(ProducerOpened(1), CLAIM)
    log.append(header(3, records=2), led_put(2), led_put(3))
    assert log.append(OffsetNumbering(), PUT) == 7
    assert log.append(PUT) == 8
    assert log.append(CLAIM) == 8
    assert log.append(header(9, records=1), led_put(9)) == 9


def test_the_control_records_are_returned_with_their_offsets() -> None:
    barrier, opened, unknown, claim = records_from(
        Offset(5),
        [BARRIER, encode_control_record(ProducerOpened(1)), Entry(b"\0X", b""), encode_control_record(CLAIM)],
    )
    found = RevisionTracker().apply([barrier, opened, unknown, claim], Position(9))
    assert found == [(6, ProducerOpened(1)), (8, CLAIM)]


@pytest.mark.parametrize(
    ("batches", "kept"),
    [
        ([[PUT], [Entry(b"key", None)], [BARRIER]], [2]),
        ([[BARRIER], [BARRIER], [BARRIER]], [2]),
        ([[ProducerOpened(1), CLAIM], [header(1)], [header(2, records=1), led_put(2)], [header(2)]], [0, 1, 4, 5]),
        ([[ProducerOpened(1), CLAIM], [header(2, records=1), led_put(2)], [OffsetNumbering(), PUT]], [0, 1, 4, 5]),
        ([[PUT], [PUT], [ProducerOpened(1), CLAIM], [header(3)], [Resignation(Term(3), CLAIM, "")]], [1, 2, 4, 5]),
        ([[PUT], [ProducerOpened(1), CLAIM], [CLAIM], [CLAIM]], [0, 1, 4]),
        ([[PUT], [ProducerOpened(1), CLAIM], [Resignation(Term(2), CLAIM, "")]], [0, 1, 3]),
    ],
    ids=[
        "deleted keys",
        "barriers",
        "a leader",
        "no leader any more",
        "a resigned leader",
        "claims without a batch",
        "a resignation without a batch",
    ],
)
def test_a_replay_of_a_compacted_log_gives_the_revision_of_a_replica_that_followed_it(
    batches: Sequence[Sequence[Entry | ControlRecord]], kept: Sequence[int]
) -> None:
    log = Log()
    for batch in batches:
        log.append(*batch)
    entries = [entry if isinstance(entry, Entry) else encode_control_record(entry) for b in batches for entry in b]
    records = records_from(Offset(0), entries)
    replayed = Log()
    for offset in kept:
        replayed.apply([records[offset]], Position(offset + 1))
    assert (replayed.revisions.revision, replayed.revisions.is_numbered_by_leader) == (
        log.revisions.revision,
        log.revisions.is_numbered_by_leader,
    )

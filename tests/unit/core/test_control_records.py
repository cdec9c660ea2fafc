"""The encoding of the control records by which replicas agree on a leader."""

import json

import pytest

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    CLAIM_KEY,
    COMPACTION_KEY,
    DELETIONS_KEY,
    OWNERSHIP_KEY,
    PRODUCER_KEY_PREFIX,
    BatchHeader,
    Claim,
    Compaction,
    ControlRecord,
    DeletionSummary,
    OffsetNumbering,
    Ownership,
    Placement,
    ProducerFenced,
    ProducerIdentity,
    ProducerOpened,
    RecordedRequest,
    Resignation,
    ResignationCause,
    Term,
    UnreachableReport,
    decode_control_record,
    encode_control_record,
    records_of_claim,
    rules_out_batches,
)
from sharedlogkv_replica.core.keys import is_reserved
from sharedlogkv_replica.core.records import Offset, Revision

SUMMARY_FIELDS = b'"revision": 2, "beginning": 0, "knownAfter": 0, "replacedThrough": 0, "timeMs": 1, "tombstoneMs": 1'
CLAIM = Claim(ProducerIdentity(7, 3), "store-abc", "198.18.1.2:8081", 3000, read_lease_ms=300)


@pytest.mark.parametrize(
    "record",
    [
        CLAIM,
        Claim(ProducerIdentity(7, 3), "store-abc", "", 3000),
        Resignation(Term(41), CLAIM, "store-def"),
        Resignation(Term(41), CLAIM, "store-def", ResignationCause.ZONE),
        Placement("zone-a", "store-def"),
        ProducerOpened(4_000),
        ProducerFenced(4_000),
        OffsetNumbering(),
        Compaction(Revision(812)),
        DeletionSummary(
            revision=Revision(9),
            beginning=Revision(1),
            known_after=Revision(2),
            replaced_through=Revision(3),
            time_ms=1000,
            tombstone_ms=2000,
            spans=((b"\x00", b"a", Revision(8), Revision(7)), (b"\xff", b"\xff", Revision(4), Revision(0))),
        ),
        Ownership("prod/team/store", "31p46z8rQ1CUmOLGhmY2OQ", "9f86d081884c7d65"),
        UnreachableReport(Term(7), "replica-1", is_candidate=False),
        BatchHeader(Term(41), 1, 0, Revision(5)),
        BatchHeader(
            Term(41),
            2,
            3,
            Revision(8),
            (RecordedRequest(Revision(6), "a-b", "f00d"), RecordedRequest(Revision(8), "c", "beef")),
            ("store-def", "store-ghi"),
        ),
    ],
)
def test_a_record_comes_back_as_it_was_written(record: ControlRecord) -> None:
    entry = encode_control_record(record)
    assert decode_control_record(entry.key, entry.value) == record


def test_every_record_has_a_key_that_no_user_can_have() -> None:
    assert all(map(is_reserved, (CLAIM_KEY, BATCH_HEADER_KEY, PRODUCER_KEY_PREFIX, OWNERSHIP_KEY, COMPACTION_KEY)))


def test_a_claim_can_be_read_by_any_tool() -> None:
    assert json.loads(encode_control_record(CLAIM).value or b"") == {
        "kind": "claim",
        "producerId": 7,
        "epoch": 3,
        "replica": "store-abc",
        "address": "198.18.1.2:8081",
        "leaseMs": 3000,
        "version": 7,
        "readLeaseMs": 300,
    }


def test_the_leader_of_a_claim_without_a_read_lease_reads_under_its_long_lease() -> None:
    value = b'{"kind": "claim", "producerId": 7, "epoch": 3, "replica": "old", "address": "", "leaseMs": 3000}'
    claim = decode_control_record(CLAIM_KEY, value)
    assert isinstance(claim, Claim)
    assert claim.effective_read_lease_ms == 3000


@pytest.mark.parametrize(
    ("key", "value"),
    [
        (CLAIM_KEY, None),
        (CLAIM_KEY, b""),
        (CLAIM_KEY, b"not json"),
        (CLAIM_KEY, b"[]"),
        (CLAIM_KEY, b'{"kind": "abdicate"}'),
        (CLAIM_KEY, b'{"kind": "claim", "producerId": "7"}'),
        (BATCH_HEADER_KEY, b'{"term": 1, "batch": 1, "revision": 1}'),
        (BATCH_HEADER_KEY, b'{"term": 1, "batch": 1, "records": 1}'),
        (BATCH_HEADER_KEY, b"1"),
        (BATCH_HEADER_KEY, b"[]"),
        (BATCH_HEADER_KEY, b"null"),
        (BATCH_HEADER_KEY, b'"x"'),
        (BATCH_HEADER_KEY, b'{"term": 1, "batch": 1, "records": 1, "revision": 1, "requests": [[1]]}'),
        (
            BATCH_HEADER_KEY,
            b'{"term": 1, "batch": 1, "records": 1, "revision": 1, "requests": [[-1, "id", "print"]]}',
        ),
        (BATCH_HEADER_KEY, b'{"term": 1, "batch": 1, "records": 1, "revision": 9223372036854775808}'),
        (BATCH_HEADER_KEY, b'{"term": 1, "batch": 1, "records": 1, "revision": 1, "standbys": "store-def"}'),
        (COMPACTION_KEY, b'{"revision": -1}'),
        (COMPACTION_KEY, b"{}"),
        *(
            (DELETIONS_KEY, b'{%b, "spans": %b}' % (SUMMARY_FIELDS, spans))
            for spans in (b"1", b"[[1, 2, 3, 4]]", b'[["b", "a", 1, 0]]', b'[["a", "b", 1, 0], ["b", "c", 2, 0]]')
        ),
        (b"\x00B", b"{}"),
        (b"\x00B", None),
        (PRODUCER_KEY_PREFIX, b"{}"),
        (PRODUCER_KEY_PREFIX + b"x", None),
    ],
)
def test_what_is_none_of_ours_or_of_an_unknown_form_says_nothing(key: bytes, value: bytes | None) -> None:
    assert decode_control_record(key, value) is None


@pytest.mark.parametrize(
    ("open_producer_ids", "batch"),
    [
        ([], [ProducerOpened(7), CLAIM]),
        ([7], [CLAIM]),
        ([9, 7, 8], [ProducerFenced(8), ProducerFenced(9), CLAIM]),
        ([8], [ProducerFenced(8), ProducerOpened(7), CLAIM]),
    ],
)
def test_a_claim_is_preceded_by_what_it_changes_in_the_book_of_producer_ids(
    open_producer_ids: list[int], batch: list[ControlRecord]
) -> None:
    assert records_of_claim(CLAIM, open_producer_ids=open_producer_ids) == batch


@pytest.mark.parametrize(
    ("record", "offset", "answer"),
    [
        (CLAIM, 50, True),
        (CLAIM, 40, False),
        (Claim(ProducerIdentity(8, 1), "store-def", "", 3000), 50, False),
        (ProducerFenced(7), 50, True),
        (ProducerFenced(8), 50, False),
        (ProducerOpened(8), 50, False),
        (Resignation(Term(41), CLAIM, ""), 50, False),
        (BatchHeader(Term(41), 1, 0, Revision(1)), 50, False),
        (OffsetNumbering(), 50, False),
    ],
)
def test_a_batch_is_ruled_out_by_what_shuts_out_its_leader_alone(
    record: ControlRecord, offset: int, answer: bool
) -> None:
    assert rules_out_batches(record, Offset(offset), term=Term(41), producer_id=7) is answer

"""Frames and messages: encoding, decoding, size limits and malformed input."""

from collections.abc import Callable

import msgspec
import pytest
from msgspec import msgpack

from sharedlogkv_replica.core.access.accounts import PasswordHash, PermissionType, RolePermission, User
from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.lease.leases import MAX_TTL_SECONDS
from sharedlogkv_replica.core.move_source import MoveSource
from sharedlogkv_replica.core.records import LeaseId, Offset, Position, Revision
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.writes.account_changes import AddUser, EnableAuth, GrantPermission, LoadAccounts
from sharedlogkv_replica.core.writes.batch_planner import READ_LIMIT_BYTES, READ_LIMIT_KEYS
from sharedlogkv_replica.core.writes.branch_rules import BRANCH_READ_LIMIT_KEYS, MAX_PARTS
from sharedlogkv_replica.core.writes.branches import (
    Branch,
    Compare,
    CompareTarget,
    DeleteRange,
    DeleteResult,
    NestedResult,
    Range,
    RangeResult,
    Relation,
    SortTarget,
    Update,
    UpdateResult,
)
from sharedlogkv_replica.core.writes.record_writer import LEASE_LIMIT_BYTES
from sharedlogkv_replica.core.writes.restores import (
    BeginCopy,
    BeginRestore,
    FinishRestore,
    LoadBackup,
    LoadCopy,
    OpenCopy,
    Part,
    SavedLease,
)
from sharedlogkv_replica.core.writes.stop_errors import WritesStopped
from sharedlogkv_replica.core.writes.transactions import (
    MAX_OPERATIONS,
    REQUEST_ID_LIMIT_BYTES,
    BranchResult,
    Compact,
    Condition,
    Delete,
    DescribeLease,
    ExpireLease,
    Get,
    GrantLease,
    KeepLeaseAlive,
    LeaseState,
    LockRequest,
    OperationResult,
    Put,
    RaiseRevision,
    ReadLeaseTtl,
    RequestId,
    RequestMismatch,
    RevokeLease,
    Transaction,
    TransactionResult,
    WriteResult,
)
from sharedlogkv_replica.errors import (
    Fenced,
    FutureRevision,
    InvalidTransaction,
    KeyNotFound,
    LeaseNotFound,
    LogRefused,
    LogUnavailable,
    NoLeader,
    OutcomeUnknown,
    PeerFault,
    PeerRefused,
    QuotaExceeded,
    RecordTooLarge,
    ReplicaError,
    RevisionCompacted,
    ShareUsedUp,
    StoreFull,
    TransactionTooLarge,
)
from sharedlogkv_replica.peers.frames import FrameSplitter, Outbox
from sharedlogkv_replica.peers.messages import (
    FRAME_TARGET_BYTES,
    RESPONSES_LIMIT_BYTES,
    GoAway,
    LeadershipRequest,
    ReadIndexRequest,
    ReadIndexResponse,
    WriteRequest,
    decode_requests,
    decode_responses,
    encode_frame,
    frame_limit_bytes,
)
from sharedlogkv_replica.peers.responses import response_bound_bytes, response_of, result_of
from sharedlogkv_replica.replication.commit.pending_write import transaction_bound_bytes
from sharedlogkv_replica.replication.leadership.leader import PeerReport
from tests.support.replica.transactions import condition_failed, delete, if_absent, if_version, put, repeated, written

LEASE = LeaseId("694d77aa9e38260f")
LAST_REVISION = Revision(10**18 - 1)
WIDEST_COMPARE = Compare(b"a", None, CompareTarget.LEASE, Relation.LESS, -(1 << 63))
WIDEST_RANGE = Range(b"a", b"b", LAST_REVISION, LAST_REVISION, SortTarget.MOD, True, True, True, *[LAST_REVISION] * 4)
LONGEST_REV = b"%d %d %d %s" % (LAST_REVISION, LAST_REVISION, LAST_REVISION, LEASE.encode())
ITEM = (b"k", b"4", b"v")
WRITES = [
    put(b"k", b"value"),
    put(b"k", b""),
    delete(b"k"),
    put(b"k", b"v", if_version(b"k", 1, 1 << 60)),
    put(b"k", b"v", if_version(b"k")),
    put(b"k", b"v", if_absent(b"k")),
    put(b"k", b"v", Condition(b"k", none_match=frozenset({Revision(7)})), request=RequestId("id", "print")),
    Transaction(
        then=(Put(b"k", b"v", LEASE, MAX_TTL_SECONDS), Delete(b"a/", is_prefix=True), Get(b"b/", True, True)),
        conditions=(Condition(b"k", value=b"", lease=LEASE),),
        otherwise=(GrantLease(LEASE, 2), KeepLeaseAlive(LEASE), DescribeLease(LEASE), RevokeLease(LEASE)),
        user="\N{KEY}" * 100,
        is_admin=True,
    ),
    Transaction((ExpireLease(LEASE),)),
    Transaction((), lock=LockRequest(LEASE, ((bytes(4000), bytes(4001)), (b"z", None)) * 9)),
    Transaction((Compact(LAST_REVISION),)),
    Transaction((RaiseRevision(LAST_REVISION),)),
    Transaction((BeginRestore("f" * 16, LAST_REVISION, LAST_REVISION, "f" * 64, True),)),
    Transaction((LoadBackup("f" * 16, LAST_REVISION, (SavedLease("f" * 16, 10**17, "ü" * 200, True),) * 9, ()),)),
    Transaction((LoadBackup("f" * 16, LAST_REVISION, (), ((b"k" * 300, b"9" * 73, b"v" * 70_000),) * 9),)),
    Transaction((LoadBackup("f" * 16, LAST_REVISION, (), (), LoadAccounts({}, {"ü" * 128: User(("r" * 256,) * 9)})),)),
    Transaction((FinishRestore("f" * 16, LAST_REVISION, 10**17, EnableAuth(needs_root=True)),)),
    Transaction((BeginCopy("f" * 16, 5, 6, source=MoveSource("t" * 64, 5, ((5, LAST_REVISION),) * 16, "l" * 64)),)),
    Transaction((LoadCopy("f" * 16, [Part(b"k" * 300, b"v" * 70_000, b"9" * 73, bytes(262))] * 9),)),
    Transaction((OpenCopy("f" * 32),)),
    Transaction((AddUser("ü" * 128, PasswordHash(100, bytes(16), bytes(32))),), auth_revision=LAST_REVISION),
    Transaction((GrantPermission("role", RolePermission(bytes(4000), bytes(4001), PermissionType.WRITE)),)),
    Transaction((ReadLeaseTtl(LEASE),)),
    Transaction((DescribeLease(LEASE, of_any_user=True),), writable=bytes(70_000)),
    Transaction((Branch((WIDEST_COMPARE,), (WIDEST_RANGE, Update(b"k", b"v", LEASE)), (Branch(), DeleteRange(b"a"))),)),
]


def payloads(data: bytes | bytearray, *, limit_bytes: int = 1 << 22) -> list[memoryview]:
    return list(FrameSplitter(limit_bytes=limit_bytes).split(bytes(data)))


@pytest.mark.parametrize("write", WRITES, ids=repr)
def test_a_write_survives_encoding_and_decoding(write: Transaction) -> None:
    (payload,) = payloads(encode_frame([WriteRequest(write, timeout_seconds=2.5)]))
    (request,) = decode_requests(payload)
    assert request == WriteRequest(write, timeout_seconds=2.5)


@pytest.mark.parametrize("write", WRITES, ids=repr)
def test_no_encoded_write_exceeds_its_bound(write: Transaction) -> None:
    assert len(msgpack.encode(WriteRequest(write, timeout_seconds=2.5))) <= transaction_bound_bytes(write)


@pytest.mark.parametrize(
    "result",
    [
        written(3),
        repeated(3),
        repeated(3, succeeded=False),
        condition_failed(8),
        TransactionResult(Revision(8), results=(None, 0, [], [(b"k", b"4", b"v")], LeaseState(60, 41.5, (b"k",)))),
        RequestMismatch(),
        BranchResult(
            Revision(8),
            steps=(
                RangeResult(Revision(7), [ITEM], 3, more=True),
                NestedResult(False, (UpdateResult(Revision(8), ITEM), DeleteResult(Revision(8), 1, [ITEM], b"l"))),
            ),
        ),
    ],
    ids=repr,
)
def test_a_result_survives_encoding_and_decoding(result: WriteResult) -> None:
    (payload,) = payloads(encode_frame([response_of(7, result)]))
    (answer,) = decode_responses(payload)
    assert not isinstance(answer, GoAway)
    assert answer.number == 7
    assert result_of(answer) == result


def test_the_largest_transaction_fits_its_bound_and_a_frame() -> None:
    """The body of the HTTP request limits the total size of keys and values."""
    body_limit_bytes = 1 << 20
    part = bytes(body_limit_bytes // (6 * MAX_OPERATIONS))
    versions = frozenset({LAST_REVISION})
    puts = (Put(part, part, LEASE, MAX_TTL_SECONDS),) * MAX_OPERATIONS
    conditions = (Condition(part, versions, frozenset(), part, LEASE),) * MAX_OPERATIONS
    transaction = Transaction(puts, conditions, puts, RequestId("i" * REQUEST_ID_LIMIT_BYTES, "f" * 32), "u" * 256)
    request = WriteRequest(transaction, timeout_seconds=2.5)
    (payload,) = payloads(encode_frame([request]))
    assert len(payload) <= transaction_bound_bytes(transaction) <= frame_limit_bytes(body_limit_bytes)
    assert decode_requests(payload) == [request]


def test_the_largest_branch_fits_its_bound_and_a_frame_whatever_the_limit_of_the_http_api() -> None:
    steps = (*[WIDEST_RANGE] * (MAX_PARTS - 1), Update(b"k", bytes(3 << 19), LEASE))
    transaction = Transaction((Branch(then=steps),), user="u" * 256)
    frame = encode_frame([WriteRequest(transaction, timeout_seconds=2.5)])
    assert len(frame) <= transaction_bound_bytes(transaction) <= frame_limit_bytes(1000)


def test_a_frame_has_room_for_the_larger_requests_that_a_raised_limit_of_values_allows() -> None:
    keys_bytes = MAX_PARTS * len(WIDEST_RANGE.key + WIDEST_RANGE.end)
    steps = (*[WIDEST_RANGE] * (MAX_PARTS - 1), Update(b"k", bytes((6 << 20) - keys_bytes), LEASE))
    assert transaction_bound_bytes(Transaction((Branch(then=steps),))) <= frame_limit_bytes(4 << 20)


def test_the_largest_result_of_a_branch_fits_its_bound_and_a_frame() -> None:
    half = bytes((8 << 20) // BRANCH_READ_LIMIT_KEYS // 2)
    step = RangeResult(LAST_REVISION, [(half, LONGEST_REV, half)], LAST_REVISION)
    count = RangeResult(LAST_REVISION, [], LAST_REVISION)
    steps = (step,) * BRANCH_READ_LIMIT_KEYS + (count,) * (MAX_PARTS - BRANCH_READ_LIMIT_KEYS)
    response = response_of(1 << 60, BranchResult(LAST_REVISION, steps=steps))
    (payload,) = payloads(encode_frame([response]), limit_bytes=RESPONSES_LIMIT_BYTES)
    assert len(payload) <= response_bound_bytes(response) <= RESPONSES_LIMIT_BYTES


def test_branches_that_are_nested_without_end_are_malformed() -> None:
    opened_branch = b"\x93\x0a\x90\x91"  # the tag, no compares, and one step
    with pytest.raises(PeerRefused) as caught:
        decode_requests(memoryview(b"\x91\x93\x01\x91\x91" + opened_branch * 100_000))
    assert (caught.value.fault, "recursion" in str(caught.value)) == (PeerFault.MALFORMED, True)


def largest_reads() -> tuple[OperationResult, ...]:
    half = bytes(READ_LIMIT_BYTES // READ_LIMIT_KEYS // 2)
    return ([(half, LONGEST_REV, half)] * READ_LIMIT_KEYS, *[LAST_REVISION] * (MAX_OPERATIONS - 1))


def largest_lease() -> tuple[OperationResult, ...]:
    keys = (b"kk",) * (LEASE_LIMIT_BYTES // record_bound_bytes(b"kk", None))
    return (LeaseState(MAX_TTL_SECONDS, 0.1, keys),)


@pytest.mark.parametrize("build_results", [largest_reads, largest_lease])
def test_the_largest_result_fits_its_bound_and_a_frame(
    build_results: Callable[[], tuple[OperationResult, ...]],
) -> None:
    response = response_of(1 << 60, TransactionResult(LAST_REVISION, results=build_results()))
    (payload,) = payloads(encode_frame([response]))
    assert len(payload) <= response_bound_bytes(response) <= RESPONSES_LIMIT_BYTES
    assert decode_responses(payload) == [response]


@pytest.mark.parametrize(
    "kind",
    [
        NoLeader,
        LogUnavailable,
        LogRefused,
        RecordTooLarge,
        InvalidTransaction,
        TransactionTooLarge,
        LeaseNotFound,
        KeyNotFound,
        FutureRevision,
        RevisionCompacted,
        StoreFull,
        ShareUsedUp,
        WritesStopped,
        OutcomeUnknown,
    ],
)
def test_an_error_keeps_its_type_and_text(kind: type[ReplicaError]) -> None:
    error = result_of(response_of(7, kind("words")))
    assert type(error) is kind
    assert str(error) == "words"


def test_an_exceeded_quota_keeps_its_range_and_an_earlier_release_gets_errors_that_it_knows() -> None:
    class EarlierResponse(msgspec.Struct, array_like=True, tag=2):
        number: int
        kind: str
        text: str

    payload = msgspec.msgpack.encode([response_of(7, QuotaExceeded("words", (b"a/", None)))])
    error = result_of(decode_responses(memoryview(payload))[0])
    assert (type(error), str(error), error.keys) == (QuotaExceeded, "words", (b"a/", None))
    assert msgspec.msgpack.decode(payload, type=list[EarlierResponse]) == [EarlierResponse(7, "store-full", "words")]
    payload = msgspec.msgpack.encode(response_of(7, ShareUsedUp("words")))
    assert msgspec.msgpack.decode(payload, type=EarlierResponse).kind == "log-unavailable"


@pytest.mark.parametrize("error", [Fenced("x"), ZeroDivisionError("x")], ids=repr)
def test_an_error_that_the_protocol_does_not_have_becomes_outcome_unknown(error: Exception) -> None:
    assert isinstance(result_of(response_of(7, error)), OutcomeUnknown)


def test_a_response_of_the_wrong_kind_leaves_the_outcome_of_a_write_unknown() -> None:
    assert isinstance(result_of(ReadIndexResponse(7, Offset(1))), OutcomeUnknown)


def test_requests_of_all_kinds_share_a_frame_and_keep_their_order() -> None:
    requests = [
        ReadIndexRequest(),
        WriteRequest(WRITES[0], timeout_seconds=1),
        LeadershipRequest(Term(3)),
        PeerReport(Position(9), is_eligible=True),
    ]
    (payload,) = payloads(encode_frame(requests))
    assert decode_requests(payload) == requests


def test_the_report_of_an_earlier_release_offers_no_snapshot() -> None:
    (payload,) = payloads(encode_frame([[4, 9, True]]))
    assert decode_requests(payload) == [PeerReport(Position(9), True, donor_address="", awaits_digest=False)]


def test_a_field_that_a_newer_replica_adds_is_ignored() -> None:
    (payload,) = payloads(encode_frame([[3, 17, "new"], [2]]))
    assert decode_requests(payload) == [LeadershipRequest(Term(17)), ReadIndexRequest()]


@pytest.mark.parametrize(
    "payload", [b"", b"\xc1", b"\x91", msgpack.encode([[99]]), msgpack.encode({"a": 1}), msgpack.encode([[1, "k"]])]
)
def test_an_invalid_message_is_malformed(payload: bytes) -> None:
    for decode in (decode_requests, decode_responses):
        with pytest.raises(PeerRefused) as caught:
            decode(memoryview(payload))
        assert caught.value.fault is PeerFault.MALFORMED


def test_an_oversize_frame_is_refused_before_its_content_arrives() -> None:
    splitter = FrameSplitter(limit_bytes=100)
    with pytest.raises(PeerRefused, match="101 bytes") as caught:
        list(splitter.split(b"\x00\x00\x00\x65"))
    assert caught.value.fault is PeerFault.OVERSIZE


def test_the_size_limit_may_rise_between_two_frames_of_one_read() -> None:
    splitter = FrameSplitter(limit_bytes=10)
    found = []
    for payload in splitter.split(bytes(encode_frame(b"ab") + encode_frame(bytes(100)))):
        found.append(len(payload))
        splitter.limit_bytes = 1000
    assert found == [4, 102]


@pytest.mark.parametrize("size", [1, 2, 3, 5, 64, 1000])
def test_frames_are_found_however_the_input_is_split(size: int) -> None:
    messages = [b"", b"a", bytes(500), b"bc" * 700]
    data = b"".join(encode_frame(message) for message in messages)
    splitter = FrameSplitter(limit_bytes=10_000)
    found = [
        msgpack.decode(bytes(payload))
        for start in range(0, len(data), size)
        for payload in splitter.split(data[start : start + size])
    ]
    assert found == messages


def test_an_outbox_makes_no_frame_above_the_limit_of_the_peer() -> None:
    outbox = Outbox()
    sizes = [1_000] * 600 + [1 << 20] + [10] * 5
    for size in sizes:
        write = put(bytes(4096), bytes(size))
        outbox.add(WriteRequest(write, timeout_seconds=1), transaction_bound_bytes(write))
    data = b""
    while outbox:
        data += outbox.pop_frame()
    frames = payloads(data, limit_bytes=frame_limit_bytes(1 << 20))
    assert sum(len(decode_requests(frame)) for frame in frames) == len(sizes)
    assert sum(len(frame) > FRAME_TARGET_BYTES for frame in frames) == 1


def test_add_returns_whether_the_outbox_was_empty() -> None:
    outbox = Outbox()
    assert outbox.add(ReadIndexRequest())
    assert not outbox.add(ReadIndexRequest())
    outbox.pop_frame()
    assert outbox.add(ReadIndexRequest())

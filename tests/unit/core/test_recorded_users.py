"""The planner names the user in each record of a key, and a name never decides whether a write fits."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import BatchHeader, LeaderNumbering, Term, encode_control_record
from sharedlogkv_replica.core.records import (
    ORIGIN_LIMIT_BYTES,
    START,
    USER_LIMIT_BYTES,
    Entry,
    LeaseId,
    Offset,
    Revision,
    build_user_header,
    entry_bound_bytes,
    records_from,
)
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.branches import Branch, DeleteRange, Update
from sharedlogkv_replica.core.writes.transactions import Delete, GrantLease, Operation, Put, RevokeLease, Transaction
from sharedlogkv_replica.errors import TransactionTooLarge
from sharedlogkv_replica.log.kafka.encode import NO_PRODUCER, build_batch
from sharedlogkv_replica.replication.commit.leader_committer import MAX_STANDBYS
from sharedlogkv_replica.replication.commit.write_queue import BATCH_HEADER_BYTES

ROOM_BYTES = 10_000
LEASE = LeaseId("0123456789abcdef")
LONGEST = "é" * (USER_LIMIT_BYTES // 2)


def plan(store: Store, *transactions: Transaction, has_leader: bool = True, records_users: bool = True) -> list[Entry]:
    """Return the records of one batch, which must take all transactions."""
    revision = Revision(10**16) if has_leader else None
    planner = BatchPlanner(store, revision=revision, room_bytes=ROOM_BYTES, now=0, records_users=records_users)
    assert all(planner.add(each) is not None for each in transactions)
    assert sum(map(entry_bound_bytes, planner.entries)) <= ROOM_BYTES + ORIGIN_LIMIT_BYTES
    return planner.entries


def by(user: str, *operations: Operation) -> Transaction:
    return Transaction(operations, user=user, is_admin=True)


def filled(*transactions: Transaction) -> Store:
    store = Store()
    for each in transactions:
        store.apply(records_from(Offset(0), plan(store, each)))
    return store


def list_users(entries: list[Entry]) -> list[str]:
    return [entry.user.decode() for entry in entries]


@pytest.mark.parametrize(
    ("operation", "users"),
    [
        (Put(b"a", b"2"), ["zoë"]),
        (Put(b"c", b"", LeaseId("1" * 16), ttl_seconds=5), ["", "zoë"]),
        (Delete(b"a"), ["zoë"]),
        (Delete(b"", is_prefix=True), ["zoë", "zoë"]),
        (RevokeLease(LEASE), ["zoë", ""]),
        (Branch((), (Update(b"c", b""), DeleteRange(b"a", b"c"))), ["zoë"] * 3),
    ],
)
def test_the_records_of_keys_name_the_user_unless_names_are_off(operation: Operation, users: list[str]) -> None:
    store = filled(by("ada", GrantLease(LEASE, 60), Put(b"a", b"1"), Put(b"b", b"1", LEASE)))
    assert list_users(plan(store, by("zoë", operation))) == users
    assert list_users(plan(store, by("zoë", operation), records_users=False)) == [""] * len(users)


@pytest.mark.parametrize("has_leader", [True, False])
def test_each_write_of_a_batch_has_its_own_user(has_leader: bool) -> None:
    users = ["ada", "", "ada", "ada", "bob", ""]
    assert list_users(plan(Store(), *(by(user, Put(b"k", b"")) for user in users), has_leader=has_leader)) == users


def test_the_rewrite_of_a_foreign_record_names_nobody() -> None:
    planner = BatchPlanner(Store(), revision=Revision(1), room_bytes=ROOM_BYTES, now=0)
    planner.add_rewrite(b"k", b"v", position=START)
    assert planner.entries == [Entry(b"k", b"v", b"2")]


@given(st.text(max_size=3), st.text(min_size=1, max_size=3), st.integers(0, 300))
def test_names_stay_distinct_and_valid_within_the_limit(start: str, letters: str, count: int) -> None:
    name = start + letters * count
    header = build_user_header(name)
    assert len(header) <= USER_LIMIT_BYTES
    assert header != build_user_header(name + "x")
    assert header.decode() == name if len(name.encode()) <= USER_LIMIT_BYTES else name.startswith(header.decode()[:-19])


@pytest.mark.parametrize("has_leader", [True, False])
def test_the_largest_value_fits_with_the_longest_name(has_leader: bool) -> None:
    put = Put(b"k", bytes(ROOM_BYTES - record_bound_bytes(b"k", b"")))
    assert list_users(plan(Store(), by(LONGEST, put), has_leader=has_leader)) == [LONGEST]


def test_the_fullest_transaction_fits_and_names_a_short_user_in_all_records_and_a_long_one_in_the_first() -> None:
    puts = [Put(b"%02d" % number, b"") for number in range(ROOM_BYTES // record_bound_bytes(b"00", b""))]
    assert list_users(plan(Store(), by("a" * 40, *puts))) == ["a" * 40] * len(puts)
    users = list_users(plan(Store(), by(LONGEST, *puts)))
    named = users.count(LONGEST)
    assert 0 < named < len(puts)
    assert users == [LONGEST] * named + [""] * (len(puts) - named)
    with pytest.raises(TransactionTooLarge):
        plan(Store(), by("", *puts, Put(b"zz", b"")))


def test_a_user_with_the_longest_name_revokes_the_fullest_lease() -> None:
    keys = [b"%02d" % number for number in range(ROOM_BYTES // 2 // record_bound_bytes(b"00", None))]
    store = filled(by("", GrantLease(LEASE, 60)), *(by("", Put(key, b"", LEASE)) for key in keys))
    entries = plan(store, by(LONGEST, RevokeLease(LEASE)))
    assert ([entry.key for entry in entries[:-1]], list_users(entries)[0]) == (keys, LONGEST)


def test_a_write_waits_for_the_next_batch_instead_of_losing_its_name() -> None:
    planner = BatchPlanner(Store(), revision=Revision(1), room_bytes=ROOM_BYTES, now=0)
    while planner.add(by(LONGEST, Put(b"k", b""))) is not None:
        pass
    assert set(list_users(planner.entries)) == {LONGEST}
    assert ROOM_BYTES < sum(map(entry_bound_bytes, planner.entries)) <= ROOM_BYTES + ORIGIN_LIMIT_BYTES


def test_the_room_for_the_batch_header_includes_one_origin() -> None:
    number = 10**12
    header = BatchHeader(Term(number), number, 9999, Revision(10**17), (), ("s" * 63,) * MAX_STANDBYS, 0, number)
    size_bytes = sum(entry_bound_bytes(encode_control_record(each)) for each in (header, LeaderNumbering()))
    assert size_bytes + len(',"requests":[]') + ORIGIN_LIMIT_BYTES <= BATCH_HEADER_BYTES


@given(st.binary(max_size=USER_LIMIT_BYTES), st.integers(0, 10**14), st.integers(0, 20_000))
def test_kafkas_encoding_of_a_record_is_within_its_bound(user: bytes, time_ms: int, value_bytes: int) -> None:
    entry = Entry(b"k" * 200, bytes(value_bytes), b"1" * 73, user, time_ms)
    one, two = (len(build_batch([entry] * count, producer=NO_PRODUCER, sequence=0, now_ms=1)) for count in (1, 2))
    assert two - one <= entry_bound_bytes(entry) <= record_bound_bytes(entry.key, entry.value) + ORIGIN_LIMIT_BYTES

"""The leader knows which keys of a lease a user may write, and which leases a user has, without visiting them all."""

from hypothesis import given
from hypothesis import strategies as st

from sharedlogkv_replica.core.access.accounts import (
    Accounts,
    PermissionType,
    Role,
    RolePermission,
    User,
    encode_role,
    encode_user,
)
from sharedlogkv_replica.core.access.authorization import KeyRanges, decode_ranges
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import NO_LEASE, Entry, lease_id_of, records_from
from sharedlogkv_replica.core.revisions import join_rev
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.batch_planner import BATCH_SCAN_KEYS, BatchPlanner
from sharedlogkv_replica.core.writes.draft import Draft
from sharedlogkv_replica.core.writes.transactions import KeepLeaseAlive, Put, Transaction

LEASE, OTHER = lease_id_of(1), lease_id_of(2)

keys = st.sampled_from([b"a", b"a\0", b"b", b"c", b"d", b"e"])
ranges = st.tuples(keys, keys | st.none()).filter(lambda each: each[1] is None or each[0] < each[1])
lease_ids = st.sampled_from([LEASE, OTHER, NO_LEASE])


def build_put(key, lease_id):
    return Entry(key, b"", join_rev(1, 1, 1, lease_id))


@given(
    st.dictionaries(keys, lease_ids), st.lists(st.tuples(keys, lease_ids, st.booleans())), st.lists(ranges, max_size=3)
)
def test_a_draft_counts_the_keys_of_a_lease_in_any_ranges(stored, puts, allowed):
    store = Store()
    store.apply(records_from(0, [build_put(*each) for each in stored.items()]))
    draft = Draft(store, 0)
    for key, lease_id, is_undone in puts:
        draft.begin()
        draft.write(build_put(key, lease_id), previous=draft.get_visible(key))
        if is_undone:
            draft.undo()
    inside = [any(start <= key < (end or b"z") for start, end in allowed) for key in draft.keys_of_lease(LEASE)]
    counts = draft.count_keys_of_lease(LEASE, decode_ranges(KeyRanges(allowed).encode()))
    assert counts == (inside.count(True), inside.count(False))


@given(st.lists(st.tuples(st.integers(1, 4).map(lease_id_of), st.sampled_from([None, "", "ada"]))))
def test_each_user_has_an_index_of_its_leases(records):
    store, granted = Store(), sorted(dict(records).items())
    for lease_id, user in records:
        store.apply(records_from(0, [encode_lease(lease_id, None if user is None else Lease(9, user, False))]))
    for name in ("", "ada"):
        assert [each for each, _ in store.leases.scan(NO_LEASE, name)] == [
            each for each, user in granted if user == name
        ]
    assert store.leases._index_by_user.keys() == {user for _, user in granted} - {None}


def test_keepalives_and_puts_do_not_visit_the_keys_of_their_lease():
    store, accounts, count = Store(), Accounts(), 1000
    role = Role((RolePermission(b"a", b"b", PermissionType.WRITE),))
    accounts.apply(records_from(0, [encode_role("app", role), encode_user("app", User(("app",)))]))
    puts = [build_put(b"a%d" % number, LEASE) for number in range(count)]
    store.apply(records_from(0, [encode_lease(LEASE, Lease(9, "", False)), *puts]))
    planner = BatchPlanner(store, revision=1, room_bytes=1 << 20, now=0.0, accounts=accounts)
    for operation in [KeepLeaseAlive(LEASE), Put(b"a", b"", LEASE)] * (2 * BATCH_SCAN_KEYS // count):
        assert planner.add(Transaction((operation,), user="app", auth_revision=accounts.revision)) is not None

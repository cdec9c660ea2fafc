"""A tenant's room, leases and idempotency keys, and the counting of a new quota."""

import contextlib
import itertools

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest, Term
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import Entry, LeaseId, Offset, Revision, records_from
from sharedlogkv_replica.core.storage.store import COUNT_SLICE_KEYS, NO_LIMIT, Store
from sharedlogkv_replica.core.tenants.quotas import RESERVE_LEASES
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.request_shares import RequestShares
from sharedlogkv_replica.core.writes.transactions import (
    Delete,
    GrantLease,
    KeepLeaseAlive,
    Put,
    RevokeLease,
    Transaction,
)
from sharedlogkv_replica.errors import LogUnavailable, QuotaExceeded

T, A, B = (b"t/", b"t0"), (b"t/a/", b"t/a0"), (b"t/b/", b"t/b0")
ALL = b"", None


def build_store(limits, defaults=(), max_bytes=NO_LIMIT, **writable):
    store = Store(max_bytes)
    store.quotas.set_limits(limits, defaults)
    store.quota_users.set_writers(lambda user: writable.get(user, ()))
    store.count_quotas_slice()
    return store


def commit(store, user, *operations):
    """Plan each operation as a transaction of one batch, and apply the batch."""
    planner = BatchPlanner(store, revision=Revision(1), room_bytes=1 << 20, now=0.0)
    try:
        for operation in operations:
            planner.add(Transaction((operation,), user=user))
    finally:
        store.apply(records_from(Offset(0), planner.entries))


def lease(number):
    return LeaseId(f"{number + 1:016x}")


def grant_all(store, user):
    """Grant up to 500 leases in one batch, until a quota refuses one. Return their number."""
    before = len(store.leases.granted)
    ids = (each for each in map(lease, itertools.count()) if each not in store.leases.granted)
    with contextlib.suppress(QuotaExceeded):
        commit(store, user, *(GrantLease(each, 60) for each in itertools.islice(ids, 500)))
    return len(store.leases.granted) - before


def put_all(store, user, prefix):
    """Write up to 100 new keys of 1,000 bytes, until a quota refuses one. Return their number."""
    before = len(store)
    with contextlib.suppress(QuotaExceeded):
        commit(store, user, *(Put(b"%b%03d" % (prefix, before + n), bytes(697 - len(prefix))) for n in range(100)))
    return len(store) - before


@pytest.mark.parametrize(
    ("writable", "leases"),
    [([A], 42), ([A, B], 94), ([T], 132), ([(b"t/a/x", b"t/a/y")], 42), ([A, (b"u", b"v")], 500), ([ALL], 500)],
)
def test_the_narrowest_quotas_pay_for_the_leases_of_a_user_who_writes_only_keys_with_a_quota(writable, leases):
    assert grant_all(build_store({T: 60_000, A: 6000, B: 12_000}, ada=writable), "ada") == leases


def test_the_keys_and_leases_of_all_users_share_a_quota():
    store = build_store({A: 60_000, B: 60_000}, ada=[A], amy=[A], bob=[B])
    assert [grant_all(store, "ada"), grant_all(store, "amy"), put_all(store, "amy", b"t/a/")] == [132, 0, 0]
    commit(store, "ada", KeepLeaseAlive(lease(0)), RevokeLease(lease(0)), GrantLease(lease(900), 60))
    assert [put_all(store, "bob", b"t/b/"), grant_all(store, "bob")] == [60, RESERVE_LEASES]


def test_a_tenant_that_is_full_of_keys_and_leases_has_half_of_its_reserve_left():
    store = build_store({A: 100_000}, ada=[A])
    commit(store, "ada", *(GrantLease(lease(number), 60) for number in range(116)))
    assert [put_all(store, "ada", b"t/a/"), grant_all(store, "ada")] == [40, 16]


@pytest.mark.parametrize(("max_bytes", "reserve"), [(12_000, 0), (18_000, 5), (10**6, 32)])
def test_the_reserves_take_only_room_that_no_quota_has(max_bytes, reserve):
    store = build_store({A: 6000, B: 6000}, max_bytes=max_bytes, ada=[A], bob=[B])
    assert [grant_all(store, "ada"), put_all(store, "bob", b"t/b/")] == [10 + reserve, 6]


def test_leases_count_for_the_listed_quotas_around_their_own():
    store = build_store({T: 60_000, A: 48_000, B: 48_000}, {A, B}, ada=[A], bob=[B])
    assert [grant_all(store, "ada"), grant_all(store, "bob")] == [80 + RESERVE_LEASES, 20 + RESERVE_LEASES]
    store.quotas.set_limits({T: 0, A: 0})
    store.quotas.set_limits({T: 60_000, A: 48_000})
    assert store.quotas.all[0].used_bytes == 60_000


def test_leases_that_name_no_quota_are_placed_by_the_rights_of_their_users():
    store = build_store({A: 6000, B: 6000}, ada=[A, B], amy=[A], bob=[B])
    entries = [encode_lease(lease(n), Lease(60, "ada" if n < 40 else "bob", False)) for n in range(80)]
    store.apply(records_from(Offset(0), entries))
    assert grant_all(store, "amy") == 2
    store.apply(records_from(Offset(0), entries))  # as checkpoints do
    assert [quota.lease_count for quota in store.quotas.all] == [42, 40]
    commit(store, "ada", *(RevokeLease(lease(number)) for number in range(40)))
    assert grant_all(store, "amy") == 40


def load_leases(store, user, count):
    """Apply leases that name no quota, as a backup or an earlier release has them."""
    store.apply(records_from(Offset(0), [encode_lease(lease(n), Lease(60, user, False)) for n in range(count)]))


def test_placed_leases_that_end_in_one_batch_each_free_their_own_quota():
    store = build_store({A: 6000, B: 6000}, ada=[A, B])
    load_leases(store, "ada", 84)
    commit(
        store, "ada", *(RevokeLease(lease(n)) for n in range(84)), *(GrantLease(lease(n), 60) for n in range(84, 168))
    )
    assert [quota.lease_count for quota in store.quotas.all] == [42, 42]


def test_placed_leases_do_not_limit_a_user_who_has_no_quota_any_more():
    store = build_store({A: 6000}, ada=[A])
    load_leases(store, "ada", 42)
    assert grant_all(store, "ada") == 0
    store.quota_users.set_writers(lambda _: [ALL])
    assert grant_all(store, "ada") == 500


def test_leases_keep_counting_once_after_an_earlier_release_has_rewritten_them():
    store = build_store({A: 6000}, ada=[A])
    load_leases(store, "ada", grant_all(store, "ada"))
    assert (grant_all(store, "ada"), store.quotas.all[0].lease_count) == (0, 42)


def test_a_tenant_with_all_its_leases_can_renew_a_key_with_a_time_to_live():
    store = build_store({A: 1000, B: 1000}, ada=[A, B])
    commit(store, "ada", Put(b"t/b/key", b"", lease(0), ttl_seconds=60))
    count = grant_all(store, "ada")
    commit(store, "ada", Put(b"t/b/key", b"", lease(100), ttl_seconds=60))
    assert len(store.leases.granted) == count + 1


def test_nested_default_quotas_each_have_their_own_room():
    store = build_store({T: 5000, A: 5000}, {T, A}, ada=[A], ops=[T], root=[ALL], old=[B])
    assert [put_all(store, "ada", b"t/a/"), put_all(store, "ops", b"t/x")] == [5, 5]
    assert [put_all(store, "ops", b"t/a/"), put_all(store, "root", b"t/a/")] == [0, 0]
    assert [put_all(store, "root", b"t/x"), put_all(store, "old", b"t/b/")] == [100, 100]


def test_a_default_quota_within_a_listed_one_binds_only_its_own_users():
    store = build_store({T: 20_000, A: 5000}, {A}, ada=[A], tom=[T, A])
    assert [put_all(store, "ada", b"t/a/"), put_all(store, "tom", b"t/a/")] == [5, 15]


def test_an_unused_role_leaves_a_user_of_the_access_file_its_listed_quota():
    store = build_store({T: 20_000}, ada=[A])
    store.quotas.set_limits({A: 5000}, {A}, {A})
    assert put_all(store, "ada", b"t/a/") == 20


def test_keys_do_not_move_through_an_overlap_into_a_full_quota():
    low, high = (b"a", b"c"), (b"b", b"d")
    store = build_store({low: 1000, high: 1000}, {low, high}, ada=[low, high])
    assert [put_all(store, "ada", b"a"), put_all(store, "ada", b"b")] == [1, 1]
    planner = BatchPlanner(store, revision=Revision(1), room_bytes=1 << 20, now=0.0)
    with pytest.raises(QuotaExceeded):
        planner.add(Transaction((Delete(b"b001"), Put(b"a001", bytes(696))), user="ada"))


def test_a_large_range_is_counted_in_slices_and_holds_up_no_small_one():
    store = Store()
    keys = [b"t/a/%06d" % number for number in range(5 * COUNT_SLICE_KEYS)]
    store.apply(records_from(Offset(0), [Entry(key, b"") for key in (*keys, b"t/b/")]))
    store.quotas.set_limits({A: 1000, B: 1000})
    large, small = store.quotas.all
    assert store.count_quotas_slice()
    assert large.used_bytes == 310 * COUNT_SLICE_KEYS
    with pytest.raises(QuotaExceeded, match="uses at least 310000 bytes"):
        commit(store, "ada", Put(b"t/a/new", b""))
    assert store.count_quotas_slice()
    assert (small.used_bytes, store.quotas.is_counting(small)) == (304, False)


def test_a_tenant_leaves_a_part_of_the_idempotency_window_to_the_others():
    window = IdempotencyWindow(max_requests=192)
    window.window_ms = 600_000
    shares = RequestShares(window)

    def fill(user, now):
        before = len(window)
        with contextlib.suppress(LogUnavailable):
            while not window.is_full:
                shares.require_room(Transaction((), user=user, is_admin=user == "root"), now=now)
                shares.add(user)
                request = RecordedRequest(Revision(1), f"{now} {len(window)}", "print")
                window.add(BatchHeader(Term(1), 1, 1, Revision(1), (request,)), timestamp_ms=now * 1000, now=now)
        return len(window) - before

    assert [fill("ada", 599), fill("ada", 601), fill("bob", 601), fill("root", 601)] == [173, 0, 8, 11]
    window.forget_expired(1_203_000, now=1203)
    assert [fill("bob", 1203), fill("ada", 1203)] == [173, 8]

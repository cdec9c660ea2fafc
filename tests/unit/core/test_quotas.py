"""A tenant's leases and idempotency keys, and the counting of a new quota."""

import contextlib

import pytest

from sharedlogkv_replica.core.control_records import BatchHeader, RecordedRequest, Term
from sharedlogkv_replica.core.records import Entry, LeaseId, Offset, Revision, records_from
from sharedlogkv_replica.core.storage.store import COUNT_SLICE_KEYS, Store
from sharedlogkv_replica.core.writes.batch_planner import BatchPlanner
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.quota_ledger import MIN_USER_LEASES
from sharedlogkv_replica.core.writes.request_shares import RequestShares
from sharedlogkv_replica.core.writes.transactions import GrantLease, KeepLeaseAlive, Put, RevokeLease, Transaction
from sharedlogkv_replica.errors import LogUnavailable, QuotaExceeded

T, A, B = (b"t/", b"t0"), (b"t/a/", b"t/a0"), (b"t/b/", b"t/b0")


def build_store(limits, **writable):
    store = Store()
    store.quotas.set_limits(limits)
    store.quotas.set_writers(lambda user: writable.get(user, ()))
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


@pytest.mark.parametrize(
    ("writable", "user_bytes"),
    [([A], 100), ([A, B], 1100), ([T], 1100), ([(b"t/a/x", b"t/a/y")], 100), ([A, (b"u", b"v")], 0), ([], 0)],
)
def test_a_user_has_bytes_if_it_writes_only_keys_with_a_quota(writable, user_bytes):
    assert build_store({T: 1000, A: 100, B: 5000}, ada=writable).quotas.user_bytes("ada") == user_bytes


@pytest.mark.parametrize(("max_bytes", "limit"), [(1, MIN_USER_LEASES), (60_000, 100)])
def test_the_leases_of_a_tenant_take_at_most_as_many_bytes_as_its_quota(max_bytes, limit):
    store = build_store({T: max_bytes}, ada=[A], bob=[B], root=[(b"", None)])
    commit(store, "ada", GrantLease(lease(0), 60))
    with pytest.raises(QuotaExceeded, match=f"'ada' allow {limit} leases"):
        commit(store, "ada", *(GrantLease(lease(number), 60) for number in range(1, 200)))
    assert store.leases.count_by_user == {"ada": limit}
    commit(store, "ada", KeepLeaseAlive(lease(0)), RevokeLease(lease(0)), GrantLease(lease(200), 60))
    commit(store, "bob", GrantLease(lease(201), 60))
    commit(store, "root", *(GrantLease(lease(number), 60) for number in range(300, 500)))
    assert store.leases.count_by_user == {"ada": limit, "bob": 1, "root": 200}


def test_a_tenant_with_all_its_leases_can_renew_a_key_with_a_time_to_live():
    store = build_store({T: 1000}, ada=[A])
    commit(store, "ada", Put(b"t/a/key", b"", lease(0), ttl_seconds=60))
    commit(store, "ada", *(GrantLease(lease(number), 60) for number in range(1, MIN_USER_LEASES)))
    commit(store, "ada", Put(b"t/a/key", b"", lease(100), ttl_seconds=60))
    assert store.leases.count_by_user == {"ada": MIN_USER_LEASES}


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
    assert (small.used_bytes, small.uncounted_from) == (304, None)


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

"""No step's work grows with the size of the map: growing, collecting garbage, clearing, and listing leases."""

import gc
import json

import pytest

from sharedlogkv_replica.core.access.authorization import Action, Caller
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import NO_LEASE, Entry, LeaseId, Offset, lease_id_of, records_from
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.http_api.leases import render_lease_page
from sharedlogkv_replica.replication.resources.meter import ProcessMeter
from sharedlogkv_replica.service.pages import PAGE_SCAN_LEASES, LeasePageQuery, scan_leases
from sharedlogkv_replica.service.request_ids import digest

COUNT = 10_000
IDS = [LeaseId(digest([b"%d" % number])[:16]) for number in range(COUNT)]


def fill(store: Store, other: str = "bob") -> Store:
    """Add `COUNT` keys with a lease each. The first three leases belong to `ada`, and the rest to `other`."""
    for number, lease_id in enumerate(IDS):
        grant = encode_lease(lease_id, Lease(60, "ada" if number < 3 else other, ends_when_empty=True))
        store.apply(records_from(Offset(0), [grant, Entry(b"%d" % number, b"", b"1 1 1 " + lease_id.encode())]))
    return store


def count_references_for_the_collector() -> int:
    gc.collect()
    return len(gc.get_referents(*gc.get_objects()))


def test_the_garbage_collector_does_not_visit_keys_and_leases_that_come_after_the_replay() -> None:
    # As in a replay. A collection before the freeze would stop tracking the empty shards.
    with ProcessMeter().no_garbage_collection():
        store = Store()
    try:
        timers = fill(store).leases.start_timers(1)
        for _ in range(20):
            timers.poll_expired(0, limit=1)
        gc.collect()  # it stops tracking tuples
        assert count_references_for_the_collector() < COUNT // 2
    finally:
        gc.unfreeze()


def test_a_cleared_map_is_freed_in_slices() -> None:
    store = fill(Store())
    store.clear()
    assert (len(store), store.size_bytes) == (0, 0)
    for _ in range(10):
        store.garbage.free_slice()
    assert store.garbage
    for _ in range(20):
        store.garbage.free_slice()
    assert not store.garbage


@pytest.mark.parametrize(
    ("user", "other", "own", "page_count"),
    [("ada", "bob", IDS[:3], 1), ("ada", "", IDS[:3], 3), ("bob", "bob", IDS[3:], 10)],
)
def test_a_page_passes_over_no_lease_of_another_user_and_over_a_limited_number_without_user(
    user: str, other: str, own: list[LeaseId], page_count: int
) -> None:
    leases, caller, pages = fill(Store(), other).leases, Caller(user, [(Action.WRITE, b"own/")]), [{"cursor": NO_LEASE}]
    while "cursor" in pages[-1]:
        pages.append(
            json.loads(render_lease_page(scan_leases(leases, LeasePageQuery(pages[-1]["cursor"], 1000), caller)))
        )
    assert [lease["id"] for page in pages[1:] for lease in page["leases"]] == sorted(own)
    assert len(pages[1:]) == page_count
    assert not {page.get("cursor") for page in pages} & (set(IDS) - set(own))


def test_a_page_of_leases_is_also_limited_if_clients_have_chosen_consecutive_ids() -> None:
    store = Store()
    lease = Lease(60, "", ends_when_empty=False)
    store.apply(records_from(Offset(0), [encode_lease(lease_id_of(number), lease) for number in range(1, COUNT)]))
    page = scan_leases(store.leases, LeasePageQuery(NO_LEASE, 1000), Caller("ada", [(Action.WRITE, b"")]))
    assert (page.leases, page.last) == ([], lease_id_of(PAGE_SCAN_LEASES))

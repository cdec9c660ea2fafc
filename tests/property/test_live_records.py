"""A replay of the live records gives the same map as a replay of all records, in any number of passes."""

from hypothesis import given, settings
from hypothesis import strategies as st

from sharedlogkv_replica.core.control_records import BatchHeader, Term, encode_control_record
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import Batch, Entry, LeaseId, Offset, Position, Revision, records_from
from sharedlogkv_replica.core.storage.live_records import SCAN_KEY_BYTES, LiveRecordScan
from sharedlogkv_replica.core.storage.store import Store

KEYS = st.sampled_from([b"a", b"b", b"c", b"d", bytes(8), b"\0Zones", b""])
LEASES = st.sampled_from([None, Lease(60, "", False), Lease(60, "", False, 5, 1)])
ENTRIES = st.one_of(
    st.builds(Entry, KEYS, st.none() | st.binary(max_size=3), st.sampled_from([None, b"7"])),
    st.builds(encode_lease, st.sampled_from([LeaseId("a" * 16), LeaseId("b" * 16)]), LEASES),
)
FIRST = Offset((1 << 16) - 5)  # the offsets cross the end of a block


def batch_of(entries: list[Entry]) -> Batch:
    return Batch(records_from(FIRST, entries), Position(FIRST + len(entries)), 0)


def scan_of(batch: Batch, end: Position, *, room_keys: int) -> LiveRecordScan:
    scan = LiveRecordScan(end, room_bytes=room_keys * (SCAN_KEY_BYTES + 20))
    while not scan.is_complete:
        scan.add(batch)
        list(scan.end_pass())
    return scan


def replay(batch: Batch) -> tuple[object, ...]:
    store = Store()
    store.apply(batch.records)
    return store.size_bytes, list(store.scan(b"", None)), dict(store.leases.granted.items()), len(store.left_out)


@given(st.lists(ENTRIES, max_size=30), st.integers(0, 30), st.sampled_from([1, 3, 100]))
@settings(max_examples=50)
def test_the_live_records_make_the_same_map(entries: list[Entry], count: int, room_keys: int) -> None:
    batch = batch_of(entries)
    live = scan_of(batch, Position(FIRST + count), room_keys=room_keys).live
    assert replay(live.compact(batch)) == replay(batch)
    assert live.size_bytes == replay(batch_of(entries[:count]))[0]


def test_a_foreign_value_stays_before_its_rewrite_which_may_be_outdated() -> None:
    header = encode_control_record(BatchHeader(Term(0), 1, 1, Revision(7), rewrites_below=FIRST + 1))
    batch = batch_of([Entry(b"a", b"old"), Entry(b"a", b"new"), header, Entry(b"a", b"old", b"7")])
    assert scan_of(batch, batch.position, room_keys=1).live.compact(batch).records == batch.records[1:]

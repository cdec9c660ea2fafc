"""The digest in the batch header, the rules of the comparison, and the regular recount."""

import asyncio

import orjson
import pytest

from sharedlogkv_replica.core.control_records import (
    BATCH_HEADER_KEY,
    BatchHeader,
    DifferenceEnd,
    DifferenceReport,
    RepairStage,
    decode_control_record,
    encode_control_record,
)
from sharedlogkv_replica.core.digests import DIGEST_VERSION, Digest, Donor, Sums, encode_digest
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import Entry, records_from
from sharedlogkv_replica.core.repair.digest_check import MISMATCHES, Difference, DigestCheck, DigestState, FoundBy
from sharedlogkv_replica.core.repair.recount import Recount
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.repair.recounter import PASS_PAUSE_SECONDS
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica import damage
from tests.support.replica.app import build_replica
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import bench, records_in

DIGEST = Digest("log", 7, Sums(1, 2, 3), (Donor("a", "10.0.0.1:8081"),))
OTHER_SUMS = Sums(1, 0, 3)


def build_store() -> Store:
    store = Store()
    keys = [Entry(b"small", b"value", b"7"), Entry(b"large", bytes(600))]
    store.apply(records_from(0, [*keys, encode_lease("0" * 16, Lease(9, "ada", True)), Entry(b"\x00N", b"{}")]))
    return store


def compare(check: DigestCheck, sums: Sums, *, times=MISMATCHES, offset=7, log_id="log", is_complete=True) -> None:
    for _ in range(times):
        check.compare(offset, DIGEST, sums, log_id=log_id, is_complete=is_complete)


def test_the_sums_change_only_with_the_version() -> None:
    assert (DIGEST_VERSION, build_store().digest) == (1, (628734410742849937, 584032936216494819, 772540149113255987))


def test_a_header_keeps_its_digest_in_the_log() -> None:
    entry = encode_control_record(BatchHeader(1, 1, 0, 5, digest=DIGEST))
    assert decode_control_record(entry.key, entry.value).digest == DIGEST


@pytest.mark.parametrize(
    "change", [{"version": 2}, {"sums": [1, 2]}, {"sums": "abc"}, {"position": None}, {"donors": [["a"]]}, None]
)
def test_a_digest_of_an_unknown_form_leaves_the_header_valid(change) -> None:
    fields = {"term": 1, "batch": 1, "records": 0, "revision": 5, "digest": change and encode_digest(DIGEST) | change}
    header = decode_control_record(BATCH_HEADER_KEY, orjson.dumps(fields))
    assert (header, header.digest) == (BatchHeader(1, 1, 0, 5), None)


@pytest.mark.parametrize("record", [DifferenceReport("pod ä/1", RepairStage.CONFIRMED, 9), DifferenceEnd("pod ä/1")])
def test_a_report_survives_the_log(record) -> None:
    entry = encode_control_record(record)
    assert Store().apply(records_from(0, [entry])) == records_from(0, [entry])
    assert decode_control_record(entry.key, entry.value) == record


def test_only_a_row_of_mismatches_is_a_difference_and_a_match_ends_it() -> None:
    check = DigestCheck()
    compare(check, DIGEST.sums)
    compare(check, OTHER_SUMS, times=MISMATCHES - 1)
    assert (check.state, check.may_donate) == (DigestState.UNCHECKED, False)
    compare(check, OTHER_SUMS, times=1)
    assert check.difference == Difference(FoundBy.DIGEST, "leases")
    compare(check, DIGEST.sums, times=1)
    assert (check.state, check.may_donate) == (DigestState.MATCHES, True)


@pytest.mark.parametrize("sums", [DIGEST.sums, OTHER_SUMS])
@pytest.mark.parametrize("place", [{"offset": 8}, {"log_id": "copy"}])
def test_a_digest_says_nothing_at_another_offset_or_in_a_copy(place, sums) -> None:
    check = DigestCheck()
    compare(check, sums, **place)
    assert (check.state, check.matched_at, check.mismatched_at) == (DigestState.UNCHECKED, None, None)


@pytest.mark.parametrize("has_doubt", [True, False])
def test_a_mismatch_is_no_difference_with_a_doubt_or_on_an_incomplete_map(has_doubt) -> None:
    check = DigestCheck()
    check.has_doubt = lambda: has_doubt
    compare(check, OTHER_SUMS, is_complete=has_doubt)
    assert (check.state, check.mismatched_at) == (DigestState.UNCHECKED, 7)


@pytest.mark.parametrize(
    ("harm", "part"),
    [
        (lambda store: damage.flip_bit(store, b"large"), "keys"),
        (lambda store: damage.hide_key(store, b"small"), "keys"),
        (damage.prolong_lease, "leases"),
        (lambda store: store.own_records.newest.clear(), "accounts and control records"),
    ],
)
def test_a_recount_names_the_damaged_part(harm, part) -> None:
    store = build_store()
    harm(store)
    recount = Recount(store)
    assert (recount.next_slice(), recount.damaged_part) == (False, part)


def test_a_heartbeat_carries_the_digest_for_which_a_batch_had_no_room() -> None:
    async def run() -> None:
        async with bench() as made:
            await made.take_over()
            made.committer.digest_writer.list_donors = lambda: (Donor("a" * 3000, "host:1"),)
            await made.write(put(b"large", bytes(made.committer.queue.batch_room_bytes - 1000)))
            await made.write(put(b"small", b"1"))
            records = [record for record in records_in(made.broker) if record[1] == BATCH_HEADER_KEY]
            full, heartbeat, _ = [decode_control_record(key, value) for _, key, value, _ in records]
            assert (full.digest, heartbeat.records) == (None, 0)
            assert made.follower.state.digest_check.matched_at == heartbeat.digest.position

    virtual_time.run(run())


def test_a_replica_without_a_leader_reports_a_flipped_bit_and_keeps_serving() -> None:
    async def run() -> None:
        broker = MemoryBroker()
        broker.append([Entry(b"key", b"value")])
        replica = build_replica(FaultyLog(broker), write_mode=WriteMode.READ_ONLY)
        running = asyncio.create_task(replica.run())
        await eventually(lambda: replica.readiness.ready)
        damage.flip_bit(replica.store, b"key")
        await asyncio.sleep(PASS_PAUSE_SECONDS + 1)
        assert replica.warnings() == {"MapDiffers": "the keys in this replica's memory are damaged; restart it"}
        assert (replica.readiness.ready, broker.end) == (True, 1)
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)

    virtual_time.run(run())

"""The preamble of an encrypted log takes no revisions, so the first leader gives these numbers to changes."""

from sharedlogkv_replica.core.keys import PREAMBLE_PREFIX
from sharedlogkv_replica.core.past.past_scan import ALL_KEYS, PastScan, ScanTarget
from sharedlogkv_replica.core.records import Batch, Entry, origins_of, records_from
from sharedlogkv_replica.core.revisions import RevisionTracker
from tests.support.log.encrypted import PREAMBLE_RECORDS


def test_a_scan_finds_the_revision_that_the_store_had_after_its_preamble():
    entries = [Entry(PREAMBLE_PREFIX, None)] * PREAMBLE_RECORDS
    batch = Batch(records_from(0, entries), len(entries), 1000, origins_of(entries, 1000))
    tracker = RevisionTracker()
    tracker.apply(batch.records, batch.position)
    scan = PastScan(ScanTarget(time_ms=2000), ALL_KEYS, end=batch.position, creates_key=lambda _: False)
    scan.add(batch)
    assert scan.revision == tracker.revision == 0

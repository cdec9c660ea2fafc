"""The size of the reader's fetches follows the expansion of the records."""

import json

import pytest

from sharedlogkv_replica.log.kafka.fetch_size import FIRST_FETCH_BYTES, MAX_FETCH_BYTES, TARGET_MEMORY_BYTES, FetchSizer


def fetch(sizer: FetchSizer, *, records: int, expansion: int, unfetched: int, record_bytes: int = 100_000) -> int:
    """Let a new consumer fetch records, and return the size that its fetches should have then."""
    sizer.begin_consumer()
    partitions = {"0": {"next_offset": records, "ls_offset": records + unfetched}}
    size_bytes = records * record_bytes
    counters = {"rx_bytes": size_bytes // expansion, "rxmsgs": records, "rxmsg_bytes": size_bytes}
    sizer.note_statistics(json.dumps({**counters, "topics": {"t": {"partitions": partitions}}}))
    return sizer.limits.fetch_bytes


@pytest.mark.parametrize(("records", "unfetched"), [(0, 0), (0, 1000), (1, 2), (1000, 0), (1000, 500)])
def test_a_reader_that_keeps_up_or_gets_nothing_keeps_its_consumer(records: int, unfetched: int) -> None:
    assert fetch(FetchSizer(), records=records, expansion=1, unfetched=unfetched) == FIRST_FETCH_BYTES


def test_a_replay_of_uncompressed_records_gets_the_largest_fetches() -> None:
    assert fetch(FetchSizer(), records=100, expansion=1, unfetched=10**6) == MAX_FETCH_BYTES


@pytest.mark.parametrize("expansion", [20, 150, 5000])
@pytest.mark.parametrize("begins_uncompressed", [False, True])
def test_a_fetch_of_compressed_records_fits_the_target(expansion: int, begins_uncompressed: bool) -> None:
    sizer = FetchSizer()
    if begins_uncompressed:
        fetch(sizer, records=100, expansion=1, unfetched=10**6)
    size_bytes = fetch(sizer, records=100, expansion=expansion, unfetched=10**6)
    assert size_bytes * expansion == pytest.approx(TARGET_MEMORY_BYTES, rel=0.01)


def test_the_queue_holds_many_small_records_but_few_with_long_keys() -> None:
    sizer = FetchSizer()
    fetch(sizer, records=10_000, expansion=1, unfetched=10**6, record_bytes=100)
    assert sizer.limits.queue_records > 20_000
    fetch(sizer, records=10_000, expansion=1, unfetched=10**6, record_bytes=4096)
    assert sizer.limits.queue_records == 2_000

"""The size at which a reader's fetches settle."""

import pytest

from sharedlogkv_replica.log.kafka.read.fetch_size import (
    FAR_FETCH_BYTES,
    MIN_FETCH_BYTES,
    NEAR_FETCH_BYTES,
    choose_size,
)


def settle(size_bytes=NEAR_FETCH_BYTES, *, round_trip_seconds=0.001, rate=1e9, backlog_bytes=1 << 30, **facts):
    facts = {"is_awaited": True, "is_throttled": False, **facts}
    for _ in range(20):
        received_bytes = min(size_bytes, backlog_bytes)
        seconds = round_trip_seconds + received_bytes / rate
        facts["download_seconds"] = received_bytes / rate
        size_bytes = choose_size(size_bytes, received_bytes=received_bytes, seconds=seconds, **facts)
    return size_bytes


@pytest.mark.parametrize(
    ("facts", "size_bytes"),
    [
        ({}, NEAR_FETCH_BYTES),
        ({"round_trip_seconds": 0.15}, FAR_FETCH_BYTES),
        ({"round_trip_seconds": 0.15, "is_awaited": False}, NEAR_FETCH_BYTES),
        ({"round_trip_seconds": 0.15, "backlog_bytes": 1000}, NEAR_FETCH_BYTES),
        ({"round_trip_seconds": 2.5}, NEAR_FETCH_BYTES),
        ({"rate": 10_000}, NEAR_FETCH_BYTES // 4),
        ({"rate": 300_000}, NEAR_FETCH_BYTES // 2),
        ({"is_throttled": True}, NEAR_FETCH_BYTES),
        ({"is_throttled": True, "backlog_bytes": 0}, MIN_FETCH_BYTES),
        ({"size_bytes": MIN_FETCH_BYTES}, NEAR_FETCH_BYTES),
    ],
    ids=str,
)
def test_the_size_follows_distance_bandwidth_and_quota(facts, size_bytes):
    assert settle(**facts) == size_bytes

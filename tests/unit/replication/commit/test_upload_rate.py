"""The size of batches follows the link, but not a slow broker."""

import math

import pytest

from sharedlogkv_replica.replication.commit.upload_rate import TARGET_SECONDS, UploadRate

FULL_BYTES = 1_000_000


def send_full_batches(rate, *, latency_seconds=0.0, bytes_per_second=math.inf):
    for _ in range(5):
        size_bytes = int(min(rate.batch_bytes, FULL_BYTES))
        rate.note_acknowledged(size_bytes, latency_seconds + size_bytes / bytes_per_second)


def test_batches_are_short_only_while_the_link_is_thin():
    rate = UploadRate()
    send_full_batches(rate, bytes_per_second=250_000)
    assert rate.batch_bytes == pytest.approx(250_000 * TARGET_SECONDS)
    send_full_batches(rate, bytes_per_second=100_000_000)
    assert rate.batch_bytes == math.inf


@pytest.mark.parametrize("latency_seconds", [0.15, 0.4, 2])
def test_a_broker_that_becomes_slow_under_load_gets_full_batches(latency_seconds):
    rate = UploadRate()
    send_full_batches(rate, latency_seconds=latency_seconds)
    assert rate.batch_bytes >= FULL_BYTES


def test_an_unanswered_batch_never_raises_the_rate():
    rate = UploadRate()
    rate.note_unanswered(FULL_BYTES, 4)
    rate.note_unanswered(FULL_BYTES, 0.01)
    assert rate.estimate_seconds(FULL_BYTES) == 4

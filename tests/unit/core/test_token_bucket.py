"""The rate limit."""

from sharedlogkv_replica.core.tenants.rate_limiter import TokenBucket


def drain(bucket: TokenBucket, now: float) -> int:
    return sum(bucket.take(now) for _ in range(1000))


def test_a_bucket_refills_at_its_rate_and_holds_the_events_of_one_second() -> None:
    bucket = TokenBucket(8)
    assert [drain(bucket, now) for now in (5, 5, 5.25, 6, 100)] == [8, 0, 2, 6, 8]


def test_a_lower_rate_leaves_no_debt() -> None:
    bucket = TokenBucket(500)
    drain(bucket, 5)
    bucket.per_second = 2
    assert drain(bucket, 6) == 2

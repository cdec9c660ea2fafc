"""The rate limit."""

from sharedlogkv_replica.core.tenants.rate_limiter import LeakyBucket, RateLimiter


def drain(bucket: LeakyBucket, now: float) -> int:
    return sum(bucket.take(now) for _ in range(1000))


def test_a_bucket_refills_at_its_rate_and_holds_the_events_of_one_second() -> None:
    bucket = LeakyBucket(8)
    assert [drain(bucket, now) for now in (5, 5, 5.25, 6, 100)] == [8, 0, 2, 6, 8]


def test_a_lower_rate_leaves_no_debt() -> None:
    bucket = LeakyBucket(500)
    drain(bucket, 5)
    bucket.per_second = 2
    assert drain(bucket, 6) == 2


def test_a_new_rate_keeps_the_debt_and_a_refund_saves_up_nothing() -> None:
    limiter = RateLimiter(LeakyBucket)
    limiter.find_bucket("shop", 10, 0).add(100, 0)
    bucket = limiter.find_bucket("shop", 20, 2)
    assert bucket.find_debt_seconds(2) == 4
    bucket.add(-1000, 2)
    bucket.add(20, 2)
    assert bucket.find_debt_seconds(2) == 1


def test_idle_tenants_are_forgotten_in_small_steps_and_debtors_never() -> None:
    limiter = RateLimiter(LeakyBucket)
    limiter.find_bucket("debtor", 1, 0).add(1000, 0)
    for number in range(1000):
        limiter.find_bucket(f"former-{number}", 1, 0).add(1, 0)
    limiter.find_bucket("first", 1, 100)
    assert len(limiter.buckets) >= 1000
    for number in range(1100):
        limiter.find_bucket(f"next-{number}", 1, 100)
    assert len(limiter.buckets) <= 3
    assert limiter.buckets["debtor"].find_debt_seconds(100) == 900

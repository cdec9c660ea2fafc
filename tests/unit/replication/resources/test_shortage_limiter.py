"""The less memory is free, the more gives way, and everything is restored afterwards."""

import pytest

from sharedlogkv_replica.core.changes.history import History
from sharedlogkv_replica.core.health.memory_budget import (
    MIN_REQUESTS,
    MIN_TRANSFER_BYTES,
    MemoryBudget,
    Shortage,
    plan_memory,
)
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.idempotency import REQUEST_BYTES, IdempotencyWindow
from sharedlogkv_replica.replication.resources.shortage_limiter import ShortageLimiter
from tests.support.background import in_background
from tests.support.eventually import eventually
from tests.support.replica.meter import FixedMeter

MIB = 1 << 20


class Kept:
    """The parts of a replica with a limit of 256 MiB."""

    def __init__(self) -> None:
        self.meter = FixedMeter(limit_bytes=256 * MIB, used_bytes=0)
        self.budget = MemoryBudget(256 * MIB, max_transfer_bytes=32 * MIB)
        plan = plan_memory(256 * MIB)
        self.store, self.history = Store(plan.store_bytes), History(64 * MIB)
        self.window = IdempotencyWindow(max_requests=plan.requests)
        self.store.apply([(Offset(0), b"key", b"value", None)])
        self.history.size_bytes = 60 * MIB
        self.limiter = ShortageLimiter(self.meter, self.budget, self.store, self.history, self.window)

    def use(self, used_bytes: int) -> None:
        self.budget.update(used_bytes)
        self.limiter.adjust_limits()

    def limits(self) -> tuple[int, int, int]:
        return self.history.limit_bytes, self.store.max_bytes, self.window.max_requests


@pytest.mark.parametrize(
    ("used_mib", "shortage", "transfer_limit_bytes"),
    [
        (100, Shortage.NONE, 32 * MIB),
        (214, Shortage.NONE, 10 * MIB),
        (224, Shortage.NONE, MIN_TRANSFER_BYTES),
        (225, Shortage.MILD, MIN_TRANSFER_BYTES),
        (233, Shortage.SEVERE, MIN_TRANSFER_BYTES),
        (241, Shortage.CRITICAL, MIN_TRANSFER_BYTES),
        (249, Shortage.EXHAUSTED, MIN_TRANSFER_BYTES),
        (300, Shortage.EXHAUSTED, MIN_TRANSFER_BYTES),
    ],
)
def test_transfers_never_get_the_reserve_but_always_a_minimum(used_mib, shortage, transfer_limit_bytes) -> None:
    kept = Kept()
    kept.use(used_mib * MIB)
    assert (kept.budget.shortage, kept.budget.transfer_limit_bytes) == (shortage, transfer_limit_bytes)


def test_the_history_gives_way_before_the_store_and_all_limits_return(caplog: pytest.LogCaptureFixture) -> None:
    kept = Kept()
    configured = (64 * MIB, 128 * MIB, 64 * MIB // REQUEST_BYTES)
    kept.use(230 * MIB)
    assert kept.limits() == configured
    kept.use(234 * MIB)
    assert kept.limits() == (50 * MIB, *configured[1:])
    kept.use(244 * MIB)
    assert kept.limits() == (40 * MIB, kept.store.size_bytes, MIN_REQUESTS)
    kept.use(200 * MIB)
    assert kept.limits() == configured
    assert [record.shortage for record in caplog.records] == ["mild"]


def test_overwrites_in_a_critical_shortage_do_not_raise_the_size_limit() -> None:
    kept = Kept()
    kept.use(244 * MIB)
    max_bytes = kept.store.max_bytes
    kept.store.apply([(Offset(1), b"key", b"a longer value", None)])
    kept.use(244 * MIB)
    assert kept.store.max_bytes == max_bytes


@pytest.mark.asyncio
async def test_the_limits_follow_a_memory_limit_that_is_lowered_and_raised_in_place() -> None:
    kept = Kept()
    kept.meter.used_bytes = 190 * MIB
    async with in_background(lambda: kept.limiter.run(lambda: None)):
        await eventually(lambda: kept.budget.used_bytes > 0)
        kept.meter.limit_bytes = 192 * MIB
        await eventually(lambda: kept.store.max_bytes == kept.store.size_bytes)
        kept.meter.limit_bytes = 512 * MIB
        await eventually(lambda: kept.store.max_bytes == 128 * MIB)

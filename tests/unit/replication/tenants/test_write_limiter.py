"""`writeBytesPerSecond` bounds what a caller adds to the history. The tests run in virtual time."""

import asyncio
import contextlib
import math

import pytest
import pytest_asyncio

from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.writes.branches import Branch, DeleteRange, Update
from sharedlogkv_replica.core.writes.transactions import (
    Condition,
    Delete,
    GrantLease,
    KeepLeaseAlive,
    Put,
    RevokeLease,
    Transaction,
)
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import AccessDenied, DenialReason, StoreFull
from sharedlogkv_replica.service.call import Call
from tests.support.eventually import eventually
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.access import bearer, build_policy, build_user
from tests.support.replica.app import build_app
from tests.support.replica.memory_call import new_session

pytestmark = pytest.mark.asyncio

RATE = 10_000
LEASE = LeaseId("a" * 16)
USERS = (
    build_user("shop", "read", "write"),
    build_user("blog", "read", "write"),
    build_user("loader", "read", "write", limits={"writeBytesPerSecond": 0}),
)


class Store:
    """A leader without ports, whose default limit is `RATE`."""

    def __init__(self) -> None:
        app = build_app(FaultyLog(MemoryBroker(batch_limit_bytes=2 << 20)), write_mode=WriteMode.LEADER)
        self.replica, self.service = app.replica, app.service
        self.set_policy()
        self.replica.store.quotas.set_limits({(b"full/", b"full0"): 1})

    def set_policy(self, rate=RATE) -> None:
        self.service.guard.set_policy(build_policy(*USERS, limits={"writeBytesPerSecond": rate}))

    async def write(self, user, operation, *conditions, timeout_seconds=math.inf) -> float:
        """Write on a new connection, and return the time that this took."""
        call, writes, began_at = Call(), self.service.writes, asyncio.get_running_loop().time()
        call.session, call.authorization, call.deadline = (
            new_session(),
            bearer(user).encode(),
            began_at + timeout_seconds,
        )
        self.service.guard.admit_and_log(call, check_rate=True)
        write = writes.check(call, Transaction((operation,), conditions))
        future = writes.send(write)
        with contextlib.suppress(AccessDenied, StoreFull):
            await future
        self.service.guard.discard(call.session)
        writes.take_result(call, future, began_at=began_at, write=write)
        return asyncio.get_running_loop().time() - began_at


@pytest_asyncio.fixture
async def store():
    store = Store()
    running = asyncio.create_task(store.replica.run())
    await eventually(store.replica.is_latest)
    yield store
    running.cancel()
    await asyncio.wait([running])


@pytest.mark.parametrize(
    "operation",
    [
        Put(b"k", b""),
        Put(b"k", bytes(500)),
        Put(b"k", bytes(3000)),
        Branch(then=(Update(b"k", b"", keeps_value=True),)),
    ],
    ids=["tiny", "small", "large", "kept value"],
)
async def test_a_steady_writer_is_slowed_to_its_limit_and_never_refused(store, operation):
    await store.write("loader", Put(b"k", bytes(400)))
    for _ in range(256):  # the history is compact from its first full chunk on
        await store.write("loader", Put(b"other", b""))
    before_bytes = store.replica.history.size_bytes
    seconds = sum([await store.write("shop", operation) for _ in range(256)])
    assert 0 < store.replica.history.size_bytes - before_bytes <= RATE * (seconds + 2)
    assert seconds <= 256 * 6200 / RATE
    assert store.service.counters.slowed_writes > 100


async def test_a_write_above_the_limit_passes_and_the_next_ones_pay_for_it(store):
    assert await store.write("shop", Put(b"large", bytes(10 * RATE))) < 0.1
    store.set_policy()
    with pytest.raises(AccessDenied, match="nothing was written; write less, or raise writeBytesPerSecond"):
        await store.write("shop", Put(b"next", b""))
    assert store.replica.store.get(b"next") is None
    assert store.service.guard.audit.refusals[DenialReason.WRITE_LIMIT] == 1
    assert await store.write("blog", Put(b"other", b"")) < 0.1
    await asyncio.sleep(7)
    with pytest.raises(AccessDenied):
        await store.write("shop", Put(b"next", b""), timeout_seconds=2)
    assert await store.write("shop", Put(b"next", b"")) == pytest.approx(2, abs=0.1)


@pytest.mark.parametrize(
    "operation",
    [Delete(b"k/", is_prefix=True), Branch(then=(DeleteRange(b"k/", b"k0"),)), RevokeLease(LEASE), Put(b"k/0", b"")],
    ids=["prefix", "range", "lease", "put"],
)
async def test_previous_values_count_and_deletions_never_wait(store, operation):
    await store.write("shop", GrantLease(LEASE, 60))
    for number in range(3):
        await store.write("loader", Put(b"k/%d" % number, bytes(10 * RATE)))
        await store.write("shop", Branch(then=(Update(b"k/%d" % number, b"", LEASE, keeps_value=True),)))
        await asyncio.sleep(19.5)
    await store.write("loader", Put(b"last", b""))
    await store.write("shop", operation)
    with pytest.raises(AccessDenied):
        await store.write("shop", Put(b"next", b""))
    assert await store.write("shop", Delete(b"last")) < 0.1
    assert store.replica.store.get(b"last") is None


async def test_new_leases_count_and_keepalives_never_wait(store):
    leases = [LeaseId(f"{number:016x}") for number in range(1, 101)]
    seconds = sum([await store.write("shop", GrantLease(lease, 60)) for lease in leases])
    assert seconds == pytest.approx(100 * 600 / RATE - 1, abs=0.3)
    await store.write("shop", Put(b"large", bytes(10 * RATE)))
    assert await store.write("shop", KeepLeaseAlive(leases[0])) < 0.1


async def test_a_write_whose_condition_fails_costs_nothing(store):
    await store.write("shop", Put(b"k", bytes(10 * RATE)), Condition(b"k", value=b"other"))
    assert await store.write("shop", Put(b"k", b"")) < 0.1


async def test_a_flood_waits_as_far_as_its_time_allows_and_the_rest_is_refused(store):
    flood = [store.write("shop", Put(b"%03d" % number, bytes(897))) for number in range(200)]
    waits = [each for each in await asyncio.gather(*flood, return_exceptions=True) if isinstance(each, float)]
    assert len(waits) == len(store.replica.store) == pytest.approx(3.5 * RATE / 1000, abs=1)
    assert max(waits) == pytest.approx(2.5, abs=0.15)


@pytest.mark.parametrize("user", ["shop", "loader"], ids=["above its limit", "above its quota"])
async def test_a_flood_of_refused_writes_is_slowed_and_other_writes_are_not(store, user):
    loop, refusals = asyncio.get_running_loop(), 0
    await store.write(user, Put(b"large", bytes(20 * RATE)))
    end = loop.time() + 2

    async def flood():
        nonlocal refusals
        while loop.time() < end and refusals < 1000:
            with pytest.raises((AccessDenied, StoreFull)):
                await store.write(user, Put(b"full/key", b""))
            refusals += 1

    floods = asyncio.gather(*[flood() for _ in range(10)])
    await asyncio.sleep(1)
    assert await store.write(user, Delete(b"large")) < 0.1
    await floods
    assert 200 <= refusals <= 400


@pytest.mark.parametrize("event", ["refund", "higher limit", "no limit"])
async def test_a_put_never_overtakes_one_that_waits(store, event):
    never = Condition(b"large", value=b"other")
    large = store.write("shop", Put(b"large", bytes(3 * RATE)), *([never] if event == "refund" else []))
    earlier = asyncio.gather(large, store.write("shop", Put(b"k", b"first")))
    await asyncio.sleep(0.5)
    if event != "refund":
        store.set_policy(1000 * RATE if event == "higher limit" else 0)
    await store.write("shop", Put(b"k", b"second"))
    await earlier
    assert store.replica.store.get(b"k")[1] == b"second"

"""Replicas of several Kubernetes clusters on one in-memory log, in virtual time."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from sharedlogkv_replica.core.control_records import Ownership, decode_control_record
from sharedlogkv_replica.core.records import START, Entry
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.replica import Replica
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.log.slow_log import SlowLog
from tests.support.replica.app import build_replica
from tests.support.replica.transactions import put

WRITE_TIMEOUT_SECONDS = 5.0


@asynccontextmanager
async def owned_replica(
    broker: MemoryBroker,
    owner: str,
    *,
    write_mode: WriteMode = WriteMode.LEADER,
    jitter: float = 0.0,
    log: SlowLog | None = None,
) -> AsyncIterator[Replica]:
    """Run a replica of the store `owner` on the log, and wait until it has read the log.

    `log` is its handle. A slow handle makes it claim the leadership before it has heard of another claim.
    """
    log = log or SlowLog(broker)
    replica = build_replica(
        log,
        name=owner or "nobody",
        owner=owner,
        write_mode=write_mode,
        write_timeout_seconds=WRITE_TIMEOUT_SECONDS,
        value_limit_bytes=100_000,
        jitter=jitter,
    )
    run = asyncio.create_task(replica.run())
    try:
        await eventually(lambda: replica.state.has_map)
        yield replica
    finally:
        run.cancel()
        await asyncio.gather(run, return_exceptions=True)
        await log.close()


async def await_owner(replica: Replica, owner: str) -> Ownership:
    """Wait until the replica has read that the log belongs to `owner`, and return the record."""

    def is_named() -> bool:
        return replica.ownership.current is not None and replica.ownership.current.owner == owner

    await eventually(is_named, what=f"the log belongs to {owner}")
    assert replica.ownership.current is not None
    return replica.ownership.current


async def new_store(owner: str, *, write_mode: WriteMode = WriteMode.LEADER) -> MemoryBroker:
    """Return the log of a store that has written `key`, and was suspended long enough for a take-over."""
    broker = MemoryBroker()
    async with owned_replica(broker, owner, write_mode=write_mode) as replica:
        await replica.write(put(b"key", b"1"))
        await await_owner(replica, owner)
    return broker


def copy_log(broker: MemoryBroker) -> MemoryBroker:
    """Return a copy of the log, which has another id."""
    copy = MemoryBroker()
    batch = broker.fetch(START)
    assert batch is not None
    copy.append(Entry(key or b"", value, rev) for _, key, value, rev in batch.records)
    return copy


def owners_in(broker: MemoryBroker) -> list[str]:
    """Return the owners that the log has had, in order, without repetitions."""
    batch, owners = broker.fetch(START), list[str]()
    for _, key, value, _ in () if batch is None else batch.records:
        record = decode_control_record(key or b"", value)
        if isinstance(record, Ownership) and record.owner not in owners[-1:]:
            owners.append(record.owner)
    return owners

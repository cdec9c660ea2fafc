"""`slkv lock --cron`: lets one of several hosts run each turn of a schedule.

The lock alone is not enough, because a short job ends before the slowest host asks. So the holder records its start in
the key `NAME/lock-last-run`. Another start belongs to the same turn if it is less than half of the interval later. A
whole interval would skip each turn that is more punctual than the last.

Each host reads the clock that has also made its cron start the job. So the hosts' clocks need not agree.
"""

import json
import math
from datetime import datetime
from typing import NamedTuple

from sharedlogkv.client import ConditionFailed, HeldLock, LockLost, Put, Store


class LastRun(NamedTuple):
    """The start of a job, and its `host:pid`."""

    started_at: datetime
    holder: str


async def claim_run(
    store: Store, lock: HeldLock, holder: str, started_at: datetime, *, interval_seconds: float
) -> LastRun | None:
    """Return the run that this turn already has. Without one, record the caller's run, and return None.

    Raises:
        LockLost: the lock has passed on.
    """
    key = lock.key.removesuffix(lock.lease.id) + "last-run"  # The rights for the lock include this key.
    item = await store.get(key)
    last = None if item is None else _parse_run(item.value)
    if last is not None and (started_at - last.started_at).total_seconds() < interval_seconds / 2:
        return last
    value = json.dumps({"time": started_at.isoformat(timespec="milliseconds"), "holder": holder})
    # The TTL removes the key of a retired job, and a time from a clock that was far ahead.
    record = Put(key, value, ttl_seconds=min(math.ceil(2 * interval_seconds), 365 * 86_400))
    try:
        await store.transaction(if_=[lock.guard], then=[record])
    except ConditionFailed as error:
        raise LockLost(f"the lock is lost: its key {lock.key!r} was deleted or overwritten") from error
    return None


def _parse_run(value: bytes) -> LastRun | None:
    """Return the last run, or None if the value has another format. So a foreign value never blocks the job."""
    try:
        document = json.loads(value)
        return LastRun(datetime.fromisoformat(document["time"]).astimezone(), str(document["holder"]))
    except (ValueError, TypeError, KeyError):
        return None

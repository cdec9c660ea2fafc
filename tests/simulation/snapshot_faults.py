"""Starts without peers, while the snapshots in the log are interrupted, compacted or damaged."""

import asyncio
from contextlib import suppress
from typing import Final

from sharedlogkv_replica.core.keys import SNAPSHOT_PREFIX
from tests.simulation.faults import kill_all
from tests.support.eventually import eventually

_WAIT_SECONDS: Final = 4.0


async def interrupt_snapshot(nemesis, victim):
    """All replicas die while the leader appends a snapshot, or soon afterwards."""

    def is_written():
        return any(each.app and each.app.replica.publisher.is_writing for each in nemesis.store.replicas)

    with suppress(AssertionError):
        await eventually(is_written, timeout_seconds=_WAIT_SECONDS, every_seconds=0.01)
    await asyncio.sleep(nemesis.chance.choice((0.01, 0.03, 1.5)))
    await kill_all(nemesis, victim)


async def compact_snapshots(nemesis, victim):
    """The cleaner runs, and all replicas die."""
    nemesis.store.broker.compact_below(nemesis.store.broker.end)
    await kill_all(nemesis, victim)


async def lose_snapshot(nemesis, victim):
    """A record of the newest snapshot loses its data, as in a copy without headers. Then all replicas die."""
    broker = nemesis.store.broker
    indexes = [at for at, record in enumerate(broker.stored.records) if record[1].startswith(SNAPSHOT_PREFIX)]
    if indexes:  # an encrypted log has none, because such a record would be forged
        at = nemesis.chance.choice(indexes[-8:])
        broker.stored.records[at] = (*broker.stored.records[at][:3], None)
    await kill_all(nemesis, victim)


SNAPSHOT_FAULTS: Final = (interrupt_snapshot, compact_snapshots, lose_snapshot)

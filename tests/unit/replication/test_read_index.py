"""The read index of the leader, and its delay while a batch is in flight."""

import asyncio
from collections.abc import Sequence
from typing import cast

import pytest

from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.fenced_writer import FencedWriter
from sharedlogkv_replica.replication.election_driver import ElectionDriver
from sharedlogkv_replica.replication.local_leader import LocalLeader
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.transactions import put
from tests.unit.replication.committer_bench import bench


class LateAcknowledgements:
    """A writer that appends at once, and returns when the test sets `acknowledge`."""

    def __init__(self, producer: FencedWriter) -> None:
        self.writer = producer
        self.acknowledge = asyncio.Event()

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """Append, and return later."""
        base = await self.writer.append(entries, timeout_seconds=timeout_seconds)
        await self.acknowledge.wait()
        return base


@pytest.mark.asyncio
async def test_the_read_index_waits_for_the_batch_in_flight() -> None:
    async with bench() as made:
        await made.take_over()
        local_leader = LocalLeader(made.committer, cast(ElectionDriver, made.callbacks), made.follower.state)
        assert local_leader.is_latest()
        assert await local_leader.read_index() == made.callbacks.claimed[-1].offset
        writer = LateAcknowledgements(cast(FencedWriter, made.committer._fenced_writer))
        made.committer._fenced_writer = cast(FencedWriter, writer)
        write = made.write(put(b"k", b"1"))
        await eventually(lambda: made.broker.end > made.callbacks.claimed[-1].offset + 1)
        assert made.committer.in_flight is not None
        assert not local_leader.is_latest()
        index = asyncio.create_task(local_leader.read_index())
        await asyncio.sleep(0.01)
        assert not index.done()
        writer.acknowledge.set()
        await write
        assert await index == made.broker.end - 1
        assert local_leader.is_latest()


@pytest.mark.asyncio
@pytest.mark.parametrize("has_lease", [True, False])
async def test_the_read_index_is_returned_after_a_failed_batch(has_lease: bool) -> None:
    async with bench() as made:
        await made.take_over()
        local_leader = LocalLeader(made.committer, cast(ElectionDriver, made.callbacks), made.follower.state)
        made.broker.fault = Fault.UNREACHABLE
        write = made.write(put(b"k", b"1"))
        await eventually(lambda: made.committer.in_flight is not None)
        index = asyncio.create_task(local_leader.read_index())
        await asyncio.sleep(0)
        made.callbacks.has_lease = has_lease
        made.broker.fault = Fault.WRITE_REFUSED
        with pytest.raises(LogRefused):
            await write
        assert await index == (made.callbacks.claimed[-1].offset if has_lease else None)

"""The read index of the leader, its delay while a batch is in flight, and the renewal of the read lease."""

import asyncio
from collections.abc import Sequence

import pytest

from sharedlogkv_replica.core.leadership.election_events import Hint
from sharedlogkv_replica.core.records import Entry, Offset
from sharedlogkv_replica.errors import LogRefused
from sharedlogkv_replica.log.fenced_writer import FencedWriter
from sharedlogkv_replica.replication.leadership.local_leader import LocalLeader
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import Fault
from tests.support.replica.transactions import put
from tests.unit.replication.replica_group import Member, replica_group


class LateAcknowledgements:
    """A writer that appends at once, and returns when the test sets `acknowledge`."""

    def __init__(self, producer: FencedWriter) -> None:
        self.writer = producer
        self.acknowledge = asyncio.Event()

    async def append(self, entries: Sequence[Entry], *, timeout_seconds: float) -> Offset:
        """Append, and return later."""
        base = await self.writer.append(entries, timeout_seconds=timeout_seconds)
        self.appended_ms = self.writer.appended_ms
        await self.acknowledge.wait()
        return base

    async def close(self) -> None:
        """Close the writer."""
        await self.writer.close()


def local_leader_of(member: Member) -> LocalLeader:
    return LocalLeader(member.committer, member.election_driver, member.follower.state)


def delay_acknowledgements(member: Member, monkeypatch: pytest.MonkeyPatch) -> asyncio.Event:
    """Hold back the acknowledgements of the leader's batches until the returned event is set."""
    assert member.committer._fenced_writer is not None
    writer = LateAcknowledgements(member.committer._fenced_writer)
    monkeypatch.setattr(member.committer, "_fenced_writer", writer)
    return writer.acknowledge


def test_the_read_index_waits_for_the_batch_in_flight(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            local_leader = local_leader_of(leader)
            await leader.write(put(b"k", b"0"))
            assert local_leader.is_latest()
            end = group.broker.end
            assert await local_leader.read_index() == end - 1
            acknowledge = delay_acknowledgements(leader, monkeypatch)
            write = leader.write(put(b"k", b"1"))
            await eventually(lambda: group.broker.end > end)
            assert not local_leader.is_latest()
            index = asyncio.create_task(local_leader.read_index())
            await asyncio.sleep(0.01)
            assert not index.done()
            acknowledge.set()
            await write
            assert await index == group.broker.end - 1
            assert local_leader.is_latest()

    virtual_time.run(main())


@pytest.mark.parametrize("has_lease", [True, False])
def test_the_read_index_is_returned_after_a_failed_batch(*, has_lease: bool) -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            await leader.write(put(b"k", b"0"))
            group.broker.fault = Fault.UNREACHABLE
            await asyncio.sleep(0 if has_lease else 0.4)
            write = leader.write(put(b"k", b"1"))
            await eventually(lambda: leader.committer.in_flight is not None)
            index = asyncio.create_task(local_leader_of(leader).read_index())
            await asyncio.sleep(0)
            group.broker.fault = Fault.WRITE_REFUSED
            with pytest.raises(LogRefused):
                await write
            assert await index == (group.broker.end - 1 if has_lease else None)

    virtual_time.run(main())


def test_reads_of_an_idle_leader_share_one_heartbeat_that_renews_the_read_lease() -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            local_leader = local_leader_of(leader)
            await asyncio.sleep(10.5)
            heartbeats = leader.committer.heartbeats
            assert heartbeats <= 12, "without reads, one heartbeat a second is enough"
            assert not local_leader.is_latest()
            assert leader.election_driver.long_lease_holds()
            indexes = await asyncio.gather(*(local_leader.read_index() for _ in range(10)))
            assert set(indexes) == {group.broker.end - 1}
            assert local_leader.is_latest()
            assert leader.committer.heartbeats == heartbeats + 1

    virtual_time.run(main())


def test_a_heartbeat_that_takes_longer_than_the_read_lease_still_gives_a_read_index(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            await asyncio.sleep(0.5)
            acknowledge = delay_acknowledgements(leader, monkeypatch)
            asyncio.get_running_loop().call_later(0.4, acknowledge.set)
            assert await local_leader_of(leader).read_index() == group.broker.end - 1
            assert not leader.election_driver.read_lease_holds()

    virtual_time.run(main())


def test_a_leader_that_does_not_know_of_its_successor_gives_no_read_index_after_its_read_lease() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            [standby] = [member for member in group.members if member is not leader]
            group.network.freeze()  # otherwise the end of the standby's connection would make the leader look
            with leader.log.stalled_reader():
                await leader.write(put(b"k", b"old"))
                standby.election_driver.note_hint(Hint.REFUSED)
                await eventually(lambda: standby.is_leader)
                await standby.write(put(b"k", b"new"))
                assert leader.election_driver.long_lease_holds()
                assert not local_leader_of(leader).is_latest()
                assert await local_leader_of(leader).read_index() is None

    virtual_time.run(main())

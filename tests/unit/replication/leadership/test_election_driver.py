"""Groups of replicas that elect a leader and transfer the leadership, in virtual time."""

import asyncio
from collections.abc import Awaitable
from functools import partial

import pytest

from sharedlogkv_replica.core.control_records import ProducerIdentity
from sharedlogkv_replica.core.leadership.election_events import Hint
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.records import BARRIER, Entry
from sharedlogkv_replica.core.writes.transactions import RequestId
from sharedlogkv_replica.errors import LogUnavailable, NoLeader
from tests.support import virtual_time
from tests.support.log.memory import Fault
from tests.support.replica.transactions import is_written, put, repeated
from tests.unit.replication.replica_group import Member, ReplicaGroup, replica_group


def test_a_single_replica_becomes_the_leader_and_accepts_writes() -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            result = await leader.write(put(b"k", b"1"))
            assert is_written(result)
            assert leader.election_driver.read_lease_holds()

    virtual_time.run(main())


def test_three_replicas_agree_on_one_leader() -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            roles = sorted(member.election_driver.view.role.value for member in group.members)
            assert roles == ["follower", "follower", "leader"]
            terms = {member.election_driver.view.term for member in group.members}
            assert terms == {leader.committer.term}

    virtual_time.run(main())


def test_a_working_leader_keeps_its_term() -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            term = leader.committer.term
            await asyncio.sleep(300)
            assert (await group.leader()).committer.term == term
            assert {member.election_driver.leader_changes for member in group.members} == {1}

    virtual_time.run(main())


@pytest.mark.parametrize("outage_seconds", [1, 2, 3, 4, 5])
def test_a_leader_keeps_its_term_through_a_short_outage_of_the_log(outage_seconds: int) -> None:
    """Kafka needs some seconds to replace a broker. Claims that wait for the log would prolong the outage."""

    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            term = leader.committer.term
            await asyncio.sleep(10)
            group.broker.fault = Fault.UNREACHABLE
            await asyncio.sleep(outage_seconds)
            group.broker.fault = None
            assert is_written(await leader.write(put(b"k", b"1")))
            await asyncio.sleep(10)
            assert (await group.leader()).committer.term == term
            assert {member.election_driver.leader_changes for member in group.members} == {1}

    virtual_time.run(main())


@pytest.mark.parametrize("commit", [True, False])
def test_a_leader_keeps_its_term_while_another_program_has_an_open_transaction(*, commit: bool) -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            term = leader.committer.term
            group.broker.begin_transaction([Entry(b"foreign", b"1")])
            first = await leader.write(put(b"a", b"1"))
            assert is_written(first)
            with pytest.raises(LogUnavailable):
                await leader.write(put(b"b", b"1"))
            await asyncio.sleep(60)
            assert leader.election_driver.long_lease_holds()
            group.broker.end_transaction(commit=commit)
            second = await leader.write(put(b"b", b"2"))
            assert is_written(second)
            assert second.revision > first.revision
            assert (await group.leader()).committer.term == term
            assert {member.election_driver.leader_changes for member in group.members} == {1}
            await asyncio.sleep(1)
            assert {member.follower.state.parts.revisions.revision for member in group.members} == {second.revision}

    virtual_time.run(main())


def test_the_successor_of_a_dead_leader_leads_within_seconds_and_has_all_acknowledged_writes() -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            result = await leader.write(put(b"k", b"1"))
            await leader.kill()
            died = asyncio.get_running_loop().time()
            successor = await group.leader()
            assert asyncio.get_running_loop().time() - died < 5
            assert is_written(result)
            assert successor.follower.state.store.get(b"k") == (b"%d" % result.revision, b"1")

    virtual_time.run(main())


@pytest.mark.parametrize("epoch_seconds", [0.0, 0.25])
def test_after_a_refusal_one_standby_leads_at_once(epoch_seconds: float, monkeypatch: pytest.MonkeyPatch) -> None:
    """If the log is slow to raise the epoch, both standbys begin a claim. The second one must not end the new term."""

    async def next_epoch(_deadline: float, group: ReplicaGroup) -> ProducerIdentity:
        await asyncio.sleep(epoch_seconds)
        return group.broker.next_epoch()

    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            await asyncio.sleep(3)
            await leader.write(put(b"k", b"1"))
            await leader.kill()
            died = asyncio.get_running_loop().time()
            standbys = [member for member in group.members if member is not leader]
            for standby in standbys:
                monkeypatch.setattr(standby.committer._fenced_writer, "_next_epoch", partial(next_epoch, group=group))
                standby.election_driver.note_hint(Hint.REFUSED)
            successor = await group.leader()
            assert 0.3 < asyncio.get_running_loop().time() - died < 0.5
            await asyncio.sleep(10)
            assert await group.leader() is successor
            assert {standby.election_driver.leader_changes for standby in standbys} == {2}

    virtual_time.run(main())


def test_a_successor_waits_for_the_read_lease_of_the_last_of_many_batches() -> None:
    """The election of a standby learns of these batches only with its next event."""

    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            (standby,) = [member for member in group.members if member is not leader]
            for _ in range(23):
                await asyncio.sleep(0.05)
                await leader.write(put(b"k", b"1"))
            await leader.kill()
            died_at = asyncio.get_running_loop().time()
            standby.election_driver.note_hint(Hint.REFUSED)
            assert await group.leader() is standby
            assert 0.3 < asyncio.get_running_loop().time() - died_at < 0.5

    virtual_time.run(main())


def test_the_next_leader_does_not_repeat_a_request_of_a_dead_leader() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            write = put(b"k", b"1", request=RequestId("id", "print"))
            result = await leader.write(write)
            assert is_written(result)
            await leader.kill()
            successor = await group.leader()
            assert await successor.write(write) == repeated(result.revision)

    virtual_time.run(main())


def test_a_leader_remembers_its_own_requests_for_the_whole_window() -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            window_seconds = group.broker.compaction_lag_seconds
            await leader.write(put(b"old", b"1", request=RequestId("old", "print")))
            await asyncio.sleep(2 * window_seconds)
            write = put(b"k", b"1", request=RequestId("id", "print"))
            result = await leader.write(write)
            assert is_written(result)
            group.broker.append([BARRIER])
            await asyncio.sleep(window_seconds / 2)
            assert await leader.write(write) == repeated(result.revision)
            assert len(leader.window) == 1, "the old request was forgotten"

    virtual_time.run(main())


def test_a_new_replica_remembers_the_requests_of_its_replay_if_the_log_s_time_jumps() -> None:
    """Another broker leads the partition, and its clock is ahead by more than the window."""

    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            write = put(b"k", b"1", request=RequestId("id", "print"))
            result = await leader.write(write)
            assert is_written(result)
            (other,) = [member for member in group.members if member is not leader]
            await group.restart(other)
            await asyncio.sleep(3)
            group.log_ahead_seconds = group.broker.compaction_lag_seconds + 60
            await asyncio.sleep(3)
            await leader.kill()
            successor = await group.leader()
            assert await successor.write(write) == repeated(result.revision)

    virtual_time.run(main())


def test_a_transfer_makes_the_named_replica_the_leader_at_once() -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            await asyncio.sleep(3)
            standby = next(member for member in reversed(group.members) if member is not leader)
            begun = asyncio.get_running_loop().time()
            await leader.election_driver.transfer(standby.name)
            assert await group.leader() is standby
            assert asyncio.get_running_loop().time() - begun < 0.5

    virtual_time.run(main())


def test_a_stopping_leader_transfers_the_leadership_and_never_leads_again() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            await asyncio.sleep(3)
            begun = asyncio.get_running_loop().time()
            leader.election_driver.stop()
            successor = await group.leader()
            assert asyncio.get_running_loop().time() - begun < 0.5
            await successor.kill()
            await asyncio.sleep(60)
            assert not leader.is_leader

    virtual_time.run(main())


def test_only_the_leader_can_transfer_the_leadership() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            (other,) = [member for member in group.members if member is not leader]
            with pytest.raises(NoLeader):
                await other.election_driver.transfer(leader.name)

    virtual_time.run(main())


def test_a_leader_that_was_cut_off_from_the_log_refuses_a_transfer() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            await asyncio.sleep(3)
            group.broker.fault = Fault.UNREACHABLE
            await asyncio.sleep(20)
            with pytest.raises(NoLeader):
                await leader.election_driver.transfer("")

    virtual_time.run(main())


def test_a_transfer_to_the_leader_itself_changes_nothing() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            await leader.election_driver.transfer(leader.name)
            assert await group.leader() is leader
            assert leader.election_driver.leader_changes == 1

    virtual_time.run(main())


def test_a_leader_stays_if_its_lease_is_back_before_the_readers_of_its_peers(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            term = leader.committer.term
            [peer] = [member for member in group.members if member is not leader]
            peer.follower.state.subscribe(on_applied=lambda _: None, on_lost=lambda: None)  # no heartbeat arrives
            answers = iter([False])
            monkeypatch.setattr(leader.election_driver, "holds_term", lambda _: next(answers, True))
            await asyncio.sleep(10)
            assert leader.committer.term == term

    virtual_time.run(main())


async def _assert_that_one_successor_stays(group: ReplicaGroup, *, stalled: Member, end_term: Awaitable[None]) -> None:
    """End the term while the reader of a replica is stalled. This replica must leave the next leader alone."""
    with stalled.log.stalled_reader():
        await end_term
        await asyncio.sleep(30)
    successor = await group.leader()
    assert successor is not stalled
    assert [view.role for view in successor.views].count(Role.LEADER) == 1
    assert successor.election_driver.leader_changes == 2


def test_a_leader_that_has_not_read_the_claim_of_its_successor_does_not_claim_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """After a network failure, the connection of the writer may be back seconds before that of the reader."""

    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()

            async def lose_heartbeats() -> None:
                monkeypatch.setattr(leader.committer, "send_heartbeat", lambda _: None)

            await _assert_that_one_successor_stays(group, stalled=leader, end_term=lose_heartbeats())

    virtual_time.run(main())


def test_a_leader_that_has_resigned_does_not_claim_before_it_has_read_on() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            await asyncio.sleep(3)

            async def resign() -> None:
                await leader.election_driver.transfer("")

            await _assert_that_one_successor_stays(group, stalled=leader, end_term=resign())

    virtual_time.run(main())


def test_a_follower_that_knows_only_of_a_dead_leader_does_not_claim_before_it_has_read_on() -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            await asyncio.sleep(3)
            stalled = next(member for member in reversed(group.members) if member is not leader)
            await _assert_that_one_successor_stays(group, stalled=stalled, end_term=leader.kill())

    virtual_time.run(main())


def test_a_follower_that_has_read_only_a_resignation_does_not_claim_before_it_has_read_on() -> None:
    async def main() -> None:
        async with replica_group(3) as group:
            leader = await group.leader()
            await asyncio.sleep(3)
            standby, stalled = (member for member in group.members if member is not leader)
            with standby.log.stalled_reader():
                await leader.election_driver.transfer(standby.name)
                await asyncio.sleep(0.1)
                assert stalled.election_driver.view.term is None, "it has read the resignation"
            await _assert_that_one_successor_stays(group, stalled=stalled, end_term=asyncio.sleep(0))

    virtual_time.run(main())


def test_a_single_replica_leads_again_although_the_log_is_slow_to_tell_its_end(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with replica_group(1) as group:
            leader = await group.leader()
            term = leader.committer.term
            monkeypatch.setattr(leader.log, "end", lambda: asyncio.sleep(1.6, group.broker.end))
            leader.election_driver.on_claim_lost(fenced=False)
            assert (await group.leader()).committer.term != term

    virtual_time.run(main())


def test_a_short_outage_of_the_log_does_not_end_the_term() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            group.broker.fault = Fault.UNREACHABLE
            await asyncio.sleep(1)
            group.broker.fault = None
            await asyncio.sleep(10)
            assert await group.leader() is leader
            assert leader.election_driver.leader_changes == 1

    virtual_time.run(main())


def test_every_replica_applies_and_counts_a_foreign_record() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            await leader.write(put(b"k", b"1"))
            group.broker.append([Entry(b"k", b"foreign")])
            await leader.write(put(b"other", b"1"))
            await asyncio.sleep(1)
            for member in group.members:
                assert member.follower.state.foreign_records == 1
                found = member.follower.state.store.get(b"k")
                assert found is not None
                assert found[1] == b"foreign"

    virtual_time.run(main())


def test_no_replica_leads_on_a_replaced_log() -> None:
    async def main() -> None:
        async with replica_group(2) as group:
            leader = await group.leader()
            group.broker.recreate()
            await asyncio.sleep(30)
            assert group.leaders == []
            assert leader.election_driver.view.role is Role.FOLLOWER
            assert group.broker.end == 0

    virtual_time.run(main())

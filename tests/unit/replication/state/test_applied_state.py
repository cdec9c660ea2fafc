"""The facts that etcd's API reads from a replica: compact revision, term, store id, and whether there is a leader."""

import asyncio

import pytest

from sharedlogkv_replica.core.control_records import (
    Claim,
    Compaction,
    ProducerIdentity,
    Resignation,
    Term,
    encode_control_record,
)
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker
from sharedlogkv_replica.core.records import BARRIER, Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import LogTruncated, WaitTimeout
from tests.support import virtual_time
from tests.support.eventually import eventually
from tests.support.log.memory import MemoryBroker
from tests.support.replica.owned_store import owned_replica
from tests.unit.replication.replica_group import replica_group

CLAIM = Claim(ProducerIdentity(1, 1), "other", "", 3000)


def compaction(revision):
    return encode_control_record(Compaction(Revision(revision)))


def test_the_compact_revision_is_replayed_followed_and_dropped_with_the_map():
    async def main():
        broker = MemoryBroker()
        broker.append([compaction(3), compaction(5)])
        async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY) as replica:
            assert (replica.state.parts.compact_revision, replica.warnings()) == (5, {})
            with pytest.raises(WaitTimeout):
                await replica.wait_compaction(6, timeout_seconds=1)
            reached, never_reached = (replica.wait_compaction(each, timeout_seconds=60) for each in (6, 8))
            broker.append([compaction(7)])
            await reached
            assert (replica.state.parts.compact_revision, never_reached.done()) == (7, False)
            broker.empty()
            with pytest.raises(LogTruncated):
                await never_reached
            await asyncio.sleep(1)
            assert replica.state.parts.compact_revision == 0

    virtual_time.run(main())


@pytest.mark.parametrize(
    ("record", "term"),
    [(CLAIM, 2), (Resignation(Term(1), CLAIM, ""), 1), (Resignation(Term(900), CLAIM, ""), 2)],
    ids=["claim", "resignation without its claim", "resignation in a copy"],
)
def test_the_term_is_known_from_the_last_record_of_the_election(record, term):
    async def main():
        broker = MemoryBroker()
        broker.append([BARRIER, BARRIER, encode_control_record(record)])
        async with owned_replica(broker, "", write_mode=WriteMode.READ_ONLY) as replica:
            assert replica.state.term == term

    virtual_time.run(main())


def test_the_store_id_does_not_change_when_its_first_record_is_appended():
    tracker = OwnershipTracker("prod/team/store")
    tracker.begin("log")
    predicted, record = tracker.store_id, tracker.missing_record()
    tracker.apply(record)
    assert predicted == tracker.store_id == record.store_id


def test_the_store_has_a_leader_throughout_a_failover_and_the_term_never_falls():
    async def main():
        async with replica_group(2) as group:
            leader = await group.leader()
            await asyncio.sleep(60)
            (survivor,) = (member for member in group.members if member is not leader)
            assert leader.election_driver.has_leader()
            terms = [leader.committer.term]
            await leader.kill()
            for _ in range(300):
                await asyncio.sleep(0.1)
                assert survivor.election_driver.has_leader()
                terms.append(survivor.follower.state.term)
            assert terms == sorted(terms)
            assert terms[0] < terms[-1] == survivor.committer.term

    virtual_time.run(main())


def test_the_store_has_no_leader_after_three_leases_without_a_heartbeat():
    async def main():
        async with replica_group(2) as group:
            leader = await group.leader()
            (survivor,) = (member for member in group.members if member is not leader)
            survivor.election_driver.stop()  # it never claims
            await asyncio.sleep(5)
            await leader.kill()
            await asyncio.sleep(7.5)
            assert survivor.election_driver.has_leader()
            await asyncio.sleep(2)
            assert not survivor.election_driver.has_leader()
            await group.restart(leader)
            await eventually(survivor.election_driver.has_leader, timeout_seconds=60)

    virtual_time.run(main())

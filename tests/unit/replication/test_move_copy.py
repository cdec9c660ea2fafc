"""The copy of a move among several replicas, and the hash of a content."""

import asyncio

from sharedlogkv_replica.core.access.accounts import AuthState, Role, User, encode_auth_state, encode_role, encode_user
from sharedlogkv_replica.core.control_records import BatchHeader, encode_control_record
from sharedlogkv_replica.core.lease.lease_records import Lease, encode_lease
from sharedlogkv_replica.core.records import Entry, LeaseId
from sharedlogkv_replica.core.writes.transactions import Put, RequestId, Transaction
from sharedlogkv_replica.replication.state.content import describe_content
from sharedlogkv_replica.service.moves import Moves
from tests.support import virtual_time
from tests.support.log.memory import MemoryBroker
from tests.support.replica.snapshots import SteppedState
from tests.unit.replication.replica_group import replica_group

LEASE_ID, LEASE = LeaseId("00000000000000aa"), Lease(60, "shop", ends_when_empty=False)


def header(revision):
    return encode_control_record(BatchHeader(1, 1, 0, revision))


def content_after(*entries):
    broker = MemoryBroker()
    broker.append([header(5), Entry(b"a", b"v", b"5"), encode_lease(LEASE_ID, LEASE), *entries])
    return describe_content(SteppedState(broker).read().state)


def test_each_kind_of_change_changes_the_content():
    changes = [
        Entry(b"a", b"other", b"5"),
        Entry(b"a", b"v", b"4"),
        Entry(b"a", b"v"),
        Entry(b"a", None, b"5"),
        header(6),
        encode_lease(LEASE_ID, None),
        encode_lease(LEASE_ID, Lease(60, "blog", ends_when_empty=False)),
        encode_user("shop", User()),
        encode_role("shop", Role()),
        encode_auth_state(AuthState(enabled=True, revision=1)),
    ]
    assert len({content_after(), *map(content_after, changes)}) == 1 + len(changes)


def test_heartbeats_checkpoints_and_offsets_do_not_change_the_content():
    assert content_after(header(5), encode_lease(LEASE_ID, LEASE.with_checkpoint(30, 1))) == content_after()
    assert content_after(header(5), Entry(b"foreign", b"v")) == content_after(Entry(b"foreign", b"v"))


def test_a_follower_takes_the_copy_and_a_snapshot_keeps_its_tokens():
    write = Transaction((Put(b"a", b"v"),), request=RequestId("once", "print"))

    async def run():
        async with replica_group(1) as old, replica_group(2) as new:
            for member in new.members:
                member.follower.state.await_restore()
            source, leader = (await old.leader()).replica, await new.leader()
            (follower,) = [each for each in new.members if each is not leader]
            first = await source.write(write)
            source.write_path.request_stop(stops=True)
            await asyncio.sleep(1)
            page, following = Moves(source).read_page(None)
            assert following is None
            await Moves(follower.replica).load_page(page)
            assert describe_content(follower.replica.state) == describe_content(source.state)
            await Moves(follower.replica).open(describe_content(source.state))
            assert not follower.replica.state.is_restoring
            await leader.kill()
            retry = await (await new.leader()).replica.write(write)
            assert (retry.repeated, retry.revision) == (True, first.revision)
            return old.broker, new.broker

    old, new = virtual_time.run(run())
    started = SteppedState(new).load(SteppedState(new).read().take_snapshot())
    assert started.state.parts.find_token_id(new.log_id) == old.log_id

"""The write router with a leader that is too old for some writes."""

import asyncio

import pytest

from sharedlogkv_replica.core.leadership.leader_view import NO_LEADER
from sharedlogkv_replica.errors import NoLeader
from sharedlogkv_replica.replication.leadership.write_router import WriteRouter, WriteRouterLimits
from tests.support import virtual_time
from tests.support.replica.peers import ScriptedLeader, leading
from tests.support.replica.transactions import written
from tests.unit.replication.write_routing import put

NEW, NEWER, OLD = put(1), put(2), put(3)


class Routing:
    """A router whose leader knows only `OLD`, until `upgrade`."""

    def __init__(self, **limits):
        self.leader, self._is_old = ScriptedLeader(), True
        self.router = WriteRouter(
            self.leader,
            WriteRouterLimits(5, **limits),
            connect=None,
            find_missing_feature=lambda transaction: "wings" if self._is_old and transaction != OLD else None,
        )
        self.router.set_leader(leading())

    def upgrade(self):
        self.router.set_leader(NO_LEADER)
        self._is_old = False
        self.router.set_leader(leading())


def test_a_write_waits_for_a_leader_that_knows_it_while_other_writes_pass():
    async def main():
        here = Routing()
        held = [here.router.write(NEW), here.router.write(NEWER)]
        assert await here.router.write(OLD) == written(1)
        await asyncio.sleep(4)
        assert (here.leader.taken, here.router.waiting_writes) == ([OLD], 2)
        here.upgrade()
        assert [await each for each in held] == [written(2), written(3)]
        assert (here.leader.taken, here.router.waiting_writes) == ([OLD, NEW, NEWER], 0)

    virtual_time.run(main())


def test_a_write_fails_at_its_deadline_and_is_never_sent_afterwards():
    async def main():
        here = Routing()
        with pytest.raises(NoLeader, match="an earlier release without wings; nothing was written"):
            await here.router.write(NEW)
        here.upgrade()
        assert (here.leader.taken, here.router.waiting_writes) == ([], 0)

    virtual_time.run(main())


@pytest.mark.parametrize("limits", [{"waiting_writes": 1}, {"waiting_bytes": 1}], ids=str)
def test_writes_beyond_the_limits_are_refused_at_once(limits):
    async def main():
        here = Routing(**limits)
        first, second = here.router.write(NEW), here.router.write(NEWER)
        assert not first.done()
        assert isinstance(second.exception(), NoLeader)
        here.router.close()
        assert isinstance(first.exception(), NoLeader)

    virtual_time.run(main())


def test_a_held_write_is_not_the_probe_of_a_leader_that_has_refused_writes():
    async def main():
        here = Routing()
        here.leader.write = lambda pending: pending.fail_attempt(NoLeader("not yet"))
        refused = here.router.write(OLD)
        await asyncio.sleep(0.01)
        refused.cancel()
        del here.leader.write
        held = here.router.write(NEW)
        assert await here.router.write(OLD) == written(1)
        assert not held.done()
        here.router.close()

    virtual_time.run(main())

"""This replica as the leader. Its own write router and its peers send their requests here."""

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.leadership.leader_view import Role
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.write_stopper import find_stop_error
from sharedlogkv_replica.replication.leadership.election_driver import ElectionDriver
from sharedlogkv_replica.replication.resources.load import WRITES
from sharedlogkv_replica.replication.state.applied_state import AppliedState

EARLY_WRITE_SECONDS: Final = 0.1
"""Time for which a candidate keeps the writes of its peers. They may read its claim before it has tested the fence, and
a refusal would make them pause."""


class LocalLeader:
    """Implements `Leader` with the committer and the election driver of this replica."""

    is_ready: Final = True  # while this replica does not lead, writes end with `NoLeader`
    open_writes: Final = 0
    connection_failure: Final = None

    def __init__(self, committer: LeaderCommitter, election_driver: ElectionDriver, state: AppliedState) -> None:
        self._committer = committer
        self._election_driver = election_driver
        self._state = state
        self._early_writes: list[PendingWrite] = []

    @property
    def is_stalled(self) -> bool:
        """See `Leader`."""
        return self._election_driver.is_stalled()

    def write(self, pending: PendingWrite) -> None:
        """See `Leader`."""
        if self._committer.term is None and self._election_driver.view.role is Role.CANDIDATE:
            loop = asyncio.get_running_loop()
            if pending.deadline > loop.time() + EARLY_WRITE_SECONDS:
                if not self._early_writes:
                    loop.call_later(EARLY_WRITE_SECONDS, self.submit_early_writes)
                self._early_writes.append(pending)
                return
        self._submit(pending)

    def submit_early_writes(self) -> None:
        """Pass the writes that have waited for this replica's term to the committer, which may refuse them."""
        writes, self._early_writes = self._early_writes, []
        for pending in writes:
            self._submit(pending)

    def _submit(self, pending: PendingWrite) -> None:
        self._state.load.book_to(WRITES)
        if self._state.are_writes_stopped and (error := find_stop_error(self._state, pending.transaction)):
            pending.fail_attempt(error)
        else:
            self._committer.queue.submit(pending)

    async def read_index(self) -> Offset | None:
        """See `Leader`. If the read lease has ended, a heartbeat renews it first.

        The lease must hold when the read arrives, and may have ended when the answer is sent. So a batch that was sent
        after the arrival is enough, even if its acknowledgement takes longer than a read lease.

        No client has seen this batch before the read arrived, so the index need not include it (Ongaro, section 6.4).
        On a far log it is left out, which saves a follower a round trip. After a change of the term, the earlier index
        may lack the writes of another leader.
        """
        self._state.load.book_to(WRITES)
        driver = self._election_driver
        if not driver.long_lease_holds():
            return None
        arrived_at, term = driver.now(), self._committer.term
        await self._wait_for_batch_in_flight()
        index = self._find_read_index()
        if not driver.read_lease_holds(arrived_at):
            await self._renew_lease()
            if not driver.is_log_far or self._committer.term != term:
                index = self._find_read_index()
        return index if driver.read_lease_holds(arrived_at) else None

    async def _wait_for_batch_in_flight(self) -> None:
        if self._committer.in_flight is not None:
            await asyncio.wait([self._committer.in_flight])

    async def _renew_lease(self) -> None:
        """Wait for the end of the next batch, which is a heartbeat if need be. All reads that wait share it."""
        term = self._committer.term
        if term is None:
            return
        if self._committer.in_flight is not None:  # it was sent after the read had arrived
            await self._wait_for_batch_in_flight()
            return
        self._committer.send_heartbeat(term)
        next_offset = self._find_read_index() + 1
        with contextlib.suppress(ReplicaError):
            await self._state.offset_waiters.wait(next_offset, timeout_seconds=self._committer.append_timeout_seconds)
            await self._wait_for_batch_in_flight()  # the reader may be faster than the acknowledgement

    def is_latest(self) -> bool:
        """Return whether the map has every write that any client may have seen.

        The result is False without a valid read lease. It is also False while a batch is in flight, because other
        replicas may show the batch already.
        """
        if self._committer.in_flight is not None or not self._election_driver.read_lease_holds():
            return False
        return self._find_read_index() < self._state.position

    def _find_read_index(self) -> Offset:
        return max(Offset(self._state.position - 1), self._committer.committed_offset)

    async def holds_term(self, term: Term) -> bool:
        """See `Leader`."""
        return self._election_driver.holds_term(term)

    async def hand_over(self, term: Term) -> bool:
        """See `Leader`."""
        return await self._election_driver.hand_over(term)

    def retire(self) -> Sequence[PendingWrite]:
        """See `Leader`. The committer itself ends its writes."""
        return ()

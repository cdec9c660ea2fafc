"""This replica as the leader. Its own write router and its peers send their requests here."""

import asyncio
from collections.abc import Sequence
from typing import Final

from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.records import Offset
from sharedlogkv_replica.replication.applied_state import AppliedState
from sharedlogkv_replica.replication.committer import Committer
from sharedlogkv_replica.replication.election_driver import ElectionDriver
from sharedlogkv_replica.replication.pending_write import PendingWrite


class LocalLeader:
    """Implements `Leader` with the committer and the election driver of this replica."""

    is_ready: Final = True  # while this replica does not lead, writes end with `NoLeader`
    open_writes: Final = 0
    connection_failure: Final = None

    def __init__(self, committer: Committer, election_driver: ElectionDriver, state: AppliedState) -> None:
        self._committer = committer
        self._election_driver = election_driver
        self._state = state

    def write(self, pending: PendingWrite) -> None:
        """See `Leader`."""
        self._committer.queue.submit(pending)

    async def read_index(self) -> Offset | None:
        """See `Leader`."""
        if self._election_driver.lease_holds() and self._committer.in_flight is not None:
            await asyncio.wait([self._committer.in_flight])
        return self._find_read_index()

    def is_latest(self) -> bool:
        """Return whether the map has every write that any client may have seen.

        The result is False without a valid lease. It is also False while a batch is in flight, because other replicas
        may show the batch already.
        """
        if self._committer.in_flight is not None:
            return False
        read_index = self._find_read_index()
        return read_index is not None and read_index < self._state.position

    def _find_read_index(self) -> Offset | None:
        if not self._election_driver.lease_holds():
            return None
        return max(Offset(self._state.position - 1), self._committer.committed_offset)

    async def holds_term(self, term: Term) -> bool:
        """See `Leader`."""
        return self._election_driver.holds_term(term)

    def retire(self) -> Sequence[PendingWrite]:
        """See `Leader`. The committer itself ends its writes."""
        return ()

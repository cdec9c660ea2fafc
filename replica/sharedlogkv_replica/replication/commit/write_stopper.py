"""Stops the writes of a store that moves to another log, so that its last backup lacks none.

A request holds on its replica at once, also without a log. A `WriteStop` in the log then holds on all replicas.
"""

import asyncio
import contextlib
from typing import Final

from sharedlogkv_replica.core.control_records import WriteStop, WriteStopEnd
from sharedlogkv_replica.core.writes.stop_errors import StoreLeft, WriteAfterSwitch, WritesStopped
from sharedlogkv_replica.core.writes.transactions import (
    DescribeLease,
    KeepLeaseAlive,
    ReadLeaseTtl,
    Transaction,
    is_read_only,
)
from sharedlogkv_replica.errors import ReplicaError
from sharedlogkv_replica.replication.commit.committer import Committer
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.state.applied_state import AppliedState

RETRY_SECONDS: Final = 0.25

STOPPED: Final = "the writes are stopped for a move or a rescue; if none runs, end this with POST /writes/resume"


def find_stop_error(state: AppliedState, transaction: Transaction) -> ReplicaError | None:
    """Return the error for a write during a stop; None otherwise. Keepalives go on, so that leases survive it."""
    if not state.are_writes_stopped:
        return None
    if state.ownership.successor is not None:
        return (StoreLeft if is_read_only(transaction) else WriteAfterSwitch)(f"{state.ownership.refusal}")
    operations = (*transaction.then, *transaction.otherwise)
    if all(isinstance(operation, (KeepLeaseAlive, DescribeLease, ReadLeaseTtl)) for operation in operations):
        return None
    return WritesStopped(f"{STOPPED}; nothing was written")


class WriteStopper:
    """Takes the requests of one replica. `committer` has its writes, and `barrier_committer` appends the records."""

    def __init__(self, state: AppliedState, committer: Committer, barrier_committer: PlainCommitter) -> None:
        self._state = state
        self._committer = committer
        self._barrier_committer = barrier_committer
        self._is_pending = asyncio.Event()

    @property
    def status(self) -> str:
        """The field `writes` of `/status`."""
        if not self._state.are_writes_stopped:
            return "Accepted"
        return "Stopping" if self._committer.has_open_writes else "Stopped"

    @property
    def is_pending(self) -> bool:
        """True until the map has the record of the last request."""
        return self._is_pending.is_set()

    def request(self, *, stops: bool) -> None:
        """Stop or resume the writes."""
        self._state.request_stop(stops=stops)
        self._is_pending.set()

    async def run(self) -> None:
        """Bring each request into the log, until cancelled."""
        state = self._state
        while True:
            await self._is_pending.wait()
            if state.ownership.successor is not None:  # a take-over shall find no old request
                self._is_pending.clear()
            elif state.follows_log and state.ownership.may_write and state.log_id is not None and not state.is_leaving:
                stops = state.is_stop_requested
                with contextlib.suppress(ReplicaError):
                    record = WriteStop(state.log_id) if stops else WriteStopEnd()
                    offset = await self._barrier_committer.append_records([record])
                    await state.offset_waiters.wait(
                        offset, timeout_seconds=self._barrier_committer.barrier_timeout_seconds
                    )
                    if stops == state.is_stop_requested:
                        state.request_stop(stops=False)  # from now on, any replica can end the stop
                        self._is_pending.clear()
                    continue
            await asyncio.sleep(RETRY_SECONDS)

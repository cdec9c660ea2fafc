"""The switch of a move (ADR 60): appends the ownership record that names the store's successor.

| case | append | after an unknown outcome |
|---|---|---|
| `Leader` | a batch of the leader | the term ends, and the next term shows the outcome |
| `Leaderless` | plain, once the map has the stop and all records | repeated until the log takes it |
| the operator has decided | plain, after this replica has left | the same |

`AppliedState.is_leaving` keeps the writes stopped while the outcome is open. Without a leader there is no fence, so
only this replica holds back a resume. The operator must not ask another replica to resume before this one accepts
writes.
"""

import asyncio
import contextlib
from typing import Final

from sharedlogkv.api.status import Successor
from sharedlogkv_replica.core.control_records import Ownership
from sharedlogkv_replica.errors import LogUnavailable, OutcomeUnknown, ReplicaError, RestoreRefused, WaitTimeout
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.commit.committer import Committer
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.commit.write_stopper import WriteStopper
from sharedlogkv_replica.replication.state.applied_state import AppliedState
from sharedlogkv_replica.replication.state.content import describe_content

RETRY_SECONDS: Final = 1.0
POLL_SECONDS: Final = 0.005


class Switch:
    """Leaves the log for one replica. Caller's duty: run `run()` in one supervised task."""

    def __init__(
        self, log: SharedLog, state: AppliedState, stopper: WriteStopper, committer: Committer, plain: PlainCommitter
    ) -> None:
        self._log = log
        self._state = state
        self._stopper = stopper
        self._committer = committer
        self._plain = plain
        self._owed: asyncio.Queue[Successor] = asyncio.Queue()

    async def leave(self, successor: Successor, *, content: str | None, is_decided: bool) -> None:
        """Switch the store to `successor`. A repetition changes nothing.

        Args:
            successor: the log that has the store from now on.
            content: the store leaves only if `describe_content` returns this; None accepts any content.
            is_decided: True to leave at once and without conditions. The record follows when the log takes it.

        Raises:
            RestoreRefused: the writes are not stopped, the content differs, or the store has another successor.
            NotReady, NoLeader, LogUnavailable, LogRefused: this request has written nothing.
            OutcomeUnknown: the record may be in the log, or may still be written.
        """
        ownership = self._state.ownership
        if ownership.successor is None and is_decided:
            ownership.leave(successor)
            self._state.check_owner()
            self._owed.put_nowait(successor)
        elif ownership.successor is None:
            await self._append(successor, content)
        if (known := ownership.successor) is not None and known.topic_id != successor.topic_id:
            raise RestoreRefused(f"the store has already moved to {known}")

    async def _append(self, successor: Successor, content: str | None) -> None:
        """Append the record, and return when the map has applied it."""
        state = self._state
        try:
            async with asyncio.timeout(self._plain.barrier_timeout_seconds):
                if isinstance(self._committer, LeaderCommitter):
                    await self._committer.append_switch(lambda: self._build_record(successor, content))
                elif not state.is_leaving:
                    await self._begin_without_leader(successor, content)
                while state.ownership.successor is None:  # noqa: ASYNC110 # no event tells it
                    await asyncio.sleep(POLL_SECONDS)
        except (TimeoutError, WaitTimeout):
            raise OutcomeUnknown("the log has not confirmed the switch in time; repeat the request") from None

    async def _begin_without_leader(self, successor: Successor, content: str | None) -> None:
        offset = await self._plain.barrier()
        await self._state.offset_waiters.wait(offset, timeout_seconds=self._plain.barrier_timeout_seconds)
        if self._stopper.is_pending or self._stopper.status == "Stopping":
            raise LogUnavailable("a write, a stop or a resume is on its way to the log; repeat the request")
        self._require_unchanged(content)
        self._state.set_leaving(is_leaving=True)
        self._owed.put_nowait(successor)

    def _build_record(self, successor: Successor, content: str | None) -> Ownership:
        self._require_unchanged(content)
        return self._state.ownership.build_switch(successor)

    def _require_unchanged(self, content: str | None) -> None:
        state = self._state
        if not state.are_writes_stopped:
            raise RestoreRefused("the writes are not stopped, so the store stays in its topic")
        if content is not None and content != (present := describe_content(state)):
            raise RestoreRefused(f"the store has the content {present}, not {content}, so it stays in its topic")

    async def run(self) -> None:
        """Append each owed record without a claim, as soon as the log takes it. Run until cancelled."""
        while True:
            successor = await self._owed.get()
            while not await self._try_append(successor):  # noqa: ASYNC110 # each attempt asks the log
                await asyncio.sleep(RETRY_SECONDS)

    async def _try_append(self, successor: Successor) -> bool:
        """Return True once the log has the record, or belongs to another store."""
        state = self._state
        if state.has_map and state.ownership.is_closed_by_record:
            return True
        with contextlib.suppress(ReplicaError):
            # The successor may have the name of a lost log, and must never get this record.
            if state.has_map and await self._log.identify() == state.log_id:
                await self._plain.append_records([state.ownership.build_switch(successor)])
                return True
        return False

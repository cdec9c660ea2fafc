"""The writes that were sent to a leader on another replica, from the request until its response or its deadline."""

import asyncio
from typing import Final, final

from sharedlogkv_replica.aio.deadlines import Deadlines
from sharedlogkv_replica.core.writes.transactions import WriteResult
from sharedlogkv_replica.errors import NoLeader, OutcomeUnknown, RecordTooLarge, ReplicaError
from sharedlogkv_replica.peers.client_connection import PeerClientConnection
from sharedlogkv_replica.peers.counters import PeerCounters
from sharedlogkv_replica.peers.messages import PeerResponse, WriteRequest
from sharedlogkv_replica.peers.responses import result_of
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite

LEADER_TIMEOUT_SHARE: Final = 0.9
"""Share of the time until a write's deadline that the leader may use. Then its answer arrives before the deadline. Only
the leader knows whether the write was sent to the log."""


@final
class ForwardedWrites:
    """The unanswered writes to one leader, across all connections to it. `len` counts them."""

    def __init__(self, counters: PeerCounters) -> None:
        self._counters = counters
        self._loop = asyncio.get_running_loop()
        self._unanswered: Deadlines[PendingWrite] = Deadlines(_expire)

    def __len__(self) -> int:
        return len(self._unanswered)

    def send(self, pending: PendingWrite, connection: PeerClientConnection) -> None:
        """Send a write on a connection that is ready."""
        size, limit = pending.size_bytes, connection.request_limit_bytes
        if size > limit:
            pending.fail_attempt(RecordTooLarge(f"a write of about {size} bytes exceeds the {limit} of the leader"))
            return
        left_seconds = pending.deadline - self._loop.time()
        request = WriteRequest(pending.transaction, max(0.001, left_seconds * LEADER_TIMEOUT_SHARE))
        self._unanswered.add(pending)
        self._counters.writes += 1

        def end(response: PeerResponse | None, *, was_sent: bool) -> None:
            self._end(pending, response, was_sent=was_sent)

        connection.send(request, end, size_bytes=size)

    def take_repeatable(self) -> list[PendingWrite]:
        """Remove and return the writes that are safe to send to another leader. Later responses are ignored."""
        repeatable = [pending for pending in self._unanswered if pending.is_repeatable]
        for pending in repeatable:
            self._unanswered.discard(pending)
        return repeatable

    def _end(self, pending: PendingWrite, response: PeerResponse | None, *, was_sent: bool) -> None:
        if not self._unanswered.discard(pending):  # its deadline has come, or the next leader has it
            return
        result: WriteResult | ReplicaError
        if response is not None:
            result = result_of(response)
        elif was_sent:
            result = OutcomeUnknown("the connection to the leader was lost while the write was on its way")
        else:
            result = NoLeader("the connection to the leader was lost before the write was sent")
        if isinstance(result, ReplicaError):
            pending.fail_attempt(result)
        elif not pending.done():
            pending.set_result(result)


def _expire(pending: PendingWrite) -> None:
    pending.fail_attempt(OutcomeUnknown("the leader did not answer before the deadline; the write may be in the log"))

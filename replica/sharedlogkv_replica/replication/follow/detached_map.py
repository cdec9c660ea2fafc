"""Keeps a map that can't follow the log any more, and opens the log again for its audits (ADR 41)."""

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.core.repair.evidence import Detachment
from sharedlogkv_replica.errors import LogRefused, LogReplaced, LogTruncated, LogUnavailable, ReplicaError
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.follow.map_size_guard import MapNearLimit, MemoryTooLow
from sharedlogkv_replica.replication.follow.record_gate import RecordGate
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

CHECK_SECONDS: Final = 1.0

_DETACHMENTS: Final[dict[type[ReplicaError], Detachment]] = {
    LogTruncated: Detachment.RECORDS,
    LogReplaced: Detachment.TOPIC,
    LogRefused: Detachment.TOPIC,
    MapNearLimit: Detachment.MEMORY,
    MemoryTooLow: Detachment.MEMORY,
}


class DetachedMap:
    """The time between the end of a follower's run and the drop or the return of its map.

    Args:
        log: the log.
        state: has the map.
        gate: has the records that the run has held back.
        check_id: raises `LogReplaced` unless it gets the id of the map's log.

    Attributes:
        cause: the last error that keeps the map from following the log; None unless it is detached.
    """

    def __init__(
        self, log: SharedLog, state: AppliedState, gate: RecordGate, check_id: Callable[[str | None], None]
    ) -> None:
        self._log = log
        self._state = state
        self._gate = gate
        self._check_id = check_id
        self._wake = asyncio.Event()
        self.cause: ReplicaError | None = None

    def detach(self, cause: ReplicaError) -> None:
        """Detach the map, or note another cause."""
        detachment = _DETACHMENTS.get(type(cause), Detachment.RECORDS)
        if detachment is not self._state.evidence.detachment:
            logger.warning("keeping the map, which no longer follows the log", extra={"detail": str(cause)})
        self.cause = cause
        self._gate.held.clear()
        self._state.detach(detachment, cause, acknowledged_end=self._log.acknowledged_end)

    def end(self) -> None:
        """Note that the map is dropped, or follows the log again."""
        self.cause = None
        self._wake.set()

    async def watch_log(self, on_alive: Callable[[], None]) -> None:
        """Keep `AppliedState.is_log_open` up to date until `end`. Calls `on_alive` often."""
        while self.cause is not None:
            on_alive()
            self._wake.clear()
            try:
                with contextlib.suppress(LogUnavailable):
                    await self._check_log()
            except (LogRefused, LogReplaced, LogTruncated) as error:
                if self._state.evidence.detachment is not None:  # otherwise the map is no longer detached
                    self.detach(error)
            await idle.sleep(CHECK_SECONDS, wake=self._wake)

    async def _check_log(self) -> None:
        state = self._state
        if state.is_log_open:
            self._check_id(await self._log.identify())
            return
        self._check_id((await self._log.open()).log_id)
        state.lost.check_end(await self._log.end())
        if state.evidence.detachment is Detachment.TOPIC:  # it is back, perhaps without some records
            state.evidence.detachment = Detachment.RECORDS
        state.is_log_open = True
        state.judge()
        self._gate.signal_loss()

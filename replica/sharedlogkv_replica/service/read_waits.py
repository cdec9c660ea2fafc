"""The waits of reads at each consistency level: carries out the decisions of `core.reads.read_consistency`.

A read is answered now, waits for the revision of its token, first asks how far the map must get, or is refused. A
waiting read is one future without a task (replication/state/waiters.py). Concurrent reads share their requests
(replication/state/singleflight.py).
"""

import asyncio
import functools
from dataclasses import dataclass
from typing import Final, assert_never

from sharedlogkv_replica.aio.completion import wait_for_both
from sharedlogkv_replica.core.reads.read_consistency import (
    AnswerNow,
    AskLogEnd,
    AskReadIndex,
    ConsistencyLevel,
    ForeignToken,
    NoReadIndex,
    ReadContext,
    WaitFor,
    decide,
)
from sharedlogkv_replica.core.reads.token import Token
from sharedlogkv_replica.core.records import Offset, Revision
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import ConsistencyUnavailable, OutcomeUnknown, TokenOfAnotherLog, WaitTimeout
from sharedlogkv_replica.replication.replica import Replica
from sharedlogkv_replica.replication.state.singleflight import Singleflight

LATE_READ_INDEXES: Final = 20
"""Limit of the late requests for a read index. They cost little, because they share the batches that they wait for."""


@dataclass(frozen=True, slots=True)
class ReadOptions:
    """Requirements of one read, or the defaults for all reads.

    Attributes:
        timeout_seconds: longest wait.
        level: the consistency level.
        max_lag_ms: the greatest lag that a bounded read accepts. Other reads ignore it.
        is_patient: True to wait out an outage of the log, instead of failing as soon as it is known.
    """

    timeout_seconds: float
    level: ConsistencyLevel = ConsistencyLevel.EVENTUAL
    max_lag_ms: int = 1000
    is_patient: bool = False


class ReadWaits:
    """Lets the reads of one replica wait until the map is current enough.

    Args:
        replica: the replica whose map is read.
        timeout_seconds: longest time of a request for an offset, which many reads share.
    """

    def __init__(self, replica: Replica, *, timeout_seconds: float) -> None:
        self._replica = replica
        self._timeout_seconds = timeout_seconds
        waiters = replica.state.offset_waiters
        last_offset = functools.partial(replica.last_offset, timeout_seconds=timeout_seconds)
        self._read_index_singleflight = Singleflight(self._ask_read_index, waiters, late_limit=LATE_READ_INDEXES)
        self._log_end_singleflight = Singleflight(last_offset, waiters)

    def begin(self, token: Token | None, options: ReadOptions) -> "asyncio.Future[None] | None":
        """Return None if the map can answer the read now, otherwise a future that ends when it can.

        After the wait, call `Replica.require_ready`, because the map may have been dropped meanwhile. The future's
        errors:
            WaitTimeout: the map did not get far enough in time.
            LogUnavailable, LogRefused: the log did not tell how far the map must get.
            LogReplaced, LogTruncated: the map was dropped.

        Args:
            token: the map must contain everything up to this token.
            options: the other requirements.

        Raises:
            TokenOfAnotherLog: the map can never contain the token.
            ConsistencyUnavailable: this replica does not support the consistency level.
            StoreLeft: only the replicas of the store's next log can answer.
        """
        context = self._read_context(options.level)
        decision = decide(options.level, token, context=context, max_lag_ms=options.max_lag_ms)
        if options.level is not ConsistencyLevel.EVENTUAL or not isinstance(decision, AnswerNow):
            self._replica.state.require_not_left()
        match decision:
            case AnswerNow():
                return None
            case WaitFor(revision):
                return self._replica.wait_revision(revision, timeout_seconds=options.timeout_seconds)
            case AskLogEnd(revision):
                return self._join(self._log_end_singleflight, revision, options)
            case AskReadIndex(revision):
                return self._join(self._read_index_singleflight, revision, options)
            case ForeignToken(token=foreign):
                raise TokenOfAnotherLog(foreign.log_id, context.log_id)
            case NoReadIndex():
                raise ConsistencyUnavailable(
                    "a linearizable read may have to append to the log, and this replica is ReadOnly; use bounded "
                    "or eventual"
                )
            case _:
                assert_never(decision)

    def _join(
        self, singleflight: Singleflight, revision: Revision | None, options: ReadOptions
    ) -> "asyncio.Future[None]":
        """Wait for the answer of a shared request, and at the same time for `revision`, if there is one."""
        timeout_seconds = options.timeout_seconds
        wait = singleflight.join(timeout_seconds=timeout_seconds, is_patient=options.is_patient)
        if revision is None:
            return wait
        return wait_for_both(wait, self._replica.wait_revision(revision, timeout_seconds=timeout_seconds))

    def _read_context(self, level: ConsistencyLevel) -> ReadContext:
        """Return the state of this replica that a decision on a read at `level` needs."""
        replica = self._replica
        return ReadContext(
            replica.state.parts.find_token_id(replica.log_id),
            replica.revision,
            staleness_ms=replica.state.staleness_ms() if level is ConsistencyLevel.BOUNDED else None,
            is_latest=level is ConsistencyLevel.LINEARIZABLE and replica.is_latest(),
            can_append=replica.write_mode is not WriteMode.READ_ONLY,
        )

    async def _ask_read_index(self) -> Offset:
        self._replica.require_ready()  # patient reads must not wait for a replay
        try:
            return await self._replica.read_index(timeout_seconds=self._timeout_seconds)
        except OutcomeUnknown as error:  # of a barrier, which changes no data, so the client can retry
            raise WaitTimeout(str(error)) from error

"""The follower reads the log from its beginning, and applies every record to the map. It runs on the leader, too.

This module decides when records are read. `replayer.py` applies them until the map is complete, and `record_gate.py`
afterwards. `applied_state.py` holds the result.

A run of the follower has these steps. If the map is dropped, the next run begins:

    open the log -> replay up to an end that the log had a moment ago -> sort -> Ready -> follow the log

Before its first map, a replica may load a peer's snapshot instead, and replay only the rest (`replication/start/`).

If the log belongs to another owner (`core/leadership/ownership.py`), the replica follows it, but does not become Ready.

A poll runs beside it. It asks the log for its end, and checks that the log was not replaced.

Records become visible in steps, so that reads only see states that the log went through (`core/reads/completeness.py`).

| event | next |
|---|---|
| the log is unreachable or refuses to be read, after the replay | reads are served, and the reader continues |
| the log announces a key that is not loaded, after the replay | the same, but watches end, and a leader resigns |
| the next records were deleted with the log's beginning, after the replay | the reader continues behind them |
| the log has its beginning again, and the map has skipped it | the run ends |
| too many records are held back (`held_batches.py`) | NotReady; a replay continues from the map's position |
| the log ends among repeated records of a copy | the map waits until the copy continues |
| a replay fails, or a snapshot turns out to be unusable | the run ends |
| a replay took longer than the log keeps deletions | the run ends; a second slow replay is accepted |
| the log is gone, or another one has its name (`LogReplaced`) | the run ends |
| the log has lost the next position (`LogTruncated`) | the run ends; see `core/lost_revisions.py` |
| offsets are missing after an outage longer than the log keeps deletions | the run ends, except for a last copy |
| the map is about to exceed the memory limit (`map_size_guard.py`) | the run ends |

When a run ends, an unfinished map is dropped. A map that was complete is *detached*: it stays, and answers `eventual`
reads. If an audit finds all its changes in the log, the next run goes on with it. Only `core/repair/rules.py` decides
whether it is dropped.

Reason for the rules about deletions: compaction removes a deletion once it is older than `delete.retention.ms`. A
reader that was behind for longer may never see the deletion, and would serve the deleted key forever (Kafka, "Log
Compaction").
"""

import asyncio
import collections
import contextlib
import functools
import logging
import math
from collections.abc import AsyncIterator, Callable
from typing import Final, Literal

from sharedlogkv.api import reasons
from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.aio.completion import fail
from sharedlogkv_replica.core.health.distance import Distance
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.records import Batch, Position
from sharedlogkv_replica.errors import (
    EncryptionKeyMissing,
    LogRefused,
    LogReplaced,
    LogTruncated,
    LogUnavailable,
    MapDiffers,
    ReplicaError,
    TopicEncrypted,
    TopicNotEncrypted,
)
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.follow.detached_map import DetachedMap
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.follow.map_size_guard import (
    RELEASE_SECONDS,
    MapNearLimit,
    MapSizeGuard,
    MemoryTooLow,
)
from sharedlogkv_replica.replication.follow.open_transaction import OpenTransaction
from sharedlogkv_replica.replication.follow.record_gate import RecordGate
from sharedlogkv_replica.replication.follow.replay import Replay, release_map
from sharedlogkv_replica.replication.follow.replayer import Replayer
from sharedlogkv_replica.replication.start.exchange import Failure, StartFailed
from sharedlogkv_replica.replication.start.peer_start import PeerStart
from sharedlogkv_replica.replication.start.progress import StartProgress
from sharedlogkv_replica.replication.start.receiver import Receiver
from sharedlogkv_replica.replication.state.applied_state import AppliedState

logger = logging.getLogger(__name__)

POLL_SECONDS: Final = 1.0
"""Interval at which the log is asked for its end and its id. A replaced log is noticed after this interval and the time
of the answer. If the new log is shorter than the map, the next write notices it too
(replication/commit/in_flight.py)."""
TRUSTED_ID_SECONDS: Final = 2.0
"""Within this time after a poll or a record, no new log has grown as long as the old one. Later, a batch costs one
more question."""
UNTRUSTED_POLLS: Final = 10
"""So many of the last polls may have come after a loss, before the reader noticed it."""
MIN_POLL_SECONDS: Final = 0.05
"""Shortest interval, while records are held back until the end is known."""

REASONS_OF_ERRORS: Final[dict[type[ReplicaError], Reason]] = {
    LogUnavailable: Reason.LOG_UNAVAILABLE,
    LogReplaced: Reason.LOG_REPLACED,
    LogTruncated: Reason.LOG_TRUNCATED,
    LogRefused: Reason.LOG_REFUSED,
    EncryptionKeyMissing: Reason.ENCRYPTION_KEY_MISSING,
    TopicNotEncrypted: Reason.TOPIC_NOT_ENCRYPTED,
    TopicEncrypted: Reason.TOPIC_ENCRYPTED,
    MapDiffers: Reason.REPLAYING,
    MapNearLimit: Reason.REPLAYING,
    StartFailed: Reason.REPLAYING,
    MemoryTooLow: Reason.MEMORY_TOO_LOW,
}
RUN_ERRORS: Final = tuple(REASONS_OF_ERRORS)
"""Errors that end a run of the follower. Any other exception is a bug, and ends the process."""

URGENT_BATCHES: Final = 8
"""Number of batches that are applied before reads get a turn, while the map is behind. Otherwise it is one batch."""
READ_RECOVERY_SECONDS: Final = 5.0
"""After an error, reading works again once a record arrives, or if there is no further error for this time."""
FIRST_BACKOFF_SECONDS: Final = 0.2
LAST_BACKOFF_SECONDS: Final = 2.0
"""A longer pause would delay reads after the end of an outage: the map is ready, and falls behind meanwhile."""


class Follower:
    """Keeps the map up to date with the log.

    Attributes:
        standby_pace: lets the reader rest while the replica has no clients.
        state: the map, and everything else that the applied records determine.
        start: where the map has come from, or how far it is.
        starts: number of runs that have opened the log or resumed a map, except those after an unusable snapshot.
        distance: measured by the poll.
        open_transaction: a transaction of another program that keeps this replica from reading on.
        loss_found: set when `state.lost` has a pending loss; cleared by `loss_reporter.py`.
        on_reachable: called when an outage of the log has ended.
        is_urgent: True while the map is so far behind that records go before reads; set by `LoadShedder`.
        last_active_at: time of the last sign of activity (monotonic clock, seconds), for the liveness probe.
    """

    def __init__(
        self,
        log: SharedLog,
        state: AppliedState,
        *,
        is_read_only: bool,
        on_open: Callable[[LogDescription], None],
        log_monitor: LogMonitor,
        start: StartProgress,
        peer_start: PeerStart | None,
    ) -> None:
        """Create a follower of `log`.

        It accepts only the first log id that it sees. If the log is deleted and created again under the same name, it
        has another id, and is not followed.

        Args:
            log: the log to follow.
            state: gets the records.
            is_read_only: True if only other programs write to the log. Their open transactions do not delay the start.
            on_open: called with the log's description each time the log was opened.
            log_monitor: knows where the log begins.
            start: is kept up to date.
            peer_start: finds a snapshot; None if this replica always replays.
        """
        self._log = log
        self._memory = MapSizeGuard(state.meter, state.budget)
        self._gate = RecordGate(log, state, is_read_only=is_read_only, check_beginning=log_monitor.check_beginning)
        self._log_monitor = log_monitor
        log_monitor.on_beginning = self._note_beginning
        self._detached = DetachedMap(log, state, self._gate, self._check_id)
        self._replayer = Replayer(log, state, self._gate, self._memory, start)
        self._peer_start = peer_start
        self._start_failure: Failure | None = None  # that has ended the last run
        self._on_open = on_open
        self._pinned_id: str | None = None
        self._description: LogDescription  # of the log, when the map began
        self._identified_at = -math.inf
        self._polled_ms = collections.deque([clock.unix_ms()], UNTRUSTED_POLLS)
        self.standby_pace = log.standby_pace
        self.standby_pace.is_watched, state.load.on_client_work = state.is_watched, self.standby_pace.wake
        self.state = state
        self.start = start
        self.starts = 0
        self.distance = Distance()
        self.open_transaction = OpenTransaction(log)
        self.loss_found = self._gate.loss_found
        self.on_reachable: Callable[[], None] = lambda: None
        self.is_urgent = False
        self.last_active_at = clock.monotonic()
        self._outages: dict[str, float] = {}  # what fails ("read" or "query"), and since when (monotonic clock)
        self._read_failed_at = -math.inf

    @property
    def replay(self) -> Replay | None:
        """The replay of the current run, also after its end; None before it begins."""
        return self._replayer.replay

    @property
    def copy_problem(self) -> str:
        """See `RecordGate.copy_problem`."""
        return self._gate.copy_problem

    @property
    def key_problem(self) -> str:
        """See `Keyring.missing_problem`."""
        return "" if self._log.keyring is None else self._log.keyring.missing_problem

    @property
    def log_unavailable_seconds(self) -> float:
        """Seconds since reading the log or asking for its end began to fail; 0 while both work."""
        return clock.monotonic() - min(self._outages.values()) if self._outages else 0.0

    @property
    def quiet_seconds(self) -> float:
        """Seconds since this replica has read a record. While it is small, another program may write to the log."""
        return clock.monotonic() - self._gate.record_read_at

    @property
    def may_lack_deletions(self) -> bool:
        """True if the replay was so slow that it may have missed deletions."""
        return bool(self._replayer.time_check.problem)

    @property
    def may_need_replay(self) -> bool:
        """See `RecordGate.may_need_replay`."""
        return self._gate.may_need_replay

    @property
    def followed_until_ms(self) -> int:
        """The time until which the map has followed the log. Without heartbeats, only the polls tell it."""
        parts = self.state.parts
        return max(parts.last_record_ms, 0 if parts.revisions.is_numbered_by_leader else self._polled_ms[0])

    def attach_map(self) -> None:
        """Go on with the detached map at its position. Only the `Auditor` calls this. Raises `EncryptionKeyMissing`."""
        self._log.note_snapshot(self.state.store.own_records.newest.values())
        logger.info("the map follows the log again", extra={"position": self.state.position})
        self._detached.end()
        self.state.attach()
        self._gate.signal_loss()

    def drop_map(self, reason: str) -> None:
        """Drop the map within a few turns of the loop, and replay the log. Only the `Repairer` calls this."""
        if self._detached.cause is None:
            self.state.on_failure(MapDiffers(f"{reason}, so the replica reads the log again"))
        else:
            self._outages.pop("read", None)
            self._reset(self._detached.cause)

    def check_scanned(self, batch: Batch) -> None:
        """Look for a lost tail in a batch of an audit, so that the other replicas learn of it before the replay."""
        self.state.lost.check_batch(batch)
        self._gate.signal_loss()

    def warnings(self) -> dict[reasons.Reason, str]:
        """Return the problems of the log that need manual action: messages by reason."""
        outage, keyring = self._log.token_outage, self._log.keyring
        problems = {
            reasons.Reason.ENCRYPTION_KEY_MISSING: "" if keyring is None else keyring.problem,
            reasons.Reason.ENCRYPTION_KEY_PENDING: "" if keyring is None else keyring.delay_problem,
            reasons.Reason.RECORD_DISPLACED: self._gate.displacement_problem,
            reasons.Reason.WRITES_LOST: self.state.lost.describe(
                self.state.parts.revisions.revision, now_ms=clock.unix_ms()
            ),
            reasons.Reason.RECORD_LOST: self._gate.skip_problem,
            reasons.Reason.FORGED_RECORDS: self._gate.forgery_problem,
            reasons.Reason.DELETIONS_MAY_BE_MISSING: self._replayer.time_check.problem,
            reasons.Reason.TOKEN_UNAVAILABLE: ""
            if outage is None
            else f"there is no new access token for Kafka: {outage.cause}",
            reasons.Reason.FOREIGN_TRANSACTION: self.open_transaction.reason,
            reasons.Reason.COPY_INCOMPLETE: self.copy_problem,
            reasons.Reason.RECORDS_LEFT_OUT: self.state.store.left_out.problem,
        }
        return {reason: message for reason, message in problems.items() if message}

    def note_lost(self, revision: int) -> None:
        """Note that the log may lack the changes up to `revision`, which clients may know."""
        self.state.lost.note_lost(revision)
        self._gate.signal_loss()

    def lag_seconds(self, now_ms: int) -> float:
        """Return the lag in seconds at `now_ms` (milliseconds since the epoch).

        While the log does not answer, this is the largest lag that is possible.
        """
        is_lag_unknown = bool(self._outages) and self.state.has_map
        return (
            self.state.parts.lag.seconds_since_caught_up(now_ms)
            if is_lag_unknown
            else self.state.parts.lag.lag_seconds(now_ms)
        )

    async def run(self) -> None:
        """Follow the log until cancelled, one run after the other. Any exception is a bug."""
        backoff = FIRST_BACKOFF_SECONDS
        while True:
            self._note_active()
            await self._run_once()
            await self._detached.watch_log(self._note_active)
            if self._gate.has_had_map:  # it is attached again
                continue
            if self.replay is not None and self.replay.seconds is not None:
                backoff = FIRST_BACKOFF_SECONDS  # this run had finished its replay
            self._replayer.replay = None
            await release_map(self.state.store.garbage, self.state.meter)
            if self.state.readiness.reason is Reason.MEMORY_TOO_LOW:
                await self._memory.wait_for_retry(self._note_active)
            elif self._start_failure in (None, Failure.MEMORY):
                await asyncio.sleep(RELEASE_SECONDS if self.state.readiness.reason is Reason.REPLAYING else backoff)
            backoff = min(backoff * 2, LAST_BACKOFF_SECONDS)

    def _note_active(self) -> None:
        self.last_active_at = clock.monotonic()

    async def _run_once(self) -> None:
        """Follow the log until an error of the log, then detach or drop the map."""
        is_counted, self._start_failure = self._start_failure is None, None
        if not self._gate.has_had_map and not await self._open_log():
            return
        self.starts += is_counted
        poll = asyncio.create_task(self._poll_log(), name="log-poll")
        follow = asyncio.create_task(self._follow(self._description), name="log-follow")
        # `ask_end` applies held records in the task of its caller, which may be a request that survives an exception.
        failed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.state.on_failure = functools.partial(fail, failed)
        self.state.judge()  # repeats a drop that has come between two runs
        try:
            done, _ = await asyncio.wait({poll, follow, failed}, return_when=asyncio.FIRST_COMPLETED)
            failures = [task.exception() for task in (poll, follow, failed) if task in done]
            for failure in failures:
                if isinstance(failure, RUN_ERRORS):  # before the tasks are cancelled: closing a reader may take a while
                    self._end_run(failure)
                    break
        finally:
            for task in (poll, follow):
                task.cancel()
            await asyncio.gather(poll, follow, return_exceptions=True)
            if self._peer_start is not None:
                self._peer_start.close()
        for failure in failures:
            if failure is not None and not isinstance(failure, RUN_ERRORS):
                raise failure

    async def _open_log(self) -> bool:
        """Open the log for a new map. Return False if this fails."""
        try:
            self._description = description = await self._log.open()
            self._check_id(description.log_id)
        except RUN_ERRORS as error:
            self._reset(error)
            return False
        self.state.log_id = description.log_id
        self.state.ownership.begin(description.log_id)
        self._on_open(description)
        return True

    def _note_beginning(self) -> None:
        evidence = self.state.evidence
        if self.state.is_log_open:  # otherwise it may be the beginning of another log
            evidence.note_beginning(is_lost=self._log_monitor.has_lost_read_records)
            evidence.has_missed_beginning = self._log_monitor.has_replay_missed_beginning
            self.state.judge()

    def _end_run(self, error: ReplicaError) -> None:
        if self._gate.has_had_map and not isinstance(error, MapDiffers):
            self._outages.setdefault("read", clock.monotonic())
            self._detached.detach(error)
        else:
            self._reset(error)

    def _reset(self, error: ReplicaError) -> None:
        """Drop the map and become NotReady, because the map may no longer match the log."""
        error = self._fail_peer_start(error)
        reason = REASONS_OF_ERRORS[type(error)]
        readiness = Readiness(False, reason, str(error))
        is_repeated = readiness == self.state.readiness  # another attempt has failed in the same way
        if not is_repeated and not isinstance(error, StartFailed):
            logger.warning("stopped following the log", extra={"reason": reason.value, "detail": str(error)})
        self._detached.end()
        self._gate.end_run()
        self.start.map_dropped()
        self.state.drop_map(readiness, error, acknowledged_end=self._log.acknowledged_end)

    def _fail_peer_start(self, error: ReplicaError) -> ReplicaError:
        """End the start from a peer, if one runs. Return the error that people shall see.

        While a snapshot is not verified, its size and its position say nothing about the log.
        """
        if self._peer_start is None or self._peer_start.receiver is None or self._gate.has_had_map:
            return error
        kind = Failure.MEMORY if isinstance(error, MapNearLimit) else Failure.LOG
        failed = error if isinstance(error, StartFailed) else StartFailed(kind, str(error))
        self._peer_start.fail(failed)
        if not isinstance(error, (StartFailed, MapNearLimit, LogTruncated)):
            return error
        self._start_failure = failed.failure
        return failed

    def _check_id(self, log_id: str | None) -> None:
        """Remember the first log id, and accept no other id afterwards.

        Raises:
            LogReplaced: the log is gone, or another log has its name.
        """
        if log_id is None:
            raise LogReplaced(f"the log {self._pinned_id} is gone")
        self._identified_at = clock.monotonic()
        if self._pinned_id is None:
            self._pinned_id = log_id
        elif self._pinned_id != log_id:
            raise LogReplaced(
                f"the log has the id {log_id}, but {self._pinned_id} was expected: it was deleted and created again; "
                "the replica serves nothing from it"
            )

    def _may_be_other_log(self, batch: Batch) -> bool:
        """Return whether the reader may have found a new log of this name before the poll. It would spoil the map."""
        silent_seconds = clock.monotonic() - max(self._identified_at, self._gate.record_read_at)
        return bool(batch.records) and silent_seconds > TRUSTED_ID_SECONDS

    async def _follow(self, description: LogDescription) -> None:
        """Replay the log, become Ready, and apply new records, until an error of the log ends this run.

        After the replay, reading is repeated if it fails with `LogUnavailable` or `LogRefused`.
        """
        receiver = None if self._gate.has_had_map else await self._begin_map(description)
        backoff = FIRST_BACKOFF_SECONDS
        while True:
            try:
                position = self.state.position if receiver is None else receiver.offer.position
                reading = self._log.read_remaining(position, may_skip=lambda: self._gate.has_had_map)
                async with contextlib.aclosing(reading) as batches:
                    if receiver is not None:
                        await self._start_from_peer(receiver, batches, description)
                        receiver = None
                    elif self.replay is not None and self.replay.seconds is None:
                        await self._replayer.run(batches, self.replay, description)
                    self.state.load.wait_for_batch()
                    consecutive_batches = 0
                    async for batch in batches:
                        if self._outages:
                            self._end_outage("read")
                        if self._may_be_other_log(batch):
                            self._check_id(await self._log.identify())
                        self.state.load.end_wait()  # not earlier: shedding reads would not hasten the log's answer
                        self._gate.hold(batch)
                        if self._gate.may_need_replay:
                            await self._gate.require_last_copy()
                        self._gate.show_held()
                        self._memory.check_growth(self.state.store.size_bytes)
                        if self._gate.held.is_full(self.state.budget.held_bytes):
                            await self._replayer.catch_up(batches, description)
                        backoff = FIRST_BACKOFF_SECONDS
                        consecutive_batches += 1
                        if not self.is_urgent or consecutive_batches >= URGENT_BATCHES:
                            consecutive_batches = 0
                            await asyncio.sleep(0)  # reads run between two batches
                        self.state.load.wait_for_batch()
                raise LogUnavailable("the log stopped delivering records; the replica opens it again")
            except (LogRefused, LogUnavailable) as error:
                if not self._gate.has_had_map:
                    raise
                # Reads go on after a revoked permission or a broken reader. The map is still a prefix of the log, its
                # lag is visible, and the poll ends this run if the log is replaced.
                self._read_failed_at = clock.monotonic()
                self._begin_outage("read", error)
                self._gate.drop_held()
                if isinstance(error, EncryptionKeyMissing):  # other replicas have the events
                    self.state.recorder.watches.map_lost()
            await asyncio.sleep(backoff)
            backoff = min(backoff * 2, LAST_BACKOFF_SECONDS)

    async def _begin_map(self, description: LogDescription) -> Receiver | None:
        """Return the receiver of a peer's snapshot, or else prepare a replay."""
        self._gate.begin_run(description)
        end = await self.ask_end()
        await self._log_monitor.check_beginning()
        receiver = None if self._peer_start is None else await self._peer_start.find_snapshot(end)
        if receiver is None:
            await self._replayer.prepare()
        return receiver

    async def _start_from_peer(
        self, receiver: Receiver, batches: AsyncIterator[Batch], description: LogDescription
    ) -> None:
        """Load the snapshot, apply the `batches` after it, and become Ready. Raises `StartFailed`, or as a replay."""
        assert self._peer_start is not None, "there is a receiver"
        async with receiver.receive(batches) as tail:
            self._log.note_snapshot(self.state.store.own_records.newest.values())
            await self._replayer.run_tail(tail, description, is_verified=receiver.is_verified)
        self._peer_start.succeed()

    async def ask_end(self) -> Position:
        """See `RecordGate.ask_end`."""
        return await self._gate.ask_end()

    async def _poll_log(self) -> None:
        """Ask the log for its end and its id at regular intervals.

        Raises:
            LogReplaced: the log is gone, or another log has its name.
            LogTruncated: the log has lost records, or records that the map has skipped are back.
        """
        while True:
            if self._log_monitor.has_unread_records:
                raise LogTruncated("the log has its oldest records again, and the map lacks some of them")
            self.last_active_at = asked_at = clock.monotonic()
            try:
                self._check_id(await self._log.identify())
                self.distance.note_answer(clock.monotonic() - asked_at)
                await self.open_transaction.check(self.state.completeness.position, await self.ask_end())
            except (LogRefused, LogUnavailable) as error:
                self._begin_outage("query", error)
                if clock.monotonic() > asked_at + POLL_SECONDS:  # a pause would hide the end of the outage
                    continue
            else:
                if self._gate.required_end >= self.state.position:
                    self._polled_ms.append(clock.unix_ms())
                self._end_outage("query")
                if asked_at - self._read_failed_at > READ_RECOVERY_SECONDS:
                    self._end_outage("read")
            self._gate.end_wanted.clear()
            earliest = clock.monotonic() + MIN_POLL_SECONDS
            await idle.sleep(POLL_SECONDS, wake=self._gate.end_wanted)
            if clock.monotonic() < earliest:
                await asyncio.sleep(earliest - clock.monotonic())

    def _begin_outage(self, failing: Literal["read", "query"], error: ReplicaError) -> None:
        if failing not in self._outages:
            self._outages[failing] = clock.monotonic()
            logger.warning("the log is unreachable", extra={"failing": failing, "detail": str(error)})
        if self.state.readiness.ready:
            self.state.readiness = Readiness(
                True, Reason.SERVING, f"serving what the map has; the log is out of reach: {error}"
            )

    def _end_outage(self, failing: Literal["read", "query"]) -> None:
        since = self._outages.pop(failing, None)
        if since is not None:
            seconds = round(clock.monotonic() - since, 1)
            logger.info("the log is reachable again", extra={"failing": failing, "seconds": seconds})
            self.on_reachable()
        if self.state.readiness.ready and not self._outages:
            self.state.readiness = Readiness(True, Reason.SERVING, "serving")

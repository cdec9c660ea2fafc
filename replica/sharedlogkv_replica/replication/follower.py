"""The follower reads the log from its beginning, and applies every record to the map. It runs on the leader, too.

A run of the follower has these steps. If the map is dropped, the next run begins:

    open the log -> replay up to an end that the log had a moment ago -> Ready -> follow the log

If the log belongs to another owner (`core/ownership.py`), the replica follows it, but does not become Ready.

A watch runs beside it. It asks the log for its end, and checks that the log was not replaced.

Records become visible in steps, so that reads only see states that the log went through (`core/completeness.py`).

| event | map | next |
|---|---|---|
| the log is unreachable or refuses to be read, after the replay | kept; reads are served | the reader continues |
| a replay fails with one of these errors | dropped | NotReady; the next run replays |
| another log has the name (`LogReplaced`) | dropped | NotReady until the original log is back |
| the next records were deleted with the log's beginning, after the replay | kept, as the only copy | reads on |
| the log has lost the next position in another way (`LogTruncated`) | dropped | replay |
| offsets are missing after an outage longer than the log keeps deletions | dropped, unless the only copy | replay |
| too many records are held back (`held_batches.py`) | kept | NotReady; a replay continues from the map's position |
| the map is about to exceed the memory limit | dropped | see `memory_guard.py` |
| the log ends among repeated records of a copy | kept, but not advanced | waits until the copy continues |
| a replay took longer than the log keeps deletions | dropped | another replay; a second slow one is accepted |

Reason for the rules about deletions: compaction removes a deletion once it is older than `delete.retention.ms`. A
reader that was behind for longer may never see the deletion, and would serve the deleted key forever (Kafka, "Log
Compaction").
"""

import asyncio
import contextlib
import logging
import math
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from typing import Final, Literal

from sharedlogkv_replica.core.checkpoint_epoch import CheckpointEpoch
from sharedlogkv_replica.core.completeness import MIN_COMPACTION_LAG_SECONDS, Completeness, Moment
from sharedlogkv_replica.core.control_records import LEADER_VERSION, Claim, ControlRecord, OffsetNumbering, Ownership
from sharedlogkv_replica.core.foreign_records import find_foreign
from sharedlogkv_replica.core.lag import Freshness, LagMeter
from sharedlogkv_replica.core.ownership import OwnershipTracker
from sharedlogkv_replica.core.readiness import Readiness, Reason
from sharedlogkv_replica.core.records import START, Batch, Entry, Offset, Position, records_from
from sharedlogkv_replica.core.revisions import RevisionTracker
from sharedlogkv_replica.core.store import Event, Store
from sharedlogkv_replica.core.transactions import Transaction, has_zero_byte_key
from sharedlogkv_replica.errors import (
    LogRefused,
    LogReplaced,
    LogTruncated,
    LogUnavailable,
    NoLeader,
    NotReady,
    ReplicaError,
)
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.held_batches import HeldBatches
from sharedlogkv_replica.replication.history_recorder import HistoryRecorder
from sharedlogkv_replica.replication.load import LoadMeter
from sharedlogkv_replica.replication.memory_guard import RELEASE_SECONDS, MapNearLimit, MemoryGuard, MemoryTooLow
from sharedlogkv_replica.replication.memory_meter import MemoryMeter
from sharedlogkv_replica.replication.open_transaction import OpenTransaction
from sharedlogkv_replica.replication.replay import Replay, ReplayTimeCheck, no_garbage_collection, release_map
from sharedlogkv_replica.replication.waiters import Waiters

logger = logging.getLogger(__name__)

WATCH_SECONDS: Final = 1.0
"""Interval at which the log is asked for its end and its id. A replaced log is noticed after this interval and the time
of the answer. If the new log is shorter than the map, the next write notices it too
(replication/committer.py)."""
MIN_WATCH_SECONDS: Final = 0.05
"""Shortest interval, while records are held back until the end is known."""

REASONS_OF_ERRORS: Final[dict[type[ReplicaError], Reason]] = {
    LogUnavailable: Reason.LOG_UNAVAILABLE,
    LogReplaced: Reason.LOG_REPLACED,
    LogTruncated: Reason.LOG_TRUNCATED,
    LogRefused: Reason.LOG_REFUSED,
    MapNearLimit: Reason.REPLAYING,
    MemoryTooLow: Reason.MEMORY_TOO_LOW,
}
RUN_ERRORS: Final = tuple(REASONS_OF_ERRORS)
"""Errors that end a run of the follower. Any other exception is a bug, and ends the process."""

PROGRESS_SECONDS: Final = 5.0
"""Interval of the log messages about the progress of a replay."""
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
        store: the map.
        recorder: keeps the history of the map, and serves watches.
        revisions: revision of the map.
        checkpoint_epoch: tells a new leader which checkpoints of leases it may use.
        ownership: owner of the log, and whether this replica may write to it.
        completeness: decides whether the records that were read may be shown.
        lag: how far the map is behind the log.
        freshness: the last time at which the map was complete.
        replay: the replay of the current run, also after its end; None before it begins.
        log_id: id of the log that is followed; None before it is known.
        has_map: True from the end of a replay until the map is dropped.
        readiness: whether clients may read the map, with the reason.
        offset_waiters: reads that wait for an offset.
        revision_waiters: reads that wait for a revision.
        records: number of records applied since the start of the process.
        foreign_records: number of records that another program has written since this replica is ready, although a
            leader counts the changes.
        starts: number of runs that could open the log.
        load: counters of the work, for autoscaling.
        open_transaction: a transaction of another program that keeps this replica from reading on.
        is_urgent: True while the map is so far behind that records go before reads; set by `LoadShedder`.
        last_active_at: time of the last sign of activity (monotonic clock, seconds), for the liveness probe.
    """

    def __init__(
        self,
        log: SharedLog,
        *,
        ownership: OwnershipTracker | None = None,
        is_read_only: bool = False,
        on_open: Callable[[LogDescription], None] = lambda _: None,
        is_only_copy: Callable[[], Awaitable[bool]] | None = None,
        memory: MemoryMeter | None = None,
        now: Callable[[], Moment] = lambda: Moment(time.monotonic(), time.time_ns() // 1_000_000),
    ) -> None:
        """Create a follower of `log`.

        It accepts only the first log id that it sees. If the log is deleted and created again under the same name, it
        has another id, and is not followed.

        Args:
            log: the log to follow.
            ownership: keeps track of the log's owner. By default, this replica belongs to a store without a name.
            is_read_only: True if only other programs write to the log. Their open transactions do not delay the start.
            on_open: called with the log's description each time the log was opened.
            is_only_copy: asks whether the log has lost records that the map has.
            memory: measures the memory. By default, the follower has a meter of its own.
            now: returns the time.
        """
        self._log = log
        self._is_read_only = is_read_only
        self._required_end = START  # the log's end; for a read-only replica, the last stable offset
        self._skipped_at_start = 0  # the log's count of skipped records when the current run began
        self._deleted_at_start = 0  # the same for offsets that were deleted before they were read
        self._has_had_map = False  # in the current run; unlike `has_map`, it stays True in `_catch_up`
        self._is_only_copy = is_only_copy
        self._keeps_only_copy = False  # True once this run has decided to keep a map that may lack deletions
        self._now = now
        self._memory = MemoryGuard(memory or MemoryMeter())
        self._on_open = on_open
        self._on_applied: Callable[[Sequence[tuple[Offset, ControlRecord]]], None] = lambda _: None
        self._on_lost: Callable[[], None] = lambda: None
        self._pinned_id: str | None = None
        self._leader_version = LEADER_VERSION  # of the newest claim
        self.store = Store()
        self.recorder = HistoryRecorder(self.store)
        self.revisions = RevisionTracker()
        self.checkpoint_epoch = CheckpointEpoch()
        self.ownership = ownership or OwnershipTracker("")
        self.offset_waiters = Waiters("offset", lambda: self.lag.position - 1)
        self.revision_waiters = Waiters("revision", lambda: self.revisions.revision)
        self.lag = LagMeter()
        self.freshness = Freshness()
        self.replay: Replay | None = None
        self.log_id: str | None = None
        self.has_map = False
        self.readiness = Readiness(False, Reason.STARTING, "the log is not open yet")
        self.records = 0
        self.foreign_records = 0
        self.starts = 0
        self.load = LoadMeter()
        self.open_transaction = OpenTransaction(log, lambda: now().monotonic)
        self.is_urgent = False
        self.last_active_at = time.monotonic()
        self._outages: dict[str, float] = {}  # what fails ("read" or "query"), and since when (monotonic clock)
        self._read_failed_at = -math.inf
        self._record_read_at = -math.inf
        self.completeness = Completeness(compaction_lag_seconds=0, tombstone_seconds=0)  # replaced by each run
        self._held = HeldBatches()
        self._end_wanted = asyncio.Event()  # makes the watch ask at once
        self._replay_time_check = ReplayTimeCheck()

    def subscribe(
        self,
        *,
        on_applied: Callable[[Sequence[tuple[Offset, ControlRecord]]], None],
        on_lost: Callable[[], None],
    ) -> None:
        """Set the callbacks; to be called before `run`.

        Args:
            on_applied: called after the map has applied records, with the control records among them.
            on_lost: called when the map is dropped.
        """
        self._on_applied = on_applied
        self._on_lost = on_lost

    @property
    def position(self) -> Position:
        """Position of the map, which has applied everything below it.

        The reader may be ahead, if records are held back, or behind, after `apply_own_batch`.
        """
        return self.lag.position

    @property
    def log_unavailable_seconds(self) -> float:
        """Seconds since reading the log or asking for its end began to fail; 0 while both work."""
        return time.monotonic() - min(self._outages.values()) if self._outages else 0.0

    @property
    def quiet_seconds(self) -> float:
        """Seconds since this replica has read a record. While it is small, another program may write to the log."""
        return self._now().monotonic - self._record_read_at

    @property
    def has_skipped_records(self) -> bool:
        """True if the map lacks records that were damaged, or that were deleted before this replica read them."""
        counters = self._log.counters
        is_damaged = counters.undecodable_records > self._skipped_at_start
        return is_damaged or counters.deleted_unread_offsets > self._deleted_at_start

    @property
    def copy_problem(self) -> str:
        """The reason why a copied log can't be used yet, and the remedy; empty if there is none."""
        offset = self.completeness.repeated_from
        if offset is None:
            return ""
        return f"the log is a copy that repeats older records from offset {offset} on; let the copying tool continue"

    def warnings(self) -> dict[str, str]:
        """Return the problems of the log that need manual action: messages by reason, the gravest first."""
        skipped = self._log.counters.undecodable_records - self._skipped_at_start
        lost = f"{skipped} damaged records were skipped, so keys may be outdated; repair the broker, restart the pod"
        problems = {
            "RecordLost": lost if skipped else "",
            "DeletionsMayBeMissing": self._replay_time_check.problem,
            "ForeignTransaction": self.open_transaction.reason,
            Reason.COPY_INCOMPLETE.value: self.copy_problem,
            "RecordsLeftOut": self.store.left_out.problem,
        }
        return {reason: message for reason, message in problems.items() if message}

    def find_leader_problem(self, transaction: Transaction) -> ReplicaError | None:
        """Return why the newest leader must not get `transaction`; None if it may.

        An earlier release lacks the keys that begin with a zero byte. It would check their conditions wrongly, and
        confirm deletions without a record.
        """
        if self._leader_version >= LEADER_VERSION:
            return None
        has_such_keys = any(True for _ in self.store.scan_keys(b"\x00", b"\x01"))
        if not has_zero_byte_key(transaction, counts_empty_prefix=has_such_keys):
            return None
        return NoLeader(
            "the leader runs an earlier release, which has no keys that begin with a zero byte; nothing was written; "
            "retry after the rollout"
        )

    def staleness_ms(self) -> int | None:
        """Return the maximum age in milliseconds of an acknowledged write that the map may lack. None if unknown."""
        return self.freshness.staleness_ms(self._now())

    def lag_seconds(self, now_ms: int) -> float:
        """Return the lag in seconds at `now_ms` (milliseconds since the epoch).

        While the log does not answer, this is the largest lag that is possible.
        """
        is_lag_unknown = bool(self._outages) and self.has_map
        return self.lag.seconds_since_caught_up(now_ms) if is_lag_unknown else self.lag.lag_seconds(now_ms)

    async def run(self) -> None:
        """Follow the log until cancelled, one run after the other. Any exception is a bug."""
        backoff = FIRST_BACKOFF_SECONDS
        while True:
            self._note_active()
            await self._run_once()
            if self.replay is not None and self.replay.seconds is not None:
                backoff = FIRST_BACKOFF_SECONDS  # this run had finished its replay
            self.replay = None
            await release_map(self.store.garbage)
            if self.readiness.reason is Reason.MEMORY_TOO_LOW:
                await self._memory.wait_for_retry(self._note_active)
            else:
                await asyncio.sleep(RELEASE_SECONDS if self.readiness.reason is Reason.REPLAYING else backoff)
            backoff = min(backoff * 2, LAST_BACKOFF_SECONDS)

    def _note_active(self) -> None:
        self.last_active_at = time.monotonic()

    async def _run_once(self) -> None:
        """Follow the log until an error of the log, then drop the map."""
        try:
            description = await self._log.open()
            self._check_id(description.log_id)
        except RUN_ERRORS as error:
            self._reset(error)
            return
        self.log_id = description.log_id
        self.ownership.begin(description.log_id)
        self._on_open(description)
        self.starts += 1
        watch = asyncio.create_task(self._watch(), name="log-watch")
        follow = asyncio.create_task(self._follow(description), name="log-follow")
        try:
            done, _ = await asyncio.wait({watch, follow}, return_when=asyncio.FIRST_COMPLETED)
            failures = [task.exception() for task in done]
            for failure in failures:
                if isinstance(failure, RUN_ERRORS):  # before the tasks are cancelled: closing a reader may take a while
                    self._reset(failure)
        finally:
            for task in (watch, follow):
                task.cancel()
            await asyncio.gather(watch, follow, return_exceptions=True)
        for failure in failures:
            if failure is not None and not isinstance(failure, RUN_ERRORS):
                raise failure

    def _reset(self, error: ReplicaError) -> None:
        """Drop the map and become NotReady, because the map may no longer match the log."""
        reason = REASONS_OF_ERRORS[type(error)]
        readiness = Readiness(False, reason, str(error))
        if readiness != self.readiness:  # otherwise another attempt has failed in the same way
            logger.warning("stopped following the log", extra={"reason": reason.value, "detail": str(error)})
        self.has_map = self._has_had_map = self._keeps_only_copy = False
        self.readiness = readiness
        self.store.clear()
        self.recorder.map_lost()
        self._held.clear()
        self.revisions = RevisionTracker()
        self.checkpoint_epoch = CheckpointEpoch()
        self.lag = LagMeter()
        self.freshness = Freshness()
        self._on_lost()
        for waiters in (self.offset_waiters, self.revision_waiters):
            waiters.fail_all((NotReady if isinstance(error, NotReady) else type(error))(*error.args))

    def _check_id(self, log_id: str | None) -> None:
        """Remember the first log id, and accept no other id afterwards.

        Raises:
            LogReplaced: the log is gone, or another log has its name.
        """
        if log_id is None:
            raise LogReplaced(f"the log {self._pinned_id} is gone; the replica serves nothing until it is back")
        if self._pinned_id is None:
            self._pinned_id = log_id
        elif self._pinned_id != log_id:
            raise LogReplaced(
                f"the log has the id {log_id}, but {self._pinned_id} was expected: it was deleted and created again; "
                "the replica serves nothing from it"
            )

    async def _follow(self, description: LogDescription) -> None:
        """Replay the log, become Ready, and apply new records, until an error of the log ends this run.

        After the replay, reading is repeated if it fails with `LogUnavailable` or `LogRefused`.
        """
        self.lag = LagMeter()
        self._held.clear()
        self.completeness = Completeness(
            compaction_lag_seconds=description.compaction_lag_seconds,
            tombstone_seconds=description.tombstone_seconds,
            has_log_clock=description.has_clock,
        )
        self.recorder.history.has_every_change = description.compaction_lag_seconds >= MIN_COMPACTION_LAG_SECONDS
        self._skipped_at_start = self._log.counters.undecodable_records
        self._deleted_at_start = self._log.counters.deleted_unread_offsets
        await self.ask_end()
        target = self._required_end
        if self.readiness.reason is not Reason.MEMORY_TOO_LOW:  # this reason stays until an attempt succeeds
            self.readiness = Readiness(False, Reason.REPLAYING, f"the log is replayed up to offset {target}")
        await self._memory.prepare_replay(self._log.read, target)
        self.replay = Replay(target, time.monotonic())
        backoff = FIRST_BACKOFF_SECONDS
        while True:
            try:
                reading = self._log.read_remaining(self.position, may_skip=lambda: self._has_had_map)
                async with contextlib.aclosing(reading) as batches:
                    if self.replay.seconds is None:
                        await self._replay(batches, self.replay, description)
                    self.load.wait_for_batch()
                    consecutive_batches = 0
                    async for batch in batches:
                        self.load.end_wait()
                        if self._outages:
                            self._end_outage("read")
                        self._hold(batch)
                        if self._may_need_replay:
                            await self._require_only_copy()
                        self._show_held()
                        self._memory.check_growth(self.store.size_bytes)
                        if self._held.is_full(self._memory.limit_bytes):
                            await self._catch_up(batches, description)
                        backoff = FIRST_BACKOFF_SECONDS
                        consecutive_batches += 1
                        if not self.is_urgent or consecutive_batches >= URGENT_BATCHES:
                            consecutive_batches = 0
                            await asyncio.sleep(0)  # reads run between two batches
                        self.load.wait_for_batch()
                raise LogUnavailable("the log stopped delivering records; the replica opens it again")
            except (LogRefused, LogUnavailable) as error:
                if not self._has_had_map:
                    raise
                # Reads go on after a revoked permission or a broken reader. The map is still a prefix of the log, its
                # lag is visible, and the watch ends this run if the log is replaced.
                self._read_failed_at = time.monotonic()
                self._begin_outage("read", error)
                self._drop_held()
            await asyncio.sleep(backoff)
            backoff = min(backoff * 2, LAST_BACKOFF_SECONDS)

    async def _catch_up(self, batches: AsyncGenerator[Batch, None], description: LogDescription) -> None:
        """Stop serving, apply the held batches and further ones until the map is complete, and become Ready again."""
        replay = self.replay = Replay(self._required_end, time.monotonic())
        self.has_map = False
        self.readiness = Readiness(False, Reason.REPLAYING, "the replica catches up with compacted or repeated records")
        self.recorder.watches.map_lost()
        held = self._held.take_batches()
        while held:
            self._apply_in_replay(held.pop(0), replay)
            await asyncio.sleep(0)
        await self._replay(batches, replay, description)

    async def _replay(self, batches: AsyncGenerator[Batch, None], replay: Replay, description: LogDescription) -> None:
        """Apply `batches` until the map is complete, and become Ready.

        Raises:
            LogTruncated: the log has lost records, or a deletion may have expired during the replay.
            LogUnavailable: the reader has stopped.
            MapNearLimit, MemoryTooLow: the map does not fit.
        """
        logged_at, began = replay.started, self._now()
        logger.info("replay started", extra={"log": description.log_id, "target": replay.target})
        with no_garbage_collection():
            if self.position == START:
                self.store.clear()  # its new shards are frozen with the replayed objects, even if they stay empty
            while not self.completeness.is_visible:
                if self.copy_problem and self.position >= replay.target:
                    self.readiness = Readiness(False, Reason.COPY_INCOMPLETE, self.copy_problem)
                elif self.completeness.needs_end or self.position >= replay.target:
                    try:
                        await self.ask_end()
                    except LogUnavailable:  # continue this replay after the outage
                        await asyncio.sleep(LAST_BACKOFF_SECONDS)
                        continue
                    replay.target = self._required_end
                    if replay.target < self.position:
                        raise LogTruncated(
                            f"the log ends at offset {replay.target}, but the replay has reached {self.position}: the "
                            "log has lost records"
                        )
                    await asyncio.sleep(0)
                    continue
                batch = await anext(batches, None)
                if batch is None:
                    raise LogUnavailable("the log stopped delivering records; the replica opens it again")
                if self._memory.live is not None:
                    batch = self._memory.live.compact(batch)
                self._note_read(batch)
                if self._may_need_replay:
                    await self._require_only_copy()
                self._apply_in_replay(batch, replay)
                now = time.monotonic()
                if now - logged_at >= PROGRESS_SECONDS:
                    logged_at = now
                    logger.info("replaying", extra={**replay.describe(now), "keys": len(self.store)})
                await asyncio.sleep(0)  # probes and metrics are answered during a replay
        now = time.monotonic()
        replay.seconds = now - replay.started
        self._replay_time_check.check(began.seconds_until(self._now()), tombstone_seconds=description.tombstone_seconds)
        self._memory.end_replay()
        if self._has_had_map and not self.recorder.history.has_every_change:
            self.recorder.restart(self.revisions.revision)  # the history has states that the log never had
        self.has_map = self._has_had_map = True
        self.recorder.map_complete()
        self._check_owner()
        logger.info("replay finished", extra={**replay.describe(now), "keys": len(self.store)})

    def _apply_in_replay(self, batch: Batch, replay: Replay) -> None:
        """Apply the records that the map lacks. Raises `MapNearLimit` or `MemoryTooLow`."""
        if batch.position > self.position:
            self._apply(batch.split(self.position)[1])
        replay.records += len(batch.records)
        replay.position = self.position
        if not self._memory.has_room_for_history(self.recorder.history.limit_bytes):
            self.recorder.restart(self.revisions.revision)
        if self._has_had_map:
            self._memory.check_growth(self.store.size_bytes)
        else:
            self._memory.check_replay()

    def _note_read(self, batch: Batch) -> None:
        """Process a batch that the reader has delivered, before it is applied or held back."""
        now = self._now()
        self.completeness.add(batch, now, is_damaged=self.has_skipped_records)
        if batch.records:
            self._record_read_at = now.monotonic

    @property
    def _may_need_replay(self) -> bool:
        """True if the map may have missed a deletion. No held record becomes visible until this is decided."""
        return self.completeness.may_lack_deletions and not self._keeps_only_copy

    async def _require_only_copy(self) -> None:
        """Raise to start a replay, unless the map is the only copy. Then a missed deletion is the smaller harm.

        Raises:
            LogTruncated: the log has its beginning, so it is read again.
            LogRefused, LogUnavailable: the log did not answer. The map is kept until it does.
        """
        has_passed_beginning = self._log.counters.deleted_unread_offsets > self._deleted_at_start
        if not (has_passed_beginning or (self._is_only_copy is not None and await self._is_only_copy())):
            raise LogTruncated(
                "offsets are missing after an outage that was longer than the log keeps deletions, so the map may have "
                "missed a deletion; the replica reads the log again"
            )
        self._keeps_only_copy = True

    def _check_owner(self) -> None:
        """Become Ready, unless the log has another owner. A replica that is Ready already stays Ready."""
        refusal = self.ownership.refusal
        if refusal is None:
            self.readiness = Readiness(True, Reason.SERVING, "serving")
        elif not self.readiness.ready:
            self.readiness = Readiness(False, Reason.LOG_OWNED_ELSEWHERE, refusal)
        if refusal is not None:
            logger.warning("the log has another owner", extra={"detail": refusal})

    def apply_own_batch(self, first: Offset, entries: Sequence[Entry]) -> bool:
        """Apply a batch of this replica as the leader, before the reader delivers it.

        `on_applied` is not called, because the committer already knows the outcome.

        Args:
            first: offset of the batch's first record, from the acknowledgement.
            entries: the records of the batch.

        Returns:
            False if the map can't apply the batch now, because it lacks earlier records or was dropped. If the map
                lacks earlier records, the reader delivers the batch after them.
        """
        if not self.has_map or self.position != Position(first):
            return False
        records = records_from(first, entries)
        self._apply_to_map(Batch(records, Position(first + len(records)), 0))
        return True

    def _hold(self, batch: Batch) -> None:
        """Hold back a batch from the reader until `_show_held`."""
        self._note_read(batch)
        if self.completeness.needs_end:
            self._end_wanted.set()
        self._held.add(batch, is_visible=self.completeness.is_visible)

    def _show_held(self) -> None:
        """Apply all records that were held back, in one step, if they may become visible."""
        if self._held and self.completeness.is_visible and not self._may_need_replay:
            self._apply_new_records(self._held.take_all())

    def _drop_held(self) -> None:
        """Forget the records that were held back. The reader delivers them again."""
        self._held.clear()
        self.completeness.restart(self.position)

    def _apply_new_records(self, batch: Batch) -> None:
        """Apply those records of the batch that the map does not have yet.

        Records below the map's position are skipped, because they could replace a newer value.
        """
        if batch.position <= self.position:
            self.lag.observe_applied(self.position, batch.timestamp_ms)  # tells the time of the log
            return
        if batch.records and batch.records[0][0] < self.position:
            _, batch = batch.split(self.position)
        position, revision, completeness = self.position, self.revisions.revision, self.completeness
        self._apply(batch)
        self.recorder.map_complete()
        if not self.recorder.history.has_every_change and completeness.gapless_from > position:
            self.recorder.record_merged(revision, may_lack_records=completeness.intact_from > position)

    def _apply(self, batch: Batch) -> None:
        self._on_applied(self._apply_to_map(batch))

    def _apply_to_map(self, batch: Batch) -> Sequence[tuple[Offset, ControlRecord]]:
        """Apply the batch, and return its control records."""
        self.load.begin_batch()
        control_records: list[tuple[Offset, ControlRecord]] = []
        rest, may_merge = batch, self.has_map and not self.revisions.is_numbered_by_leader
        restart = self.recorder.note_gap_and_find_restart(batch, self.position, self.completeness, may_merge=may_merge)
        if restart is not None:
            before, rest = batch.split(restart)
            control_records, _ = self._apply_to_store(before)
            self.recorder.restart(self.revisions.revision)
        later_control_records, events = self._apply_to_store(rest)
        control_records += later_control_records
        self.recorder.record(events, control_records, self.revisions)
        for offset, record in control_records:
            self.checkpoint_epoch.apply(offset, record)
            if isinstance(record, Ownership):
                self.ownership.apply(record)
                if self.has_map:
                    self._check_owner()
            elif isinstance(record, Claim):
                self._leader_version = record.version
        self.records += len(batch.records)
        self.lag.observe_applied(batch.position, batch.timestamp_ms)
        self.freshness.observe_applied(batch.position)
        for waiters in (self.offset_waiters, self.revision_waiters):
            if waiters.has_targets:
                waiters.release()
        self.load.end_batch(batch)
        return control_records

    def _apply_to_store(self, batch: Batch) -> tuple[list[tuple[Offset, ControlRecord]], list[Event]]:
        """Apply the batch to the store and its revision. Return its control records and its events."""
        store, revisions = self.store, self.revisions
        records_without_rev = store.records_without_rev
        events: list[Event] = []
        control_records = revisions.apply(store.apply(batch.records, events), batch.position)
        if store.records_without_rev > records_without_rev or store.foreign.pending:
            leader_offset = revisions.leader_offset
            if any(isinstance(record, OffsetNumbering) for _, record in control_records):
                self.recorder.history.hidden_by_foreign.clear()  # the foreign records are ordinary keys now
            count = store.foreign.apply(batch.records, dict(control_records), leader_offset=leader_offset)
            if self.has_map:
                self.foreign_records += count
            if leader_offset is not None:
                is_foreign = find_foreign(batch.records, leader_offset=leader_offset)
                events = self.recorder.history.convert_foreign(events, is_foreign)
        return control_records, events

    async def ask_end(self) -> Position:
        """Ask the log for its end, and update `lag` and `freshness`. Raises the errors of `SharedLog.end`."""
        # Keep the objects of this run. If the run ends during the await, this end belongs to the old log.
        lag, freshness, completeness = self.lag, self.freshness, self.completeness
        asked_at = self._now()
        end = await self._log.end()
        lag.observe_end(end, asked_at_ms=asked_at.wall_ms)
        freshness.observe_end(end, position=lag.position, asked_at=asked_at)
        required_end = await self._log.stable_end() if self._is_read_only and completeness.position < end else end
        completeness.observe_end(required_end, asked_at=asked_at, now=self._now())
        if completeness is self.completeness:
            self._required_end = required_end
            self._show_held()
        return end

    async def _watch(self) -> None:
        """Ask the log for its end and its id at regular intervals.

        Raises:
            LogReplaced: the log is gone, or another log has its name.
            LogTruncated: the log has lost records.
        """
        while True:
            self.last_active_at = asked_at = time.monotonic()
            try:
                self._check_id(await self._log.identify())
                await self.open_transaction.check(self.completeness.position, await self.ask_end())
            except (LogRefused, LogUnavailable) as error:
                self._begin_outage("query", error)
            else:
                self._end_outage("query")
                if asked_at - self._read_failed_at > READ_RECOVERY_SECONDS:
                    self._end_outage("read")
            self._end_wanted.clear()
            await asyncio.sleep(MIN_WATCH_SECONDS)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(WATCH_SECONDS):
                    await self._end_wanted.wait()

    def _begin_outage(self, failing: Literal["read", "query"], error: ReplicaError) -> None:
        if failing not in self._outages:
            self._outages[failing] = time.monotonic()
            logger.warning("the log is unreachable", extra={"failing": failing, "detail": str(error)})
        if self.readiness.ready:
            self.readiness = Readiness(
                True, Reason.SERVING, f"serving what the map has; the log is out of reach: {error}"
            )

    def _end_outage(self, failing: Literal["read", "query"]) -> None:
        since = self._outages.pop(failing, None)
        if since is not None:
            seconds = round(time.monotonic() - since, 1)
            logger.info("the log is reachable again", extra={"failing": failing, "seconds": seconds})
        if self.readiness.ready and not self._outages:
            self.readiness = Readiness(True, Reason.SERVING, "serving")

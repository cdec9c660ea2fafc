"""The replica as its servers see it: reads from the map, writes to the log, and waits until the map is current."""

import asyncio
import contextlib
import math
import secrets
from dataclasses import replace
from typing import Final

from sharedlogkv import __version__
from sharedlogkv.api import reasons
from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core import records
from sharedlogkv_replica.core.control_records import Ownership
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.leadership.leader_view import LeaderView
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker
from sharedlogkv_replica.core.reads.completeness import MIN_COMPACTION_LAG_SECONDS
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, START, Offset, Position, Revision
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.branch_rules import request_limit_bytes
from sharedlogkv_replica.core.writes.idempotency import SEEDS, IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import (
    EncryptionKeyMissing,
    LogUnavailable,
    NoLeader,
    NotReady,
    ReadOnlyStore,
    ReplicaError,
    WaitTimeout,
)
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.snapshot_publisher import NO_SNAPSHOTS, Publisher
from sharedlogkv_replica.replication.follow.cold_start import ColdStartEstimate
from sharedlogkv_replica.replication.follow.displaced_keys import keep_looking_up
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.load_shedding import LoadShedder
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.leadership.take_over import TakeOver
from sharedlogkv_replica.replication.refusals import RefusalMonitor
from sharedlogkv_replica.replication.repair.auditor import Auditor
from sharedlogkv_replica.replication.repair.recounter import recount_regularly
from sharedlogkv_replica.replication.repair.repairer import Repairer
from sharedlogkv_replica.replication.resources.meter import Meter
from sharedlogkv_replica.replication.settings import ReplicaSettings
from sharedlogkv_replica.replication.start.donor import SnapshotDonor
from sharedlogkv_replica.replication.start.exchange import StartFailed, build_terms
from sharedlogkv_replica.replication.start.log_donor import LogDonor, require_same_history
from sharedlogkv_replica.replication.start.peer_start import PeerStart, PeerStartSettings
from sharedlogkv_replica.replication.start.progress import Phase, Source, StartProgress
from sharedlogkv_replica.replication.state.applied_state import AppliedState
from sharedlogkv_replica.replication.tenants.quota_keeper import QuotaKeeper
from sharedlogkv_replica.replication.write_path import VALUE_OVERHEAD_BYTES, build_write_path

VERSION: Final = __version__
COMPILED: Final = not records.__file__.endswith(".py")
"""True if the data path is compiled. Modules that are not compiled run from their source, and are slower."""

HANG_TIMEOUT_SECONDS: Final = 60.0
"""Longer than every timeout in the loops of follower and committer, so that only a hang takes this long."""

MIN_WINDOW_SECONDS: Final = 600.0
"""Time for which requests with an idempotency key are remembered at least. The operator may raise the topic's
`min.compaction.lag.ms` to this value only after the replica has opened the log."""

AUDIT_POLL_SECONDS: Final = 0.1

_STOPPING: Final = Readiness(True, Reason.STOPPING, "the replica was told to stop, and finishes what is in flight")


class Replica:
    """One replica: it follows a log, serves reads from the map, and takes writes.

    Attributes:
        name: name in `/status` and in the logs.
        log: the log that it follows.
        budget: its memory.
        store: the map. Read it only while `readiness.ready` is true.
        quota_keeper: gives the map its quotas.
        history: the latest changes of the map.
        past_views: the store at past revisions.
        watches: the open watches and long polls.
        write_mode: how writes are handled.
        write_timeout_seconds: longest time from the arrival of a write to its answer.
        value_limit_bytes: size of the largest accepted value: the configured limit, or less if the log accepts less.
        ownership: owner of the log, and whether this replica may write to it.
        take_over: makes this replica's store the owner of the log.
        state: the map with its position, revision and readiness, and the reads that wait for it.
        follower: keeps the map up to date with the log.
        donor: takes snapshots for new replicas.
        publisher: appends snapshots to the log; None without the write mode `Leader`.
        log_monitor: notices deleted records, new partitions and new settings of the log.
        repairer: carries out the verdict about the map.
        load_shedder: refuses reads while the map is too far behind.
        refusals: finds the causes of lasting refusals.
        write_path: the parts that depend on the write mode.
        queue_limits, committer, barrier_committer, leader_mode: as in `write_path`.
        url_announcer: tells the peers where this replica serves etcd's API; None without the write mode `Leader`.
        window: requests with an idempotency key that were already carried out.
    """

    def __init__(self, log: SharedLog, settings: ReplicaSettings, meter: Meter) -> None:
        """Create the replica, which does nothing before `run`. `meter` measures the process."""
        plan, is_read_only = settings.plan, settings.write_mode is WriteMode.READ_ONLY
        self._settings = settings
        self._is_stopping = False
        self._copy_id = ""
        self.name = settings.name
        self.write_mode = settings.write_mode
        self.write_timeout_seconds = settings.write_timeout_seconds
        self.value_limit_bytes = settings.value_limit_bytes
        self.log = log
        self.log_monitor = LogMonitor(log, first_offset=settings.first_offset, on_settings=self._use_log_settings)
        self.budget = MemoryBudget(plan.limit_bytes, max_transfer_bytes=plan.transfer_bytes)

        self.ownership = OwnershipTracker(settings.owner, is_checked=not is_read_only)
        self.state = AppliedState(self.ownership, meter, plan, self.budget, settings.first_offset)
        self.state.displacements = log.displacements
        self.store: Store = self.state.store
        self.history = self.state.recorder.history
        self.past_views = self.state.recorder.past_views
        self.watches = self.state.recorder.watches
        self.quota_keeper = QuotaKeeper(self.state)
        self.window = IdempotencyWindow(max_requests=plan.requests, seed=secrets.randbelow(SEEDS))

        self.follower = self._build_follower(is_read_only=is_read_only)
        self.donor = SnapshotDonor(
            self.state,
            self.window,
            owner=settings.owner,
            find_beginning=lambda: self.log_monitor.replay_beginning,
            lag_seconds=lambda: self.follower.lag_seconds(clock.unix_ms()),
        )
        self.take_over = TakeOver(self.follower, self.write_mode, require_ready=self.require_ready)
        self.cold_start = ColdStartEstimate(log, self.state, self._find_cold_start)
        self.load_shedder = LoadShedder(self.follower, limit_seconds=settings.shed_at_lag_seconds)

        self.write_path = path = build_write_path(settings, log, self.follower, self.window, self.donor)
        self.refusals = RefusalMonitor(self.follower, path, self.load_shedder, self.window)
        self.queue_limits, self.leader_mode = path.queue_limits, path.leader_mode
        self.committer, self.barrier_committer = path.committer, path.barrier_committer
        self.url_announcer = path.build_url_announcer(lambda: self.identity.store_id)
        self.repairer = Repairer(
            self.name, self.follower, self.log_monitor, committer=path.barrier_committer, leader_mode=path.leader_mode
        )
        self._auditor = Auditor(
            self.name, log, self.follower, log_monitor=self.log_monitor, committer=path.barrier_committer
        )
        self.publisher: Publisher | None = None
        if path.leader_mode is not None:
            leader, pace = path.leader_mode.committer, settings.snapshot_pace
            self.publisher = Publisher(self.donor, leader, pace, request_audit=self._auditor.request)

    @property
    def uses_log_snapshots(self) -> bool:
        """False if the snapshots in the log are turned off."""
        return self.publisher is not None and self._settings.snapshot_pace is not NO_SNAPSHOTS

    async def _find_cold_start(self) -> Position:
        """Return the position from which a start without peers would read the log. Raises the errors of the log."""
        start, beginning = self._settings.peer_start, self.log_monitor.beginning
        if start is None or not start.asks_log or not (offset := self.state.parts.snapshot_note.offset):
            return beginning
        with (
            contextlib.closing(LogDonor(self.log, offset, end=self.position)) as donor,
            contextlib.suppress(StartFailed),
        ):
            offer = await donor.ask(build_terms(start.owner, beginning))
            require_same_history(self.store.own_records, offer.position)
            return offer.position
        return beginning

    def _build_follower(self, *, is_read_only: bool) -> Follower:
        peer_start, age_seconds = self._settings.peer_start, self.state.meter.read_age_seconds()
        source = Source.PEER if peer_start and peer_start.connect else Source.LOG
        start = StartProgress(source, Phase.SEARCHING if peer_start else Phase.REPLAYING, age_seconds=age_seconds)
        return Follower(
            self.log,
            self.state,
            is_read_only=is_read_only,
            on_open=self._log_opened,
            log_monitor=self.log_monitor,
            start=start,
            peer_start=None if peer_start is None else self._build_peer_start(peer_start, start),
        )

    def _build_peer_start(self, settings: PeerStartSettings, start: StartProgress) -> PeerStart:
        return PeerStart(
            settings,
            self.log,
            self.state,
            self.window,
            progress=start,
            ask_beginning=self.log_monitor.ask_replay_beginning,
        )

    def _log_opened(self, description: LogDescription) -> None:
        self._copy_id = description.copy_id
        self._use_log_settings(description)
        self.log_monitor.log_opened()

    def _use_log_settings(self, description: LogDescription) -> None:
        """Use the log's own limits, so that this replica refuses a value that the broker would refuse."""
        growth_bytes = 2 * description.record_growth_bytes  # of the value's record, and of the batch header
        room = max(0, description.batch_limit_bytes - VALUE_OVERHEAD_BYTES - growth_bytes)
        self.value_limit_bytes = min(self._settings.value_limit_bytes, room)
        window_seconds = min(description.compaction_lag_seconds, self._settings.idempotency_seconds or math.inf)
        self.window.window_ms = max(window_seconds, MIN_WINDOW_SECONDS) * 1000
        self.window.compaction_lag_ms = description.compaction_lag_seconds * 1000
        if self.publisher is not None:
            self.publisher.description = description
        if self.committer is not None:
            self.committer.queue.batch_limit_bytes = description.batch_limit_bytes
            self.committer.queue.record_growth_bytes = description.record_growth_bytes
        keeps_every_change = description.compaction_lag_seconds >= MIN_COMPACTION_LAG_SECONDS
        if keeps_every_change and not self.history.has_every_change and self.state.has_map:
            if self.state.completeness.gapless_from > START:  # the history may have merged revisions
                self.state.recorder.restart(self.revision)
            self.history.has_every_change = True

    @property
    def readiness(self) -> Readiness:
        """The readiness for data requests, with the reason."""
        readiness, reason = self.state.readiness, self.follower.open_transaction.reason or self.log.read_problem
        if self._is_stopping and readiness.ready:
            return _STOPPING
        if readiness.ready and self.follower.key_problem and self.write_mode is not WriteMode.READ_ONLY:
            return Readiness(True, Reason.ENCRYPTION_KEY_MISSING, self.follower.key_problem)
        return replace(readiness, message=f"{readiness.message}; {reason}") if reason else readiness

    @property
    def is_moving_in(self) -> bool:
        """True while a move has not opened this replica's store. No Service must select the replica then."""
        restore = self.state.parts.restore  # a stray batch of an old leader may have ended `is_restoring`
        return self._settings.is_moving_in and (restore is None or not restore.is_finished)

    def require_ready(self) -> None:
        """Raise NotReady unless this replica answers data requests."""
        if not self.state.readiness.ready:
            readiness = self.readiness
            raise NotReady(f"{readiness.reason.value}: {readiness.message}")

    def explain(self, error: ReplicaError) -> ReplicaError:
        """Return the error of a request that has waited. If something holds up the log, the error names it."""
        reason = self.follower.key_problem or self.follower.open_transaction.reason
        if reason and isinstance(error, (LogUnavailable, NoLeader, WaitTimeout)):
            return type(error)(f"{error}; {reason}")
        return error

    def begin_stop(self) -> None:
        """Fail the readiness probe, and give up the leadership. Requests are answered until the servers stop."""
        self._is_stopping = self.donor.is_stopping = True
        self.write_path.begin_stop()

    @property
    def position(self) -> Position:
        """Position of the map, which has applied everything below it."""
        return self.state.parts.lag.position

    @property
    def revision(self) -> Revision:
        """Revision of the map."""
        return self.state.parts.revisions.revision

    @property
    def log_id(self) -> str:
        """Id of the log that is followed. It is known while the replica is Ready."""
        assert self.state.log_id is not None, "asked for before the log was open"
        return self.state.log_id

    @property
    def identity(self) -> Ownership:
        """The id and the name of the store, for its backups. They are known while the replica has a map."""
        return self.ownership.identify(self._copy_id)

    @property
    def item_limit_bytes(self) -> int:
        """Size of the largest key with its value that a restore can load."""
        limit_bytes = request_limit_bytes(self.value_limit_bytes) + KEY_LIMIT_BYTES
        if self.committer is None:
            return limit_bytes
        queue = self.committer.queue
        return min(limit_bytes, queue.batch_room_bytes - queue.bound_bytes(b"", None))

    async def run(self) -> None:
        """Run all parts until cancelled. An exception is a bug, and must end the process."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.keep_map(), name="map")
            tasks.create_task(self.log_monitor.run(), name="log-monitor")
            tasks.create_task(self.load_shedder.run(), name="load-shedder")
            tasks.create_task(self.cold_start.run(), name="cold-start-estimate")
            tasks.create_task(recount_regularly(self.state), name="recounter")
            if self.publisher is not None:
                tasks.create_task(self.publisher.run(), name="publisher")
            self.write_path.start(tasks)

    async def keep_map(self) -> None:
        """Run the parts that fill, audit and replace the map, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.follower.run(), name="follower")
            tasks.create_task(self._auditor.run(), name="auditor")
            tasks.create_task(self.repairer.run(), name="repairer")
            tasks.create_task(keep_looking_up(self.log, self.state), name="displaced-keys")

    async def audit_skipped_records(self) -> None:
        """Return once an audit has read the records that a start from a snapshot has skipped, if there are any."""
        while self.state.has_map and self.state.parts.snapshot_note.awaits_audit:
            self._auditor.request()
            await asyncio.sleep(AUDIT_POLL_SECONDS)

    async def drain(self) -> None:
        """Wait until a leader has resigned, and no write is queued or in flight. The caller sets the timeout."""
        if self.leader_mode is not None:
            await self.leader_mode.election_driver.handover.wait_until_ended()
        for committer in self.write_path.committers:
            await committer.drain()

    def liveness_problem(self) -> str | None:
        """Return why this process must be restarted; None if it works. An outage of the log is not a reason."""
        follower = "the follower", clock.monotonic() - self.follower.last_active_at
        for loop, silent_seconds in (follower, *self.write_path.list_silences()):
            if silent_seconds > HANG_TIMEOUT_SECONDS:
                return f"{loop} has hung for {silent_seconds:.0f} s"
        return None

    @property
    def leader_view(self) -> LeaderView:
        """The current leader, as far as this replica knows."""
        return self.write_path.leader_view

    def has_leader(self) -> bool:
        """Return whether a leader was heard recently. Unlike `leader_view`, a normal failover does not change this."""
        return self.write_path.has_leader()

    def transfer(self, successor: str) -> "asyncio.Future[None]":
        """Transfer the leadership to `successor`; an empty name means the best standby.

        The future ends once this replica has resigned. The future's errors:
            NoLeader: this replica does not lead.
            LogUnavailable, OutcomeUnknown, LogRefused: the resignation could not be written.
        """
        return self.write_path.transfer(successor)

    def skip_revisions(self, lost_revision: int) -> None:
        """Let the store skip the revisions up to `lost_revision`, unless it has done so.

        Raises:
            NotReady: the replica does not serve.
            ReadOnlyStore: it never writes.
        """
        if self.write_mode is WriteMode.READ_ONLY:
            raise ReadOnlyStore("this replica serves a log that others write; report the loss there")
        self.require_ready()
        self.follower.note_lost(lost_revision)

    def write(self, transaction: Transaction, waited_seconds: float = 0.0) -> PendingWrite:
        """Carry out a transaction. The returned promise ends with its result.

        Without a leader, the transaction must be a single put or delete of one key, without a lease and a request id.
        `waited_seconds` is the part of its timeout that the write has used before.

        The promise's errors:
            ReplicaError: an error of `BatchPlanner.add`; nothing was written.
            NoLeader: there is no leader, or it is too old for the write; nothing was written.
            LogUnavailable: the log is unreachable, too many writes wait, or Kafka throttles; nothing was written.
            OutcomeUnknown: the write was sent, and there was no answer in time.
            LogRefused: this replica has no permission to write to the log, is read-only, or the log has another owner.
        """
        return self.write_path.write(transaction, waited_seconds)

    def wait_revision(self, revision: Revision, *, timeout_seconds: float) -> "asyncio.Future[None]":
        """Wait until the map has `revision`. For the future's errors see `Waiters.begin`."""
        return self.state.revision_waiters.wait(revision, timeout_seconds=timeout_seconds)

    def wait_compaction(self, revision: int, *, timeout_seconds: float) -> "asyncio.Future[None]":
        """Wait until the map has applied a `Compact` at `revision` or above. For the errors see `Waiters.begin`."""
        return self.state.compaction_waiters.wait(revision, timeout_seconds=timeout_seconds)

    def is_latest(self) -> bool:
        """Return whether the map certainly has every write that any client may have seen.

        Only a leader can know this. See `LocalLeader.is_latest`.
        """
        return self.write_path.is_latest()

    async def read_index(self, *, timeout_seconds: float) -> Offset:
        """Return the offset that the map must have applied for a linearizable read.

        No record that any replica acknowledged or served before the call has a higher offset. The leader knows such an
        offset (ReadIndex: Ongaro, "Consensus", section 6.4). If there is no leader, or if it has no valid lease or does
        not answer soon, a barrier in the log gives the offset.

        Raises:
            WaitTimeout: the log did not acknowledge a barrier within `timeout_seconds`.
            LogUnavailable: the barrier could not be appended.
            OutcomeUnknown: the barrier may have been appended; ask again.
            LogRefused: this replica has no permission to write to the log, is read-only, or lacks a key.
        """
        self.state.require_not_left()
        self.state.require_attached()
        if self.follower.key_problem:
            raise EncryptionKeyMissing(self.follower.key_problem)
        try:
            return await self.write_path.read_index(timeout_seconds)
        except TimeoutError:
            raise WaitTimeout(f"the log did not acknowledge a barrier within {timeout_seconds:g} s; retry") from None

    async def last_offset(self, *, timeout_seconds: float) -> Offset:
        """Return the offset of the log's last record. This needs no append, but is less reliable than `read_index`.

        A broker that no longer leads the partition, and does not know it yet, reports an end that is too low.

        Raises:
            WaitTimeout: the log did not answer within `timeout_seconds`.
            LogUnavailable: the log is unreachable.
            LogRefused: the topic is gone, or this replica has no permission to read it.
            LogTruncated: the log has lost acknowledged records.
        """
        position = self.position
        try:
            async with asyncio.timeout(timeout_seconds):
                end = await self.follower.ask_end()
        except TimeoutError:
            raise WaitTimeout(f"the log did not tell where it ends within {timeout_seconds:g} s; retry") from None
        if end < position:
            raise LogUnavailable(f"the log ends at offset {end}, but the map has reached {position}; retry")
        return Offset(end - 1)

    def lag_ms(self) -> int:
        """Return the maximum age of the oldest record that the map has not applied; 0 if no such record is known."""
        return round(self.follower.lag_seconds(clock.unix_ms()) * 1000)

    def warnings(self) -> dict[reasons.Reason, str]:
        """Return the problems that need manual action: messages by reason."""
        warnings: dict[reasons.Reason, str] = {}
        for part in (self.log_monitor, self.repairer, self.follower, self.write_path):
            for reason, message in part.warnings().items():
                if message:
                    warnings[reason] = f"{warnings[reason]}; {message}" if reason in warnings else message
        return warnings

"""The replica as its servers see it: reads from the map, writes to the log, and waits until the map is current."""

import asyncio
import contextlib
import math
import secrets
from dataclasses import replace
from typing import Any, Final

from sharedlogkv import __version__
from sharedlogkv_replica.aio import clock, idle
from sharedlogkv_replica.aio.completion import CompletionQueue, fail
from sharedlogkv_replica.core import records
from sharedlogkv_replica.core.control_records import QUOTAS_VERSION, Ownership
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget, MemoryPlan
from sharedlogkv_replica.core.health.readiness import Readiness, Reason
from sharedlogkv_replica.core.leadership.leader_view import NO_LEADER, LeaderView
from sharedlogkv_replica.core.leadership.ownership import OwnershipTracker
from sharedlogkv_replica.core.reads.completeness import MIN_COMPACTION_LAG_SECONDS
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, RECORD_OVERHEAD_BYTES, START, Offset, Position, Revision
from sharedlogkv_replica.core.revisions import REV_LIMIT_BYTES
from sharedlogkv_replica.core.storage.store import Store
from sharedlogkv_replica.core.writes.branch_rules import request_limit_bytes
from sharedlogkv_replica.core.writes.idempotency import SEEDS, IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import (
    LogRefused,
    LogUnavailable,
    NoLeader,
    NotReady,
    ReadOnlyStore,
    ReplicaError,
    WaitTimeout,
)
from sharedlogkv_replica.log.base import LogDescription, SharedLog
from sharedlogkv_replica.replication.commit.committer import Committer
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.commit.loss_reporter import report_losses
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.commit.url_announcer import UrlAnnouncer
from sharedlogkv_replica.replication.commit.write_queue import SINGLE_RECORD_OVERHEAD_BYTES, QueueLimits
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.follow.load_shedding import LoadShedder
from sharedlogkv_replica.replication.follow.log_monitor import LogMonitor
from sharedlogkv_replica.replication.leadership.leader import ConnectLeader
from sharedlogkv_replica.replication.leadership.leader_mode import LeaderMode, LeaderSettings
from sharedlogkv_replica.replication.leadership.read_index import find_read_index
from sharedlogkv_replica.replication.leadership.take_over import TakeOver
from sharedlogkv_replica.replication.repair.recounter import recount_regularly
from sharedlogkv_replica.replication.repair.repairer import Repairer
from sharedlogkv_replica.replication.resources.load import LoadMeter
from sharedlogkv_replica.replication.resources.meter import Meter
from sharedlogkv_replica.replication.start.donor import SnapshotDonor
from sharedlogkv_replica.replication.start.peer_start import PeerStart, PeerStartSettings
from sharedlogkv_replica.replication.start.progress import Source, StartProgress
from sharedlogkv_replica.replication.state.applied_state import AppliedState
from sharedlogkv_replica.replication.state.quota_keeper import QuotaKeeper

VERSION: Final = __version__
COMPILED: Final = not records.__file__.endswith(".py")
"""True if the data path is compiled. Modules that are not compiled run from their source, and are slower."""

_VALUE_OVERHEAD_BYTES: Final = SINGLE_RECORD_OVERHEAD_BYTES + RECORD_OVERHEAD_BYTES + REV_LIMIT_BYTES + KEY_LIMIT_BYTES
"""Maximum size of a batch of one record, without the record's value."""

READ_INDEX_TIMEOUT_SECONDS: Final = 0.5
"""If the leader has not answered after this time, a barrier may be the faster way to a linearizable read."""

HANG_TIMEOUT_SECONDS: Final = 60.0
"""Much longer than every timeout in the loops of follower and committer, so that only a hang takes this long."""

MIN_WINDOW_SECONDS: Final = 600.0
"""Time for which requests with an idempotency key are remembered at least. The operator may raise the topic's
`min.compaction.lag.ms` to this value only after the replica has opened the log."""

OWNER_CHECK_SECONDS: Final = 1.0
"""Interval at which a replica without a leader checks whether the log names its owner."""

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
        log_monitor: notices deleted records, new partitions and new settings of the log.
        repairer: reports and repairs a map that differs.
        load_shedder: refuses reads while the map is too far behind.
        queue_limits: the limits of each queue of writes.
        committer: appends all writes of this replica; None if it is read-only.
        barrier_committer: appends barriers; None if it is read-only. In the write mode `Leader` it is a second
            committer. Otherwise a claim would wait for a barrier whose answer was lost, and barriers for a claim.
        leader_mode: the parts for the write mode `Leader`; None in the other modes.
        url_announcer: tells the peers where this replica serves etcd's API; None without the write mode `Leader`.
        window: requests with an idempotency key that were already carried out.
    """

    def __init__(
        self,
        log: SharedLog,
        *,
        name: str,
        write_mode: WriteMode,
        write_timeout_seconds: float,
        value_limit_bytes: int,
        meter: Meter,
        plan: MemoryPlan,
        owner: str,
        first_offset: Position,
        lost_revision: int,
        leader: LeaderSettings | None,
        connect: ConnectLeader | None,
        peer_start: PeerStartSettings | None,
        shed_at_lag_seconds: float,
        idempotency_seconds: float | None,
        awaits_restore: bool,
        records_users: bool = True,
    ) -> None:
        """Create the replica, which does nothing before `run`.

        Args:
            log: the log to follow.
            name: name in `/status` and in the logs.
            write_mode: how writes are handled.
            write_timeout_seconds: longest time from the arrival of a write to its answer.
            value_limit_bytes: size of the largest accepted value.
            meter: measures the process.
            plan: the shares of the memory.
            owner: owner of the store; see `OwnershipTracker`.
            first_offset: offset at which the log is known to begin.
            lost_revision: clients may know the revisions up to this one from another log.
            leader: settings for the election; required in the write mode `Leader`, and only there.
            connect: connects to a leader on another replica; None if there are no peers.
            peer_start: settings for a start from a peer; None if the replica replays the log.
            shed_at_lag_seconds: largest lag that the map should have. Reads are refused before the lag gets larger;
                0 disables this.
            idempotency_seconds: limit of the time for which requests are remembered; None: the log's compaction lag.
            awaits_restore: see `AppliedState.await_restore`. It needs the write mode `Leader`.
            records_users: False if the records that this replica appends name no user.
        """
        assert (leader is not None) == (write_mode is WriteMode.LEADER), "an election is for the write mode Leader"
        self.name = name
        self.log = log
        self.budget = MemoryBudget(plan.limit_bytes, max_transfer_bytes=plan.transfer_bytes)
        self.write_mode = write_mode
        self.value_limit_bytes = value_limit_bytes
        self._is_stopping = False
        self.write_timeout_seconds = write_timeout_seconds
        self._completions = CompletionQueue()
        self._configured_value_limit_bytes = value_limit_bytes
        self._idempotency_seconds = idempotency_seconds or math.inf
        self.ownership = OwnershipTracker(owner, is_checked=write_mode is not WriteMode.READ_ONLY)
        self.log_monitor = LogMonitor(log, first_offset=first_offset, on_settings=self._use_log_settings)
        self.state = AppliedState(self.ownership, LoadMeter(meter), plan, self.budget)
        self.window = IdempotencyWindow(max_requests=plan.requests, seed=secrets.randbelow(SEEDS))
        start = StartProgress(Source.LOG if peer_start is None else Source.PEER, age_seconds=meter.read_age_seconds())
        self.follower = Follower(
            log,
            self.state,
            is_read_only=write_mode is WriteMode.READ_ONLY,
            on_open=self._log_opened,
            is_only_copy=self.log_monitor.has_lost_read_records,
            meter=meter,
            budget=self.budget,
            start=start,
            peer_start=None if peer_start is None else self._build_peer_start(peer_start, start, meter),
        )
        self.donor = SnapshotDonor(
            self.state,
            self.window,
            self.budget,
            owner=owner,
            find_beginning=lambda: self.log_monitor.replay_beginning,
            lag_seconds=lambda: self.follower.lag_seconds(clock.unix_ms()),
        )
        self.take_over = TakeOver(self.follower, self.ownership, write_mode, require_ready=self.require_ready)
        self._copy_id = ""
        if write_mode is not WriteMode.READ_ONLY:
            self.follower.note_lost(lost_revision)
        if awaits_restore and write_mode is WriteMode.LEADER:
            self.state.await_restore()
        self.repairer = Repairer(name, self.follower, self.log_monitor)
        self.load_shedder = LoadShedder(self.follower, limit_seconds=shed_at_lag_seconds)
        self.store: Store = self.state.store
        self.quota_keeper = QuotaKeeper(self.state)
        self.history = self.state.recorder.history
        self.past_views = self.state.recorder.past_views
        self.watches = self.state.recorder.watches
        self.queue_limits = limits = QueueLimits(size_bytes=plan.write_queue_bytes)
        self.committer: Committer | None = None
        self.barrier_committer: PlainCommitter | None = None
        self.leader_mode: LeaderMode | None = None
        self.url_announcer: UrlAnnouncer | None = None
        if write_mode is not WriteMode.READ_ONLY:
            batch_limit_bytes = value_limit_bytes + _VALUE_OVERHEAD_BYTES
            self.committer = self.barrier_committer = PlainCommitter(
                log,
                self.state,
                self.window,
                batch_limit_bytes=batch_limit_bytes,
                limits=limits,
                records_users=records_users,
                is_writer=leader is None,
            )
            if leader is not None:
                self.committer = LeaderCommitter(
                    log,
                    self.state,
                    self.window,
                    batch_limit_bytes=batch_limit_bytes,
                    limits=limits,
                    records_users=records_users,
                )
                self.leader_mode = LeaderMode(
                    self.committer,
                    self.follower,
                    self.window,
                    leader,
                    barrier_committer=self.barrier_committer,
                    connect=connect,
                    donor=self.donor,
                    value_limit_bytes=value_limit_bytes,
                )
                self.url_announcer = UrlAnnouncer(self.follower, self.barrier_committer, lambda: self.identity.store_id)
            self.committer.queue.throttle = log.throttle

    def _build_peer_start(self, settings: PeerStartSettings, start: StartProgress, meter: Meter) -> PeerStart:
        return PeerStart(
            settings,
            self.log,
            self.state,
            self.window,
            meter=meter,
            budget=self.budget,
            progress=start,
            ask_beginning=self.log_monitor.ask_replay_beginning,
        )

    def _log_opened(self, description: LogDescription) -> None:
        self._copy_id = description.copy_id
        self._use_log_settings(description)
        self.log_monitor.log_opened()

    def _use_log_settings(self, description: LogDescription) -> None:
        """Use the log's own limits, so that this replica refuses a value that the broker would refuse."""
        room = max(0, description.batch_limit_bytes - _VALUE_OVERHEAD_BYTES)
        self.value_limit_bytes = min(self._configured_value_limit_bytes, room)
        window_seconds = min(description.compaction_lag_seconds, self._idempotency_seconds)
        self.window.window_ms = max(window_seconds, MIN_WINDOW_SECONDS) * 1000
        self.window.compaction_lag_ms = description.compaction_lag_seconds * 1000
        if self.committer is not None:
            self.committer.queue.batch_limit_bytes = description.batch_limit_bytes
        keeps_every_change = description.compaction_lag_seconds >= MIN_COMPACTION_LAG_SECONDS
        if keeps_every_change and not self.history.has_every_change and self.state.has_map:
            if self.state.completeness.gapless_from > START:  # the history may have merged revisions
                self.state.recorder.restart(self.revision)
            self.history.has_every_change = True

    @property
    def _committers(self) -> list[Committer]:
        committers = dict.fromkeys((self.committer, self.barrier_committer))
        return [committer for committer in committers if committer is not None]

    @property
    def readiness(self) -> Readiness:
        """The readiness for data requests, with the reason."""
        readiness, reason = self.state.readiness, self.follower.open_transaction.reason
        if self._is_stopping and readiness.ready:
            return _STOPPING
        return replace(readiness, message=f"{readiness.message}; {reason}") if reason else readiness

    def require_ready(self) -> None:
        """Raise NotReady unless this replica answers data requests."""
        if not self.state.readiness.ready:
            readiness = self.readiness
            raise NotReady(f"{readiness.reason.value}: {readiness.message}")

    def explain(self, error: ReplicaError) -> ReplicaError:
        """Return the error of a request that has waited. If an open transaction holds up the log, the error says so."""
        reason = self.follower.open_transaction.reason
        if reason and isinstance(error, (LogUnavailable, NoLeader, WaitTimeout)):
            return type(error)(f"{error}; {reason}")
        return error

    def begin_stop(self) -> None:
        """Fail the readiness probe, and give up the leadership. Requests are answered until the servers stop."""
        self._is_stopping = self.donor.is_stopping = True
        if self.leader_mode is not None:
            self.leader_mode.election_driver.stop()

    @property
    def position(self) -> Position:
        """Position of the map, which has applied everything below it."""
        return self.state.lag.position

    @property
    def revision(self) -> Revision:
        """Revision of the map."""
        return self.state.revisions.revision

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
        return min(limit_bytes, self.committer.queue.batch_room_bytes - RECORD_OVERHEAD_BYTES - REV_LIMIT_BYTES)

    async def run(self) -> None:
        """Run all parts until cancelled. An exception is a bug, and must end the process."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.follower.run(), name="follower")
            tasks.create_task(self.log_monitor.run(), name="log-monitor")
            tasks.create_task(self.load_shedder.run(), name="load-shedder")
            tasks.create_task(recount_regularly(self.state), name="recounter")
            for committer in self._committers:
                tasks.create_task(committer.run(), name="committer")
            if self.barrier_committer is not None:
                reports = report_losses(self.follower, self.barrier_committer, has_leader=self.leader_mode is not None)
                tasks.create_task(reports, name="loss-reporter")
                if self.leader_mode is not None:
                    repairs = self.repairer.run(self.barrier_committer, self.leader_mode.election_driver)
                    tasks.create_task(repairs, name="repairer")
            if self.leader_mode is not None:
                tasks.create_task(self.leader_mode.run(), name="leader-mode")
            elif self.barrier_committer is not None:
                tasks.create_task(self._prepare_writes(self.barrier_committer), name="write-preparation")

    async def _prepare_writes(self, committer: PlainCommitter) -> None:
        """Without a leader: name the log's owner after a test of the fence, and repeat a refused test.

        Otherwise the test waits for the first write. Its barrier could take the offset of a record that the log has
        lost while no replica ran, and a log that ends early is the only sign of such a loss.
        """
        while True:
            is_due = self.ownership.missing_record() is not None or bool(committer.fence_gate.refusal)
            if is_due and self.state.has_map and self.ownership.may_write:
                with contextlib.suppress(ReplicaError):
                    await committer.fence_gate.check(for_write=False)
                    if self.ownership.missing_record() is not None:
                        await committer.barrier()
            await idle.sleep(OWNER_CHECK_SECONDS)

    async def drain(self) -> None:
        """Wait until no write is queued or in flight. The caller sets the timeout."""
        for committer in self._committers:
            await committer.drain()

    def liveness_problem(self) -> str | None:
        """Return why this process must be restarted; None if it works. An outage of the log is not a reason."""
        silent_seconds = clock.monotonic() - self.follower.last_active_at
        if silent_seconds > HANG_TIMEOUT_SECONDS:
            return f"the follower has hung for {silent_seconds:.0f} s"
        for committer in self._committers:
            if committer.append_age_seconds > HANG_TIMEOUT_SECONDS:
                return f"an append or claim has hung for {committer.append_age_seconds:.0f} s"
        if self.leader_mode is not None:
            silent_seconds = self.leader_mode.election_driver.seconds_since_check
            if silent_seconds > HANG_TIMEOUT_SECONDS:
                return f"the election has hung for {silent_seconds:.0f} s"
        return None

    @property
    def leader_view(self) -> LeaderView:
        """The current leader, as far as this replica knows."""
        return NO_LEADER if self.leader_mode is None else self.leader_mode.view

    def has_leader(self) -> bool:
        """Return whether a leader was heard recently. Unlike `leader_view`, a normal failover does not change this."""
        return self.leader_mode is not None and self.leader_mode.election_driver.has_leader()

    def transfer(self, successor: str) -> "asyncio.Future[None]":
        """Transfer the leadership to `successor`; an empty name means the best standby.

        The future ends once this replica has resigned. The future's errors:
            NoLeader: this replica does not lead.
            LogUnavailable, OutcomeUnknown, LogRefused: the resignation could not be written.
        """
        if self.leader_mode is None:
            return _failed(NoLeader(f"nobody leads with the write mode {self.write_mode.value}"))
        return self.leader_mode.election_driver.transfer(successor)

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
        if self.leader_mode is not None and self.ownership.refusal is None:
            return self.leader_mode.write_router.write(transaction, waited_seconds)
        deadline = asyncio.get_running_loop().time() + self.write_timeout_seconds - waited_seconds
        pending = PendingWrite(transaction, deadline, self._completions)
        if self.ownership.refusal is not None:
            pending.fail_attempt(LogRefused(self.ownership.refusal))
        elif self.committer is None:
            pending.fail_attempt(LogRefused("this replica is read-only"))
        else:
            self.committer.queue.submit(pending)
        return pending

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
        return self.leader_mode is not None and self.leader_mode.local_leader.is_latest()

    async def read_index(self, *, timeout_seconds: float) -> Offset:
        """Return the offset that the map must have applied for a linearizable read.

        No record that any replica acknowledged or served before the call has a higher offset. The leader knows such an
        offset (ReadIndex: Ongaro, "Consensus", section 6.4). If there is no leader, or if it has no valid lease or does
        not answer soon, a barrier in the log gives the offset.

        Raises:
            WaitTimeout: the log did not acknowledge a barrier within `timeout_seconds`.
            LogUnavailable: the barrier could not be appended.
            OutcomeUnknown: the barrier may have been appended; ask again.
            LogRefused: this replica has no permission to write to the log, or is read-only.
        """
        if self.barrier_committer is None:
            raise LogRefused("this replica is read-only, and a linearizable read needs a barrier in the log")
        leader_mode, append_barrier = self.leader_mode, self.barrier_committer.barrier
        leader_seconds = 0.0 if leader_mode is None else min(timeout_seconds / 2, READ_INDEX_TIMEOUT_SECONDS)
        try:
            async with asyncio.timeout(leader_seconds + timeout_seconds):
                if leader_mode is None:
                    return await append_barrier()
                return await find_read_index(leader_mode.read_index, append_barrier, leader_seconds=leader_seconds)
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
        try:
            async with asyncio.timeout(timeout_seconds):
                return Offset(await self.follower.ask_end() - 1)
        except TimeoutError:
            raise WaitTimeout(f"the log did not tell where it ends within {timeout_seconds:g} s; retry") from None

    def lag_ms(self) -> int:
        """Return the maximum age of the oldest record that the map has not applied; 0 if no such record is known."""
        return round(self.follower.lag_seconds(clock.unix_ms()) * 1000)

    def warnings(self) -> dict[str, str]:
        """Return the problems that need manual action: messages by reason, the gravest first."""
        warnings = self.log_monitor.warnings()
        for reason, message in self.follower.warnings().items():
            warnings[reason] = f"{warnings[reason]}; {message}" if reason in warnings else message
        if self.barrier_committer is not None and self.barrier_committer.fence_gate.refusal:
            warnings["WritesRefused"] = self.barrier_committer.fence_gate.refusal
        if self.repairer.warning:
            warnings["MapDiffers"] = self.repairer.warning
        if self.leader_mode is not None and self.leader_mode.unreachable_warning:
            warnings["LeaderUnreachable"] = self.leader_mode.unreachable_warning
        if self.committer is not None and self.committer.queue.throttle_warning:
            warnings["WritesThrottled"] = self.committer.queue.throttle_warning
        if self.store.quotas.all and self.state.leader_version < QUOTAS_VERSION and self.has_leader():
            warnings["QuotasNotEnforced"] = (
                "the leader runs an earlier release, which ignores quotas; complete the rollout, or transfer the "
                "leadership to an upgraded replica"
            )
        return warnings


def _failed(error: ReplicaError) -> "asyncio.Future[Any]":
    future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
    fail(future, error)
    return future

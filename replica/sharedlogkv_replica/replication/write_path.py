"""Everything in which the write modes differ: one class for each, and `build_write_path` to choose it."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from sharedlogkv.api.reasons import Reason
from sharedlogkv.api.status import Successor
from sharedlogkv_replica.aio import idle
from sharedlogkv_replica.aio.completion import CompletionQueue, fail
from sharedlogkv_replica.core.control_records import QUOTAS_VERSION
from sharedlogkv_replica.core.leadership.leader_view import NO_LEADER, LeaderView
from sharedlogkv_replica.core.records import KEY_LIMIT_BYTES, RECORD_OVERHEAD_BYTES, Offset
from sharedlogkv_replica.core.revisions import REV_LIMIT_BYTES
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.errors import (
    LogRefused,
    LogUnavailable,
    NoLeader,
    ReplicaError,
    RestoreRefused,
)
from sharedlogkv_replica.log.base import SharedLog
from sharedlogkv_replica.replication.commit.committer import CommitSettings, Committer
from sharedlogkv_replica.replication.commit.leader_committer import LeaderCommitter
from sharedlogkv_replica.replication.commit.loss_reporter import report_losses
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.commit.plain_committer import PlainCommitter
from sharedlogkv_replica.replication.commit.switch import Switch
from sharedlogkv_replica.replication.commit.url_announcer import UrlAnnouncer
from sharedlogkv_replica.replication.commit.write_queue import SINGLE_RECORD_OVERHEAD_BYTES, QueueLimits
from sharedlogkv_replica.replication.commit.write_stopper import STOPPED, WriteStopper, find_stop_error
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.leadership.leader_mode import LeaderMode
from sharedlogkv_replica.replication.leadership.read_index import find_read_index
from sharedlogkv_replica.replication.settings import ReplicaSettings
from sharedlogkv_replica.replication.start.donor import SnapshotDonor

VALUE_OVERHEAD_BYTES: Final = SINGLE_RECORD_OVERHEAD_BYTES + RECORD_OVERHEAD_BYTES + REV_LIMIT_BYTES + KEY_LIMIT_BYTES
"""Maximum size of a batch of one record, without the record's value."""

READ_INDEX_TIMEOUT_SECONDS: Final = 0.5
"""If the leader has not answered after this time, a barrier may be the faster way to a linearizable read. It grows
with the distance from the log."""

OWNER_CHECK_SECONDS: Final = 1.0
"""Interval at which a replica without a leader checks whether the log names its owner."""


class WritePath:
    """The write mode `ReadOnly`, and the interface of the others. `Replica` describes the methods of the same names.

    Attributes:
        queue_limits: the limits of each queue of writes.
        committer: appends all writes of this replica; None if it is read-only.
        barrier_committer: appends barriers; None if it is read-only. In the write mode `Leader` it is a second
            committer. Otherwise a claim would wait for a barrier whose answer was lost, and barriers for a claim.
        leader_mode: the parts for the write mode `Leader`; None in the other modes.
        committers: all committers.
    """

    def __init__(self, settings: ReplicaSettings, follower: Follower) -> None:
        self._follower = follower
        self._state = follower.state
        self._timeout_seconds = settings.write_timeout_seconds
        self._completions = CompletionQueue()
        self.queue_limits = QueueLimits(size_bytes=settings.plan.write_queue_bytes)
        self.committer: Committer | None = None
        self.barrier_committer: PlainCommitter | None = None
        self.leader_mode: LeaderMode | None = None
        self.committers: list[Committer] = []

    def start(self, tasks: asyncio.TaskGroup) -> None:
        """Start the tasks of this write mode."""

    def build_url_announcer(self, find_store_id: Callable[[], str]) -> UrlAnnouncer | None:
        """Return the announcer of this replica's URLs; None if the write mode has no etcd API."""
        return None

    def write(self, transaction: Transaction, waited_seconds: float) -> PendingWrite:
        """See `Replica`."""
        return self._refuse(transaction, LogRefused("this replica is read-only"))

    def _refuse(self, transaction: Transaction, error: ReplicaError) -> PendingWrite:
        pending = self._begin_write(transaction, 0.0)
        pending.fail_attempt(error)
        return pending

    def _begin_write(self, transaction: Transaction, waited_seconds: float) -> PendingWrite:
        deadline = asyncio.get_running_loop().time() + self._timeout_seconds - waited_seconds
        return PendingWrite(transaction, deadline, self._completions)

    async def read_index(self, timeout_seconds: float) -> Offset:
        """See `Replica`. Raises `TimeoutError` instead of `WaitTimeout`."""
        raise LogRefused("this replica is read-only, and a linearizable read needs a barrier in the log")

    def warnings(self) -> dict[Reason, str]:
        """See `Replica`. A message may be empty."""
        return {}

    @property
    def status(self) -> str:
        """The field `writes` of `/status`."""
        return "Stopped"

    def request_stop(self, *, stops: bool) -> None:
        """See `WriteStopper.request`."""

    async def leave(self, successor: Successor, *, content: str | None, is_decided: bool) -> None:
        """See `Switch.leave`."""
        raise RestoreRefused("this replica is read-only, so it can't append the record of a switch")

    def list_silences(self) -> list[tuple[str, float]]:
        """Return the loops of this write mode, each with the seconds since its last sign of life."""
        return [("an append or claim", committer.append_age_seconds) for committer in self.committers]

    @property
    def leader_view(self) -> LeaderView:
        """See `Replica`."""
        return NO_LEADER

    def has_leader(self) -> bool:
        """See `Replica`."""
        return False

    def is_latest(self) -> bool:
        """See `Replica`."""
        return False

    def transfer(self, successor: str) -> "asyncio.Future[None]":
        """See `Replica`."""
        refused: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        fail(refused, NoLeader("nobody leads without the write mode Leader"))
        return refused

    def begin_stop(self) -> None:
        """See `Replica`."""


class _AppendingPath(WritePath):
    """The common part of the write modes that append."""

    committer: Committer
    barrier_committer: PlainCommitter

    def __init__(
        self,
        settings: ReplicaSettings,
        log: SharedLog,
        follower: Follower,
        committer: Committer,
        barrier_committer: PlainCommitter,
    ) -> None:
        super().__init__(settings, follower)
        self.committer, self.barrier_committer = committer, barrier_committer
        self.committers = list(dict.fromkeys((committer, barrier_committer)))
        self._stopper = WriteStopper(self._state, committer, barrier_committer)
        self._switch = Switch(log, self._state, self._stopper, committer, barrier_committer)
        follower.note_lost(settings.lost_revision)

    def start(self, tasks: asyncio.TaskGroup) -> None:
        for committer in self.committers:
            tasks.create_task(committer.run(), name="committer")
        reports = report_losses(self._follower, self.barrier_committer, has_leader=self.leader_mode is not None)
        tasks.create_task(reports, name="loss-reporter")
        tasks.create_task(self._stopper.run(), name="write-stopper")
        tasks.create_task(self._switch.run(), name="switch")

    def _find_refusal(self, transaction: Transaction) -> ReplicaError | None:
        state = self._state
        if state.ownership.refusal is not None:
            has_left = state.ownership.successor is not None
            return find_stop_error(state, transaction) if has_left else LogRefused(state.ownership.refusal)
        if not state.follows_log and state.has_map:
            return LogUnavailable(f"{state.detached_by}; do not restart the replica; nothing was written")
        return find_stop_error(state, transaction) if state.are_writes_stopped else None

    def warnings(self) -> dict[Reason, str]:
        stopped = STOPPED if self._state.are_writes_stopped and self._state.ownership.successor is None else ""
        return {
            Reason.WRITES_REFUSED: self.barrier_committer.fence_gate.refusal,
            Reason.WRITES_UNFENCED: self.barrier_committer.fence_gate.warning,
            Reason.WRITES_STOPPED: stopped,
            Reason.WRITES_THROTTLED: self.committer.queue.throttle_warning,
        }

    @property
    def status(self) -> str:
        return self._stopper.status

    def request_stop(self, *, stops: bool) -> None:
        self._stopper.request(stops=stops)

    async def leave(self, successor: Successor, *, content: str | None, is_decided: bool) -> None:
        await self._switch.leave(successor, content=content, is_decided=is_decided)


class _LeaderlessPath(_AppendingPath):
    """The write mode `Leaderless`."""

    def start(self, tasks: asyncio.TaskGroup) -> None:
        super().start(tasks)
        tasks.create_task(self._prepare_writes(self.barrier_committer), name="write-preparation")

    async def _prepare_writes(self, committer: PlainCommitter) -> None:
        """Name the log's owner after a test of the fence, and repeat a refused test.

        Otherwise the test waits for the first write. Its barrier could take the offset of a record that the log has
        lost while no replica ran, and a log that ends early is the only sign of such a loss.
        """
        while True:
            is_due = self._state.ownership.missing_record() is not None or bool(committer.fence_gate.refusal)
            if is_due and self._state.follows_log and self._state.ownership.may_write:
                with contextlib.suppress(ReplicaError):
                    await committer.fence_gate.check(for_write=False)
                    if self._state.ownership.missing_record() is not None:
                        await committer.barrier()
            await idle.sleep(OWNER_CHECK_SECONDS)

    def write(self, transaction: Transaction, waited_seconds: float) -> PendingWrite:
        if (refusal := self._find_refusal(transaction)) is not None:
            return self._refuse(transaction, refusal)
        pending = self._begin_write(transaction, waited_seconds)
        self.committer.queue.submit(pending)
        return pending

    async def read_index(self, timeout_seconds: float) -> Offset:
        async with asyncio.timeout(timeout_seconds):
            return await self.barrier_committer.barrier()


class _LeaderPath(_AppendingPath):
    """The write mode `Leader`."""

    leader_mode: LeaderMode

    def __init__(
        self,
        settings: ReplicaSettings,
        log: SharedLog,
        follower: Follower,
        leader_mode: LeaderMode,
        barrier_committer: PlainCommitter,
    ) -> None:
        super().__init__(settings, log, follower, leader_mode.committer, barrier_committer)
        self.leader_mode = leader_mode
        if settings.awaits_restore:
            self._state.await_restore()

    def start(self, tasks: asyncio.TaskGroup) -> None:
        super().start(tasks)
        tasks.create_task(self.leader_mode.run(), name="leader-mode")

    def build_url_announcer(self, find_store_id: Callable[[], str]) -> UrlAnnouncer:
        return UrlAnnouncer(self._follower, self.barrier_committer, find_store_id)

    def write(self, transaction: Transaction, waited_seconds: float) -> PendingWrite:
        if (refusal := self._find_refusal(transaction)) is not None:
            return self._refuse(transaction, refusal)
        return self.leader_mode.write_router.write(transaction, waited_seconds)

    async def read_index(self, timeout_seconds: float) -> Offset:
        extra_seconds = self._follower.distance.extra_seconds
        seconds = READ_INDEX_TIMEOUT_SECONDS + extra_seconds
        if extra_seconds < timeout_seconds / 2:  # otherwise a barrier comes too late, and only holds up the leader
            seconds = min(seconds, timeout_seconds / 2)
        async with asyncio.timeout(seconds + timeout_seconds):
            return await find_read_index(
                self.leader_mode.read_index, self.barrier_committer.barrier, leader_seconds=seconds
            )

    def warnings(self) -> dict[Reason, str]:
        warnings = super().warnings() | {Reason.LEADER_UNREACHABLE: self.leader_mode.unreachable_warning}
        if self._state.store.quotas.all and self._state.leader_version < QUOTAS_VERSION and self.has_leader():
            warnings[Reason.QUOTAS_NOT_ENFORCED] = (
                "the leader runs an earlier release, which ignores quotas; complete the rollout, or transfer the "
                "leadership to an upgraded replica"
            )
        return warnings

    def list_silences(self) -> list[tuple[str, float]]:
        return [*super().list_silences(), ("the election", self.leader_mode.election_driver.seconds_since_check)]

    @property
    def leader_view(self) -> LeaderView:
        return self.leader_mode.view

    def has_leader(self) -> bool:
        return self._state.ownership.successor is None and self.leader_mode.election_driver.has_leader()

    def is_latest(self) -> bool:
        return self.leader_mode.local_leader.is_latest()

    def transfer(self, successor: str) -> "asyncio.Future[None]":
        return self.leader_mode.election_driver.transfer(successor)

    def begin_stop(self) -> None:
        self.leader_mode.election_driver.stop()


def build_write_path(
    settings: ReplicaSettings, log: SharedLog, follower: Follower, window: IdempotencyWindow, donor: SnapshotDonor
) -> WritePath:
    """Return the write path of the write mode in `settings`. It does nothing before `start`."""
    leader = settings.leader
    assert (leader is not None) == (settings.write_mode is WriteMode.LEADER), "an election is for the write mode Leader"
    if settings.write_mode is WriteMode.READ_ONLY:
        return WritePath(settings, follower)
    shared = CommitSettings(
        batch_limit_bytes=settings.value_limit_bytes + VALUE_OVERHEAD_BYTES,
        limits=QueueLimits(size_bytes=settings.plan.write_queue_bytes),
        write_timeout_seconds=settings.write_timeout_seconds,
        records_users=settings.records_users,
    )
    plain = PlainCommitter(log, follower.state, window, shared, is_writer=leader is None)
    if leader is None:
        plain.queue.throttle = log.throttle
        return _LeaderlessPath(settings, log, follower, plain, plain)
    committer = LeaderCommitter(log, follower.state, window, shared)
    committer.queue.throttle = log.throttle
    leader_mode = LeaderMode(
        committer,
        follower,
        window,
        leader,
        barrier_committer=plain,
        donor=donor,
        value_limit_bytes=settings.value_limit_bytes,
        find_broker_zone=lambda: log.broker_zone,
    )
    return _LeaderPath(settings, log, follower, leader_mode, plain)

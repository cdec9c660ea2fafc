"""Replicas on one in-memory log that elect a leader, in one process and in virtual time (`virtual_time.run`)."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.control_records import Term
from sharedlogkv_replica.core.health.memory_budget import MemoryBudget
from sharedlogkv_replica.core.leadership.election import Election
from sharedlogkv_replica.core.leadership.election_events import ElectionConfig
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.writes.idempotency import IdempotencyWindow
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.log.base import LogDescription
from sharedlogkv_replica.replication.commit.committer import Committer
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from sharedlogkv_replica.replication.follow.follower import Follower
from sharedlogkv_replica.replication.leadership.election_driver import ElectionDriver
from sharedlogkv_replica.replication.leadership.leader import PeerReport
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.meter import FixedMeter


class Member:
    """One replica without servers: its follower, its committer and its election driver.

    Attributes:
        views: all changes of `ElectionDriver.view`, in order.
    """

    def __init__(self, group: "ReplicaGroup", name: str, *, jitter: float) -> None:
        self.name = name
        self.views: list[LeaderView] = []
        self.log = FaultyLog(group.broker)
        self.window = IdempotencyWindow()
        self.follower = Follower(self.log, meter=FixedMeter(), budget=MemoryBudget(), on_open=self._on_open)
        self.committer = Committer(
            self.log, self.follower.state, self.window, batch_limit_bytes=100_000, needs_term=True
        )
        self._completions = CompletionQueue()
        self.election_driver = ElectionDriver(
            Election(ElectionConfig(name, f"{name}:8081", jitter)),
            self.committer,
            self.follower,
            self.window,
            name=name,
            lease_seconds=3.0,
            ask=group.ask,
            has_connection_failure=lambda: False,
            send_report=lambda _: None,
            on_view=self.views.append,
        )
        self._tasks: list[asyncio.Task[None]] = []

    def _on_open(self, description: LogDescription) -> None:
        self.window.window_ms = description.compaction_lag_seconds * 1000

    def write(self, transaction: Transaction) -> PendingWrite:
        """Submit a write to the committer."""
        pending = PendingWrite(transaction, asyncio.get_running_loop().time() + 5.0, self._completions)
        self.committer.queue.submit(pending)
        return pending

    @property
    def is_leader(self) -> bool:
        """True while this replica accepts writes."""
        return self.committer.term is not None

    @property
    def is_running(self) -> bool:
        """True from `start` until `kill`."""
        return bool(self._tasks)

    def start(self) -> None:
        """Start the three tasks of this replica."""
        runs = (self.follower.run(), self.committer.run(), self.election_driver.run())
        self._tasks = [asyncio.create_task(run) for run in runs]

    async def kill(self) -> None:
        """End this replica without a resignation."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks = []


class ReplicaGroup:
    """Replicas on one log. Each follower reports to the leader once a second, as over a peer connection.

    Attributes:
        log_ahead_seconds: time by which the clock of the log is ahead of the replicas' clocks.
    """

    def __init__(self, size: int) -> None:
        self.log_ahead_seconds = 0.0
        self.broker = MemoryBroker(
            compaction_lag_seconds=600, now_ms=lambda: clock.unix_ms() + int(self.log_ahead_seconds * 1000)
        )
        self.members = [Member(self, f"replica-{n}", jitter=(n + 0.5) / size) for n in range(size)]

    async def ask(self, address: str, term: Term) -> bool:
        """Return whether the replica at `address` leads `term`. A killed replica refuses the connection."""
        name = address.partition(":")[0]
        (asked,) = [member for member in self.members if member.name == name]
        if not asked.is_running:
            raise ConnectionRefusedError
        return asked.election_driver.holds_term(term)

    async def report(self) -> None:
        """Send the reports of all followers to the leaders, until cancelled."""
        while True:
            for member in self.members:
                for other in self.members:
                    if other.is_running and member.is_leader and other is not member:
                        position, is_eligible = other.follower.state.position, other.follower.state.readiness.ready
                        member.election_driver.note_peer(other.name, PeerReport(position, is_eligible))
            await asyncio.sleep(1)

    async def restart(self, member: Member) -> None:
        """Kill a replica, and start a new one with its name."""
        await member.kill()
        index = self.members.index(member)
        self.members[index] = Member(self, member.name, jitter=(index + 0.5) / len(self.members))
        self.members[index].start()

    @property
    def leaders(self) -> list[Member]:
        """The running replicas that accept writes."""
        return [member for member in self.members if member.is_running and member.is_leader]

    async def leader(self) -> Member:
        """Wait until all running replicas see the same leader, and return this leader."""
        async with asyncio.timeout(60):
            while True:
                (*leaders,) = self.leaders
                running = [member for member in self.members if member.is_running]
                if len(leaders) == 1 and {m.election_driver.view.name for m in running} == {leaders[0].name}:
                    assert leaders[0].election_driver.view.role is Role.LEADER
                    return leaders[0]
                await asyncio.sleep(0.01)


@asynccontextmanager
async def replica_group(size: int) -> AsyncIterator[ReplicaGroup]:
    """Start a group of replicas, and kill them afterwards."""
    made = ReplicaGroup(size)
    for member in made.members:
        member.start()
    reports = asyncio.create_task(made.report())
    try:
        yield made
    finally:
        reports.cancel()
        for member in made.members:
            await member.kill()

"""Replicas on one in-memory log that elect a leader, in one process and in virtual time (`virtual_time.run`)."""

import asyncio
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.aio.completion import CompletionQueue
from sharedlogkv_replica.core.leadership.leader_view import LeaderView, Role
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite
from tests.support.log.memory import FaultyLog, MemoryBroker
from tests.support.replica.app import build_app
from tests.support.replica.network import Network


class Member:
    """One replica. Its peer port is in the group's network, and its other ports do not listen.

    Attributes:
        views: all changes of `ElectionDriver.view`, in order.
    """

    def __init__(self, group: "ReplicaGroup", name: str, *, jitter: float) -> None:
        self.name = name
        self.log = FaultyLog(group.broker)
        self._app = build_app(
            self.log,
            name=name,
            write_mode=WriteMode.LEADER,
            peer_address=name,
            peer_secret_file=group.secret_file,
            jitter=jitter,
        )
        self._network, self._address = group.network, f"{name}:8081"
        self._app.peer_endpoint.connector.connect = group.network.connect
        self.replica = replica = self._app.replica
        self.window, self.follower, self.committer = replica.window, replica.follower, replica.committer
        self.election_driver = replica.leader_mode.election_driver
        self.views: list[LeaderView] = []
        self._tell_view, self.election_driver._on_view = self.election_driver._on_view, self._note_view
        self._completions = CompletionQueue()
        self._task: asyncio.Task[None] | None = None

    def _note_view(self, view: LeaderView) -> None:
        self.views.append(view)
        self._tell_view(view)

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
        return self._task is not None

    def start(self) -> None:
        """Start this replica."""
        self._network.servers[self._address] = self._app.peers.accept
        self._task = asyncio.create_task(self._app.replica.run())

    async def kill(self) -> None:
        """End this replica without a resignation."""
        task, self._task = self._task, None
        if task is not None:
            del self._network.servers[self._address]
            task.cancel()
            await asyncio.wait([task])
            await self._app.peers.stop(timeout_seconds=0)
            await self._app.peer_endpoint.connector.close()


class ReplicaGroup:
    """Replicas on one log.

    Attributes:
        log_ahead_seconds: time by which the clock of the log is ahead of the replicas' clocks.
    """

    def __init__(self, size: int, folder: Path) -> None:
        self.secret_file = folder / "secret"
        self.secret_file.write_text("shared by the replicas of one store")
        self.network = Network()
        self.log_ahead_seconds = 0.0
        self.broker = MemoryBroker(
            compaction_lag_seconds=600, now_ms=lambda: clock.unix_ms() + int(self.log_ahead_seconds * 1000)
        )
        self.members = [Member(self, f"replica-{n}", jitter=(n + 0.5) / size) for n in range(size)]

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
    with tempfile.TemporaryDirectory() as folder:
        made = ReplicaGroup(size, Path(folder))
        for member in made.members:
            member.start()
        try:
            yield made
        finally:
            for member in made.members:
                await member.kill()

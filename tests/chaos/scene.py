"""The parts of a run that a nemesis can use: brokers, a topic, replicas, clients, and the evidence of an effect."""

import asyncio
import random
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Final, TypeVar

from sharedlogkv_replica.core.control_records import Claim, Resignation
from sharedlogkv_replica.core.placement.broker_zone import SETTLE_SECONDS
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.history import Recorder
from tests.chaos.log_watch import LogWatch
from tests.chaos.replicas import Replica, leaders
from tests.chaos.workload import SharedState
from tests.support.log.kafka import KafkaCluster
from tests.support.waiting import DeadlinePassed, wait_until
from tools.commands import run
from tools.testbed import layout

T = TypeVar("T")

TOPIC_CONFIG: Final = {
    "cleanup.policy": "compact",
    "message.timestamp.type": "LogAppendTime",
    "min.insync.replicas": "2",
    # Compact all the time. Only recent records stay, because the replicas need the request ids in them.
    "min.compaction.lag.ms": "20000",
    "max.compaction.lag.ms": "25000",
    "min.cleanable.dirty.ratio": "0.01",
    "segment.ms": "5000",
    "delete.retention.ms": "600000",
}
RECOVERY_SECONDS: Final = 120.0
OUTAGE_SECONDS: Final = 0.3
"""Without a fault, writes never wait for this time."""

_YOUNG_TERM_SECONDS: Final = SETTLE_SECONDS - 2
_MOVE_SECONDS: Final = SETTLE_SECONDS + 3
_READ_AGAIN_SECONDS: Final = 2.0


class NoEffect(AssertionError):
    """A nemesis had no effect, so the run proves nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scene:
    """The parts of a run that a nemesis can use. Call its methods from one task at a time.

    Attributes:
        testbed: the program `testbed`.
        folder: folder for files of this run.
        kafka: the brokers, with all permissions.
        brokers: number of brokers. They have the numbers from 1 on.
        topic: name of the topic.
        replicas: all replicas that the clients use, also stopped ones.
        spare: an additional replica. It runs only if a nemesis starts it.
        clients: common state of the clients, for example the replicas that they use.
        recorder: the history.
        watch: reads the log.
        chance: source of random decisions.
        write_mode: write mode of the replicas.
        breaches: broken promises that a nemesis has found.
        say: prints a message about the progress.
    """

    testbed: str
    folder: Path
    kafka: KafkaCluster
    brokers: int
    topic: str
    replicas: Sequence[Replica]
    spare: Replica
    clients: SharedState
    recorder: Recorder
    watch: LogWatch
    chance: random.Random
    write_mode: WriteMode
    breaches: list[str]
    say: Callable[[str], None]

    @property
    def has_leader(self) -> bool:
        """True if the replicas elect a leader."""
        return self.write_mode is WriteMode.LEADER

    @property
    def broker_hosts(self) -> list[str]:
        """Names of the testbed's hosts on which the brokers run."""
        return [layout.broker_name(number) for number in range(1, self.brokers + 1)]

    def note(self, text: str) -> None:
        """Print an action of the nemesis, and add it to the history."""
        self.recorder.note(text)
        self.say(text)

    async def fault(self, *words: str) -> None:
        """Break or repair a part of the testbed, with the command `testbed fault`."""
        await asyncio.to_thread(run, self.testbed, "fault", *words, timeout_seconds=120)

    async def restart_broker(self, number: int) -> None:
        """Stop a broker and start it again. Wait until it is an in-sync replica."""
        await self.fault("broker-stop", str(number))
        await self.fault("broker-start", str(number))
        await self.until_in_sync()

    async def victim(self) -> Replica:
        """Return the leader. If the write mode has no leader, return any running replica."""
        if not self.has_leader:
            return self.chance.choice([replica for replica in self.replicas if replica.runs])
        return await self.until(partial(self._find_staying_leader, time.monotonic() + _MOVE_SECONDS), "a leader")

    def _find_staying_leader(self, move_deadline: float) -> Replica | None:
        """Return the leader, unless it may move to another zone before a fault hits it. A young term does not move."""
        for leader in leaders(self.replicas):
            if time.monotonic() > move_deadline:
                return leader
            claim = next((each for each in reversed(self.watch.seen) if isinstance(each.record, Claim)), None)
            if claim is not None:
                is_young = time.monotonic() < claim.at / 1e9 + _YOUNG_TERM_SECONDS
                if (is_young or not leader.awaits_move) and leader.term == claim.offset and leader.role == "leader":
                    return leader
        return None

    async def follower(self) -> Replica:
        """Return a replica that does not lead, chosen by chance."""
        return self.chance.choice(self.others(await self.victim()))

    def others(self, replica: Replica) -> list[Replica]:
        """Return the clients' replicas without this one."""
        return [other for other in self.replicas if other is not replica]

    async def until(
        self,
        probe: Callable[[], T | None],
        what: str,
        *,
        seconds: float = RECOVERY_SECONDS,
        every_seconds: float = 0.1,
    ) -> T:
        """Wait until `probe` returns a true value, and return this value.

        Raises:
            DeadlinePassed: there was no such value in time.
        """
        return await asyncio.to_thread(
            wait_until, probe, what=what, timeout_seconds=seconds, every_seconds=every_seconds
        )

    async def until_effect(
        self,
        probe: Callable[[], T | None],
        what: str,
        *,
        seconds: float = RECOVERY_SECONDS,
        every_seconds: float = 0.1,
    ) -> T:
        """Wait for the evidence that a nemesis had an effect: a true value of `probe`. Return this value.

        Raises:
            NoEffect: there was no such value in time.
        """
        try:
            return await self.until(probe, what, seconds=seconds, every_seconds=every_seconds)
        except DeadlinePassed as error:
            raise NoEffect(f"not seen: {what}") from error

    async def until_new_term(self, than: int | None, what: str) -> None:
        """Wait until a later term than `than` has begun. Return at once if the write mode has no leader.

        Raises:
            NoEffect: no replica has claimed in time.
        """
        if not self.has_leader:
            return
        begin = time.monotonic()
        await self.until_effect(lambda: self.watch.term != than, f"a new term after {what}")
        offset, claim = self.watch.claims[-1]
        took = time.monotonic() - begin
        self.note(f"  {claim.replica} claimed term {offset} as {claim.producer} after {took:.1f} s")

    async def until_disturbed(self, mark: int, what: str) -> None:
        """Wait until requests after the mark have failed or have an unknown outcome (see `disturbed_requests`).

        Raises:
            NoEffect: there was no such request in time.
        """
        count = await self.until_effect(lambda: self.disturbed_requests(mark), f"disturbed requests after {what}")
        self.note(f"  {count} requests failed or are in doubt")

    async def until_steady(self) -> None:
        """Wait until all replicas are Ready, and writes are acknowledged again."""
        mark = self.recorder.mark
        begin = time.monotonic()
        for replica in self.replicas:
            await asyncio.to_thread(replica.await_ready)
        await self.until(lambda: len(self.recorder.writes_ended("ok", since=mark)) >= 20, "acknowledged writes")
        self.note(f"  steady again after {time.monotonic() - begin:.1f} s")

    async def until_leader_is_known(self) -> None:
        """Wait until all replicas name the leader of the newest term. Return at once if the write mode has none."""

        def is_known() -> bool:
            return all(replica.term == self.watch.term for replica in self.replicas)

        if self.has_leader:
            await self.until(is_known, "a leader that all replicas know")

    async def until_compacted(self, values: Collection[str]) -> None:
        """Wait until compaction has removed all records with these values.

        Raises:
            NoEffect: the records are still there.
        """

        def compacted() -> bool:
            return self.watch.read_again().values.isdisjoint(values)

        await self.until_effect(compacted, "compaction", every_seconds=_READ_AGAIN_SECONDS)

    async def until_in_sync(self) -> None:
        """Wait until every broker is an in-sync replica of the partition."""
        await self.until(lambda: self.kafka.in_sync(self.topic) == self.brokers, "all copies in sync")

    def removed_records(self) -> int:
        """Return the number of records that compaction has removed so far. This reads the whole log."""
        records = self.watch.records  # Count these first, because records arrive all the time.
        return max(0, records - self.watch.read_again().records)

    def disturbed_requests(self, mark: int) -> int:
        """Return the number of writes after the mark that failed or have an unknown outcome.

        In the write mode `ReadOnly`, replicas take no writes. There, failed reads count instead.
        """
        if self.write_mode is WriteMode.READ_ONLY:
            return len(self.recorder.reads_ended("fail", since=mark))
        return len(self.recorder.writes_ended("fail", "info", since=mark))

    def disturbances(self, mark: int, seen: int) -> list[str]:
        """Return descriptions of all effects on the clients and the election. An empty list means that there was none.

        Args:
            mark: requests after this mark of the history count.
            seen: number of control records that do not count, because they are older.
        """
        records = [entry.record for entry in self.watch.seen[seen:]]
        changes = sum(isinstance(record, Claim | Resignation) for record in records)
        troubled = self.disturbed_requests(mark)
        outage = self.longest_outage(mark)
        found = {
            f"{changes} claims and resignations": changes > 0,
            f"{troubled} requests that failed or are in doubt": troubled > 0,
            f"no write acknowledged for {outage:.1f} s": outage >= OUTAGE_SECONDS,
        }
        return [words for words, disturbed in found.items() if disturbed]

    def longest_outage(self, mark: int) -> float:
        """Return the longest time in seconds without an acknowledged write.

        The first interval begins with the last acknowledged write before the mark.
        """
        last = self.recorder.last_acknowledged(before=mark)
        ends = self.recorder.writes_ended("ok", since=mark)
        times = [end.at for end in ([last] if last is not None else []) + ends]
        return max((late - early for early, late in pairwise(times)), default=0) / 1e9

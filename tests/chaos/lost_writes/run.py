"""A run in which the brokers lose acknowledged records. It has its own topic: the other checks allow no loss."""

import asyncio
import random
import shutil
import signal
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, TypeVar

from sharedlogkv_replica.core.keys import is_reserved
from tests.chaos.lost_writes.apis import EtcdApi, HttpApi
from tests.chaos.lost_writes.checks import check_final_maps, check_no_loss_reported, check_observations, reports_loss
from tests.chaos.lost_writes.clients import Clients
from tests.chaos.lost_writes.nemeses import LOSS_NEMESES, LossNemesis
from tests.chaos.lost_writes.observations import Change, Listing, State
from tests.chaos.nemesis_runner import Report
from tests.chaos.replicas import Replica, Setting, leaders
from tests.chaos.run import BROKERS, REPLICAS, Options
from tests.chaos.scene import RECOVERY_SECONDS, NoEffect
from tests.chaos.topic_codec import PLAIN, EncryptedCodec, TopicCodec
from tests.support.log.kafka import COMPACTED, KafkaCluster
from tests.support.waiting import DeadlinePassed, wait_until
from tools import commands
from tools.testbed import layout

T = TypeVar("T")

_TOPIC_CONFIG: Final = {**COMPACTED, "min.insync.replicas": "2"}
"""The only segment stays open, so Kafka compacts nothing. The topic then shows all changes that were not lost."""
_WRITES: Final = 50
"""Least number of writes that each nemesis loses."""
_COMPARES: Final = 3
"""Number of lost puts with which each client compares after a loss."""


async def run_losses(options: Options) -> Report:
    """Run each nemesis of `LOSS_NEMESES` in `options.nemeses` once, and return the report.

    Raises:
        AssertionError: the replicas or the brokers do not start.
        ExceptionGroup: a client got an answer that its protocol does not have.
    """
    folder = options.folder / f"lost-writes-{options.seed}"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    kafka, topic = KafkaCluster(options.bootstrap_servers), f"chaos-{uuid.uuid4().hex[:12]}"
    log_id = await asyncio.to_thread(kafka.create_topic, topic, config=_TOPIC_CONFIG, replication_factor=BROKERS)
    setting = Setting(
        testbed=options.testbed,
        log=f"kafka://{options.bootstrap_servers}/{topic}",
        log_id=log_id,
        write_mode="Leader",
        folder=folder,
        program=options.program,
        lease_seconds=options.lease_seconds,
        codec=EncryptedCodec(folder / "keys", log_id) if options.is_encrypted else PLAIN,
    )
    replicas = [Replica(setting, number) for number in range(1, REPLICAS + 1)]
    report = Report(folder)
    with ExitStack() as stack:
        for replica in replicas:
            stack.callback(replica.kill)
            replica.start()
        await _Run(options, topic, setting.codec, replicas, report).carry_out()
    setting.codec.judge(report.facts, report.breaches)
    return report


class _Run:
    def __init__(
        self, options: Options, topic: str, codec: TopicCodec, replicas: Sequence[Replica], report: Report
    ) -> None:
        self._options = options
        self._topic = topic
        self._codec = codec
        self._replicas = replicas
        self._report = report
        self._chance = random.Random(options.seed)
        self._clients = Clients([partial(api, each) for each in replicas for api in (HttpApi, EtcdApi)], options.seed)
        self._seen = self._clients.seen

    async def carry_out(self) -> None:
        for replica in self._replicas:
            await asyncio.to_thread(replica.await_ready)
        async with self._clients.running():
            await self._until_written(_WRITES)
            statuses = {each.name: await asyncio.to_thread(each.status) for each in self._replicas}
            self._report.breaches += check_no_loss_reported(statuses)
            for name in self._options.nemeses:
                self._options.say(f"== {name}")
                try:
                    self._report.facts.append(f"{name}: {await self._lose_writes(LOSS_NEMESES[name])}")
                except (NoEffect, DeadlinePassed) as error:
                    self._report.breaches.append(f"{name}: {error}")
                    break
            await self._clients.stop_writing()
            await self._judge()

    async def _lose_writes(self, nemesis: LossNemesis) -> str:
        """Run a nemesis, wait until the store has recovered, and return the evidence of the loss.

        Raises:
            NoEffect: the topic still has writes that it should have lost.
            DeadlinePassed: the store does not recover.
        """
        first = len(self._seen.writes)
        loss = nemesis.loss(self._fault, self._options.bootstrap_servers, self._topic, layout.broker_name)
        self._clients.may_lose_writes = True
        await asyncio.to_thread(loss.begin)
        await self._until_written(_WRITES)
        listing = await self._until_listed(self._seen.writes[-1].change.revision)
        victim = await self._choose_replica(is_leader=nemesis.hits_leader)
        if nemesis.signal:
            self._options.say(f"{nemesis.signal.name} {victim.name}")
            victim.signal(nemesis.signal)
        await asyncio.to_thread(loss.stop_brokers)
        self._clients.may_lose_writes = False
        acknowledged = [write.change for write in self._seen.writes[first:]]

        if nemesis.signal is signal.SIGKILL:
            victim.start()
        await asyncio.to_thread(loss.start_brokers)
        self._options.say("  the brokers are in sync")
        if nemesis.signal is signal.SIGSTOP:
            # The log grows past its old end, so that the offsets do not show the loss to the frozen replica.
            await self._until_written(2 * len(acknowledged))
            victim.signal(signal.SIGCONT)
        await self._until_written(_WRITES)
        self._options.say("  the store accepts writes")

        topic = await asyncio.to_thread(self._read_topic)
        lost = sorted(set(acknowledged) - set(topic))
        lost_puts = [change for change in lost if change.value is not None]
        if not any(put in listing.state.values() for put in lost_puts):
            raise NoEffect(f"no effect: the topic has all writes in the list of revision {listing.revision}")
        self._clients.resume_watches(listing)
        await self._until(self._clients.compare_with(lost_puts[-_COMPARES:]), "answers to compares with lost revisions")
        await self._until(lambda: all(map(_serves_with_warning, self._replicas)), "a warning of each Ready replica")
        return f"{len(lost)} acknowledged writes are lost, of the revisions {lost[0].revision} to {lost[-1].revision}"

    async def _judge(self) -> None:
        """Make all checks. The writers must have stopped."""
        topic, seen = await self._await_last_revision(), self._seen
        maps = {replica.name: await asyncio.to_thread(_read_map, replica) for replica in self._replicas}
        self._report.breaches += check_observations(seen, topic) + check_final_maps(maps, topic)
        self._report.judged = counts = {
            "writes": len(seen.writes),
            "conditional writes": sum(write.compared is not None for write in seen.writes),
            "lists": len(seen.listings),
            "watch events": sum(len(line.changes) for cache in seen.caches for line in cache.lines),
            "ended watches": sum(cache.is_ended for cache in seen.caches),
        }
        self._report.facts.append("judged: " + ", ".join(f"{count} {kind}" for kind, count in counts.items()))
        self._report.breaches += [f"no {kind} were judged" for kind, count in counts.items() if not count]

    async def _await_last_revision(self) -> list[Change]:
        """Return the topic's changes, once replicas and watches have them all. Otherwise the checks say who lags."""

        def is_reached() -> bool:
            revisions = {replica.status()["store"]["revision"] for replica in self._replicas}
            revisions |= {cache.revision for cache in self._seen.caches if not cache.is_ended}
            return revisions == {self._read_topic()[-1].revision}

        with suppress(DeadlinePassed):
            await self._until(is_reached, "the last revision")
        return await asyncio.to_thread(self._read_topic)

    def _read_topic(self) -> list[Change]:
        """Return the changes in the topic, without the replica's decoder."""
        return [
            Change(int(entry.rev.split()[0]), entry.key.decode(), entry.value and entry.value.decode())
            for entry in self._codec.decode_entries(KafkaCluster(self._options.bootstrap_servers).read(self._topic))
            if not is_reserved(entry.key)
        ]

    async def _choose_replica(self, *, is_leader: bool) -> Replica:
        leader = (await self._until(lambda: leaders(self._replicas), "a leader"))[0]
        return leader if is_leader else self._chance.choice([each for each in self._replicas if each is not leader])

    async def _until_written(self, count: int) -> None:
        goal = len(self._seen.writes) + count
        await self._until(lambda: len(self._seen.writes) >= goal, "acknowledged writes")

    async def _until_listed(self, revision: int) -> Listing:
        def find() -> Listing | None:
            return next((each for each in self._seen.listings if each.revision >= revision), None)

        return await self._until(find, f"a list of revision {revision}")

    async def _until(self, probe: Callable[[], T | None], what: str) -> T:
        return await asyncio.to_thread(wait_until, probe, what=what, timeout_seconds=RECOVERY_SECONDS)

    def _fault(self, *words: str) -> None:
        self._options.say(" ".join(words))
        commands.run(self._options.testbed, "fault", *words, timeout_seconds=RECOVERY_SECONDS)


def _serves_with_warning(replica: Replica) -> bool:
    status = replica.status()
    return status["ready"] and reports_loss(status)


def _read_map(replica: Replica) -> State:
    return {key: Change(version, key, value) for key, (version, value) in replica.items().items()}

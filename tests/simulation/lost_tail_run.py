"""A run in which the log loses acknowledged records, with the clients and checks of `tests/chaos/lost_writes/`.

Faults of all kinds come between the losses. During a loss, one replica may be killed or paused. At least one other
replica then runs and reaches the log: if none that has seen the lost records is left, only the operator knows of them.
"""

import asyncio
from contextlib import ExitStack
from functools import partial
from typing import Final

from sharedlogkv_replica.core.keys import is_reserved
from sharedlogkv_replica.core.records import LogRecord
from tests.chaos.lost_writes.apis import HttpApi
from tests.chaos.lost_writes.checks import check_final_maps, check_observations, reports_loss
from tests.chaos.lost_writes.clients import Clients
from tests.chaos.lost_writes.observations import Change
from tests.chaos.nemesis_runner import Report
from tests.simulation.clients.grpc import SimulatedEtcdApi
from tests.simulation.faults import Nemesis
from tests.simulation.settings import Settings
from tests.support.log.memory import Fault

_LOSSES: Final = 2
_WRITES: Final = 10
"""Least number of writes that each loss destroys."""
_COMPARES: Final = 2


async def run_with_lost_tail(nemesis: Nemesis, settings: Settings, report: Report) -> None:
    """Run the clients during the losses and a calm phase, and add the results of all checks to `report`."""
    await _Run(nemesis, settings).carry_out(report)


class _Run:
    def __init__(self, nemesis: Nemesis, settings: Settings) -> None:
        self._nemesis = nemesis
        self._settings = settings
        self._store = store = nemesis.store
        openers = [partial(api, replica) for replica in store.replicas for api in (HttpApi, SimulatedEtcdApi)]
        self._clients = Clients(openers, store.world.seed, slowdown=settings.slowdown)
        self._seen = self._clients.seen
        self._changes: list[tuple[int, Change]] = []  # by offset, also those that compaction has removed
        store.broker.listeners.append(self._add_record)

    @property
    def _topic(self) -> list[Change]:
        return [change for _, change in self._changes]

    def _add_record(self, record: LogRecord) -> None:
        offset, key, value, rev = record
        if not is_reserved(key):
            self._changes.append((offset, Change(int(rev.split()[0]), key.decode(), value and value.decode())))

    async def carry_out(self, report: Report) -> None:
        store, seen, settings = self._store, self._seen, self._settings
        async with self._clients.running():
            await self._until_written()
            for _ in range(_LOSSES):
                await self._nemesis.run(seconds=settings.fault_seconds / _LOSSES / 2, at_once=settings.nemeses)
                await self._lose_tail()
            await self._clients.stop_writing()
            await store.until(self._has_last_revision, "the last revision at all replicas and watches")
            maps = {
                replica.name: {key: Change(version, key, value) for key, (version, value) in items.items()}
                for replica in store.replicas
                for items in [await replica.items()]
            }
            report.breaches += check_observations(seen, self._topic) + check_final_maps(maps, self._topic)
        report.judged |= {
            "lost writes": len({write.change for write in seen.writes} - set(self._topic)),
            "watches that a loss has ended": sum(cache.is_ended for cache in seen.caches),
        }

    async def _lose_tail(self) -> None:
        store, broker, nemesis = self._store, self._store.broker, self._nemesis
        await store.start()
        self._clients.may_lose_writes = True
        await self._until_written()  # so that the requests which began earlier have ended
        await asyncio.sleep(self._settings.write_timeout_seconds)
        end = broker.end
        await self._until_written()
        revision = self._topic[-1].revision
        await store.until(lambda: all(each.app.replica.revision >= revision for each in store.replicas), "the writes")
        await store.until(lambda: self._seen.listings[-1].revision >= revision, "a list with the writes")
        listing, lost = self._seen.listings[-1], [change for offset, change in self._changes if offset >= end]

        victim = nemesis.choose_victim()
        fate = nemesis.chance.choice(("none", "kill", "pause")) if len(store.replicas) > 1 else "none"
        store.world.note(f"the log loses the offsets from {end} on; fault of {victim.name}: {fate}")
        nemesis.counts["lose_tail"] += 1
        with ExitStack() as stack:
            if fate == "kill":
                victim.kill()
                nemesis.start(victim)
            elif fate == "pause":
                stack.enter_context(victim.paused())
            broker.fault = Fault.UNREACHABLE
            await nemesis.wait()
            broker.lose_from(end)
            self._changes = [(offset, change) for offset, change in self._changes if offset < end]
            self._clients.may_lose_writes = False
            broker.fault = None
            await self._until_written(nemesis.chance.choice((1, 4 * _WRITES)))

        await self._until_written()
        self._clients.resume_watches(listing)
        puts = [change for change in lost if change.value is not None]
        await store.until(self._clients.compare_with(puts[-_COMPARES:]), "answers to compares with lost revisions")
        await store.start()
        for replica in store.replicas:
            assert reports_loss(await replica.status()), f"{replica.name} does not warn of the lost writes"

    async def _until_written(self, count: int = _WRITES) -> None:
        goal = len(self._seen.writes) + count
        await self._store.until(lambda: len(self._seen.writes) >= goal, "acknowledged writes")

    def _has_last_revision(self) -> bool:
        revisions = {replica.app.replica.revision for replica in self._store.replicas}
        revisions |= {cache.revision for cache in self._seen.caches if not cache.is_ended}
        return revisions == {self._changes[-1][1].revision}

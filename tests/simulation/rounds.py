"""A round: the part of a run before or after its losses, with faults and then a calm phase.

The log keeps all records of a round. So the clients and checks of the chaos run apply in full, on keys of their own.
"""

import asyncio
from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, contextmanager
from functools import partial
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import CLAIM_KEY, Claim, decode_control_record
from sharedlogkv_replica.core.records import Entry, LogRecord
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.answers import check_answers
from tests.chaos.final_state import check_all_logged, check_nothing_lost
from tests.chaos.history import Operation, Recorder, operations
from tests.chaos.linearizability import check_linearizability
from tests.chaos.log_watch import LogContents
from tests.chaos.planned_requests import ABILITIES
from tests.chaos.robustness.clients import LONGEST_TTL_SECONDS, Context, LeaseHolder, Transactor
from tests.chaos.robustness.judge import judge
from tests.chaos.robustness.observations import Keys, Observations
from tests.chaos.robustness.topic import LEASE_KEY_PREFIX
from tests.chaos.robustness.traffic import Clients, build_http_clients, robustness_traffic
from tests.chaos.samples import Samples
from tests.chaos.workload import SharedState, Workload
from tests.simulation.admin import Admin
from tests.simulation.clients.etcd import EtcdLeaseHolder, EtcdTransactor, EtcdWatcher
from tests.simulation.clients.locks import LockHolder
from tests.simulation.clients.probes import Probes
from tests.simulation.clients.retries import Retries
from tests.simulation.scene import ADMIN_TOKEN, Scene
from tests.simulation.settings import Feature
from tests.simulation.store import MAX_CLOCK_RATE
from tests.simulation.world.log import Broker
from tests.support.background import in_background

CALM_SECONDS: Final = 45.0
"""After the last fault, every replica must serve within this time. It covers the longest lease and the delay after a
refused claim."""

_SINGLE_KEY_CLIENTS: Final = 5
_FIRST_ETCD_CLIENT: Final = 20


class _Producer:
    """The `LogProducer` of a store that is `ReadOnly`."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker

    async def append(self, key: str, value: str | None) -> int:
        return self._broker.append([Entry(key.encode(), None if value is None else value.encode())]) + 1


class Round:
    """The round with this number, from 1 on."""

    def __init__(self, scene: Scene, admin: Admin, number: int) -> None:
        self._scene = scene
        self._admin = admin
        self._number = number
        self._folder = scene.report.folder / f"round{number}"
        self._log = LogContents()
        self._samples = Samples()
        self._lock_holders: list[LockHolder] = []
        self._probes: list[Probes | Retries] = []

    async def carry_out(self) -> None:
        """Run the clients and the faults, and report the results of all checks."""
        scene, settings = self._scene, self._scene.settings
        scene.world.note(f"round {self._number} begins")
        scene.busy.set()
        self._folder.mkdir()
        with Recorder(self._folder / "history.jsonl") as recorder, self._listening():
            await self._admin.await_replicas()
            shared, seed = self._build_shared_state(recorder), scene.world.seed * 10 + self._number
            abilities = ABILITIES[settings.write_mode]
            workload = Workload(shared, seed=seed, clients=_SINGLE_KEY_CLIENTS, abilities=abilities)
            traffic = robustness_traffic(
                shared,
                self._log.history,
                seed=seed,
                write_mode=settings.write_mode,
                breaches=scene.report.breaches,
                build_clients=self._build_clients,
            )
            collectors = [partial(self._samples.collect, replica, shared) for replica in scene.replicas]
            async with traffic as seen, workload, in_background(*collectors):
                await _await_progress(workload)
                await self._run_faults(shared)
                scene.world.note("the calm phase begins")
                scene.busy.clear()
                await self._admin.await_repairs()
                await _await_progress(workload)
            await workload.read_all()
        self._judge(shared, seen)

    def _build_shared_state(self, recorder: Recorder) -> SharedState:
        scene, broker = self._scene, self._scene.store.broker
        return SharedState(
            {replica.name: replica.address for replica in scene.replicas},
            recorder,
            broker.log_id,
            prefix=f"k{self._number}-",
            transaction_prefix=f"t{self._number}-",
            producer=_Producer(broker) if scene.settings.write_mode is WriteMode.READ_ONLY else None,
            slowdown=scene.settings.slowdown,
            access_token=ADMIN_TOKEN,
        )

    def _build_clients(self, context: Context) -> Clients:
        features, number = self._scene.settings.features, _FIRST_ETCD_CLIENT
        if not context.has_leader:
            return build_http_clients(context)
        writers, watchers = [Transactor(context, 2)], build_http_clients(context).watchers
        if Feature.TRANSACTIONS in features:
            keys = Keys(context.shared.transaction_prefix, is_prefix=True)
            writers += [Transactor(context, 3), LeaseHolder(context, 4)]
            writers += [EtcdTransactor(context, number + 3), EtcdLeaseHolder(context, number + 4)]
            watchers.append(EtcdWatcher(context, number + 5, lambda _: keys, has_previous=True, varies_start=True))
        if Feature.LOCKS in features:
            self._lock_holders = [LockHolder(context, number + each, self._log.history) for each in range(3)]
        return Clients([*writers, *self._lock_holders], watchers)

    async def _run_faults(self, shared: SharedState) -> None:
        scene, settings = self._scene, self._scene.settings
        if ABILITIES[settings.write_mode].linearizable:
            self._probes.append(Probes(shared))
        if Feature.RETRIES in settings.features:
            self._probes.append(Retries(scene, f"once{self._number}."))
        async with AsyncExitStack() as stack:
            for probe in self._probes:
                await stack.enter_async_context(probe.running())
                scene.nemesis.listeners.append(probe.on_fault)
            await scene.nemesis.run(settings.faults, seconds=settings.fault_seconds, at_once=settings.nemeses)
            scene.nemesis.listeners.clear()

    @contextmanager
    def _listening(self) -> Iterator[None]:
        listeners, topic = self._scene.store.broker.listeners, self._log.history
        topic.granted_at |= dict.fromkeys(self._scene.model.leases, 0)
        topic.long_leases |= set(topic.granted_at)
        listeners.append(self._add_record)
        yield
        listeners.remove(self._add_record)

    def _add_record(self, record: LogRecord) -> None:
        _, key, value, _ = record
        self._log.add(record, read_at=int(self._scene.now * 1e9))
        if key.startswith(LEASE_KEY_PREFIX):
            leases = self._scene.model.leases.items()
            self._log.history.long_leases |= {name for name, lease in leases if lease["ttl"] > LONGEST_TTL_SECONDS}
        elif key == CLAIM_KEY and isinstance(claim := decode_control_record(key, value), Claim):
            for probe in self._probes:
                probe.on_claim(claim.replica)

    def _judge(self, shared: SharedState, seen: Observations) -> None:
        scene, topic = self._scene, self._log.history
        # etcd's validator needs the whole past of a key, so it gets only the keys of this round.
        own_prefixes = shared.prefix, shared.transaction_prefix
        topic.foreign_groups |= {group for group in topic.groups if not group.startswith(own_prefixes)}
        history, verdict = operations(shared.recorder.events), check_linearizability(shared.recorder.path)
        has_leader = scene.settings.has_leader
        judgement = judge(seen, topic, self._folder, replicas=[], has_leader=has_leader, clock_rate=MAX_CLOCK_RATE)
        scene.report.breaches += [
            *shared.unexpected_answers,
            *self._samples.differences,
            *verdict.failures,
            *check_answers(history),
            *check_nothing_lost(history, scene.model.head.as_map()),
            *check_all_logged(history, self._log.values),
            *_check_refused_puts(history, self._log.values),
            *judgement.breaches,
        ]
        scene.reached.update(judgement.counts)
        scene.reached["operations in Porcupine"] += verdict.operations
        scene.reached["comparisons of two replicas"] += self._samples.comparisons
        scene.reached["locks"] += sum(holder.acquisitions for holder in self._lock_holders)


def _check_refused_puts(history: Sequence[Operation], logged_values: set[str]) -> Iterator[str]:
    for each in history:
        is_refused = each.outcome == "fail" or (each.outcome == "ok" and not each.end.held)
        if is_refused and each.invocation.kind == "put" and each.invocation.value in logged_values:
            yield f"{each.invocation} is in the log, although it ended with {each.end}"


async def _await_progress(workload: Workload) -> None:
    deadline = clock.monotonic() + CALM_SECONDS
    while not await workload.is_served_by_all():
        assert clock.monotonic() < deadline, f"without any fault, the store makes no progress within {CALM_SECONDS} s"
        await asyncio.sleep(0.2)

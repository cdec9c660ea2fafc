"""A run in which the log keeps all that it has acknowledged: the clients and checks of the chaos run, and locks."""

import asyncio
from contextlib import nullcontext
from functools import partial
from typing import Final

from sharedlogkv_replica.aio import clock
from sharedlogkv_replica.core.control_records import Claim, decode_control_record
from sharedlogkv_replica.core.keys import is_reserved, is_user_key
from sharedlogkv_replica.core.packed_origins import time_of, user_of
from sharedlogkv_replica.core.records import START, Entry, LogRecord
from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.answers import check_answers
from tests.chaos.final_state import Map, check_all_logged, check_maps, check_nothing_lost
from tests.chaos.history import Recorder, operations
from tests.chaos.linearizability import check_linearizability
from tests.chaos.log_watch import LogContents, check_fence
from tests.chaos.lost_writes.checks import check_no_loss_reported
from tests.chaos.nemesis_runner import Report
from tests.chaos.planned_requests import ABILITIES
from tests.chaos.robustness.clients import Context, LeaseHolder, Transactor
from tests.chaos.robustness.judge import judge
from tests.chaos.robustness.observations import Keys
from tests.chaos.robustness.traffic import Clients, build_http_clients, robustness_traffic
from tests.chaos.samples import Samples
from tests.chaos.workload import SharedState, Workload
from tests.simulation.clients.etcd import EtcdLeaseHolder, EtcdTransactor, EtcdWatcher
from tests.simulation.clients.locks import LockHolder
from tests.simulation.clients.probes import Probes
from tests.simulation.faults import Nemesis
from tests.simulation.settings import Settings
from tests.simulation.store import MAX_CLOCK_RATE, Store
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


async def run_without_loss(nemesis: Nemesis, settings: Settings, report: Report) -> None:
    """Run the clients during the faults and a calm phase, and add the results of all checks to `report`."""
    store, world = nemesis.store, nemesis.store.world
    has_leader = settings.write_mode is WriteMode.LEADER
    log, samples, lock_holders = store.watch_log(), Samples(), list[LockHolder]()

    def build_clients(context: Context) -> Clients:
        if not context.has_leader:
            return build_http_clients(context)
        number = _FIRST_ETCD_CLIENT
        lock_holders.extend(LockHolder(context, number + each, log.history) for each in range(3))
        return Clients(
            [
                *(Transactor(context, 2), Transactor(context, 3), LeaseHolder(context, 4)),
                *(EtcdTransactor(context, number + 3), EtcdLeaseHolder(context, number + 4), *lock_holders),
            ],
            [
                *build_http_clients(context).watchers,
                EtcdWatcher(context, number + 5, lambda _: Keys("t", True), has_previous=True, varies_start=True),
            ],
        )

    with Recorder(report.folder / "history.jsonl") as recorder:
        hosts = {replica.name: replica.address for replica in store.replicas}
        shared = SharedState(hosts, recorder, store.broker.log_id, slowdown=settings.slowdown)
        if settings.write_mode is WriteMode.READ_ONLY:
            shared.producer = _Producer(store.broker)
        abilities = ABILITIES[settings.write_mode]
        workload = Workload(shared, seed=world.seed, clients=_SINGLE_KEY_CLIENTS, abilities=abilities)
        traffic = robustness_traffic(
            shared,
            log.history,
            seed=world.seed,
            write_mode=settings.write_mode,
            breaches=report.breaches,
            build_clients=build_clients,
        )
        collectors = [partial(samples.collect, replica, shared) for replica in store.replicas]
        async with traffic as seen, workload, in_background(*collectors):
            # Before a store's first write, each claim raises its revision. etcd's model has no such step.
            await _await_progress(workload)
            probes = _connect_probes(nemesis, shared, has_leader=has_leader)
            async with probes.running() if abilities.linearizable else nullcontext():
                await nemesis.run(seconds=settings.fault_seconds, at_once=settings.nemeses)
            world.note("the calm phase begins")
            await _await_progress(workload)
        await workload.read_all()
        maps = await _read_maps(store, log)
        report.breaches += check_maps(_read_origins(store))

    history = operations(recorder.events)
    verdict = check_linearizability(recorder.path)
    judgement = judge(
        seen, log.history, report.folder, replicas=list(hosts), has_leader=has_leader, clock_rate=MAX_CLOCK_RATE
    )
    report.breaches += [
        *shared.unexpected_answers,
        *samples.differences,
        *check_maps(maps),
        *verdict.failures,
        *check_answers(history),
        *check_nothing_lost(history, maps["the topic"]),
        *check_all_logged(history, log.values),
        *check_fence(log.seen),
        *judgement.breaches,
        *check_no_loss_reported({replica.name: await replica.status() for replica in store.replicas}),
    ]
    report.judged |= judgement.counts | {
        "operations in Porcupine": verdict.operations,
        "comparisons of two replicas": samples.comparisons,
    }
    if has_leader:
        report.judged["locks"] = sum(holder.acquisitions for holder in lock_holders)


def _connect_probes(nemesis: Nemesis, shared: SharedState, *, has_leader: bool) -> Probes:
    probes = Probes(shared, has_leader=has_leader)

    def notice_claim(record: LogRecord) -> None:
        _, key, value, _ = record
        claim = decode_control_record(key, value) if is_reserved(key) else None
        if isinstance(claim, Claim):
            probes.on_claim(claim.replica)

    nemesis.store.broker.listeners.append(notice_claim)
    nemesis.on_fault = probes.on_fault
    return probes


async def _await_progress(workload: Workload) -> None:
    deadline = clock.monotonic() + CALM_SECONDS
    while not await workload.is_served_by_all():
        assert clock.monotonic() < deadline, f"without any fault, the store makes no progress within {CALM_SECONDS} s"
        await asyncio.sleep(0.2)


async def _read_maps(store: Store, log: LogContents) -> dict[str, Map]:
    """Compact the log, and let a new replica replay it. Return the keys of the topic and of each replica, by name."""
    store.broker.compact_below(store.broker.end)
    store.add_replica().options["start-from"] = "log"
    await store.start()
    topic, replicas = log.history, store.replicas
    await store.until(
        lambda: all(each.app.replica.revision >= topic.revision for each in replicas), "the last revision"
    )
    items = (item for group in topic.groups for item in topic.items_at(group, topic.revision))
    true = {item.key: (item.version, item.value) for item in items}
    return {"the topic": true} | {replica.name: await replica.items() for replica in replicas}


def _read_origins(store: Store) -> dict[str, Map]:
    """Return the time and the user of each key, in the topic and at each replica, by name."""
    topic: dict[str, tuple[int, str]] = {}
    batch = store.broker.fetch(START)
    while batch is not None:
        for (_, key, value, _), origin in zip(batch.records, batch.origins, strict=True):
            if is_user_key(key):
                topic.pop(key.decode(), None)
                topic |= {} if value is None else {key.decode(): (origin.time_ms, origin.user)}
        batch = store.broker.fetch(batch.position)
    maps: dict[str, Map] = {"the topic": topic}
    for replica in store.replicas:
        entries = replica.app.replica.store.scan_visible_with_origins(b"", None)
        maps[replica.name] = {key.decode(): (time_of(found[2]), user_of(found[2])) for key, found in entries}
    return maps

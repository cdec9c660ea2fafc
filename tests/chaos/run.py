"""Carries out one run: starts replicas and clients on a new topic, runs the nemeses, and then makes all checks."""

import asyncio
import random
import shutil
import time
import uuid
from collections.abc import Callable, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from sharedlogkv_replica.core.writes.write_mode import WriteMode
from tests.chaos.answers import check_answers
from tests.chaos.backups import judge_backups, take_backups
from tests.chaos.etcd_traffic.driver import etcd_traffic
from tests.chaos.etcd_traffic.judge import judge_etcd_traffic
from tests.chaos.final_state import Map, check_all_logged, check_maps, check_nothing_lost
from tests.chaos.history import Operation, Recorder, operations
from tests.chaos.linearizability import check_linearizability
from tests.chaos.log_producer import LogProducer
from tests.chaos.log_watch import LogWatch, check_fence
from tests.chaos.lost_writes.checks import check_no_loss_reported
from tests.chaos.nemeses.table import NEMESES, Nemesis
from tests.chaos.nemesis_runner import Report, order, run_nemeses
from tests.chaos.planned_requests import ABILITIES
from tests.chaos.recreation import recreate_the_log
from tests.chaos.releases import name_releases
from tests.chaos.replicas import ETCD_PORT, Replica, Setting
from tests.chaos.robustness.judge import Judgement, judge
from tests.chaos.robustness.observations import Observations
from tests.chaos.robustness.traffic import robustness_traffic
from tests.chaos.samples import Samples
from tests.chaos.scene import TOPIC_CONFIG, Scene
from tests.chaos.topic_codec import PLAIN, EncryptedCodec
from tests.chaos.workload import SharedState, Workload
from tests.support.background import in_background
from tests.support.log.kafka import KafkaCluster
from tests.support.waiting import DeadlinePassed, wait_until
from tools.replica_program import replica_program

REPLICAS: Final = 3
BROKERS: Final = 3
_COMPACTION_SECONDS = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """Options of a run.

    Attributes:
        testbed: the program `testbed`. This process runs inside a testbed with three brokers and four plain hosts.
        bootstrap_servers: address of the testbed's Kafka.
        folder: parent of the run's folder, which contains the history, the output of the replicas, and drawings.
        seed: determines the requests of the clients, and the order of the nemeses.
        seconds: duration of the nemeses; None to run each of them once.
        write_mode: write mode of the replicas. In `ReadOnly`, the clients write to the topic themselves.
        nemeses: names of the nemeses to run; empty for all that work in the write mode.
        compaction: True to require that compaction has removed records.
        recreation: True to delete the topic at the end and create it again, if the replicas write.
        clients: number of concurrent clients.
        program: command that starts a replica.
        earlier_program: the same command for an earlier release, which then runs in one or two replicas; else empty.
        lease_seconds: length of the leader's lease.
        is_encrypted: True to encrypt the topic and the backups.
        say: prints a message about the progress.
    """

    testbed: str
    bootstrap_servers: str
    folder: Path
    seed: int
    seconds: float | None
    write_mode: WriteMode = WriteMode.LEADER
    nemeses: Sequence[str] = ()
    compaction: bool = True
    recreation: bool = True
    clients: int = 10
    program: Sequence[str] = field(default_factory=replica_program)
    earlier_program: Sequence[str] = ()
    lease_seconds: float = 3.0
    is_encrypted: bool = False
    say: Callable[[str], None] = print


def choose(options: Options) -> list[Nemesis]:
    """Return the nemeses of a run.

    Raises:
        KeyError: `options.nemeses` has an unknown name.
    """
    chosen = [NEMESES[name] for name in options.nemeses] or [
        nemesis for nemesis in NEMESES.values() if nemesis.in_short_run or options.seconds is not None
    ]
    return [nemesis for nemesis in chosen if options.write_mode in nemesis.write_modes]


async def run(options: Options) -> Report:
    """Carry out a run, and return its report.

    Raises:
        KeyError: `options.nemeses` has an unknown name.
        AssertionError: the replicas do not start, or do not recover.
    """
    nemeses = choose(options)
    folder = options.folder / f"{options.write_mode.value.lower()}-{options.seed}"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    kafka, topic = KafkaCluster(options.bootstrap_servers), f"chaos-{uuid.uuid4().hex[:12]}"
    log_id = await asyncio.to_thread(kafka.create_topic, topic, config=TOPIC_CONFIG, replication_factor=BROKERS)
    setting = Setting(
        testbed=options.testbed,
        log=f"kafka://{options.bootstrap_servers}/{topic}",
        log_id=log_id,
        write_mode=options.write_mode.value,
        folder=folder,
        program=options.program,
        earlier_program=options.earlier_program,
        lease_seconds=options.lease_seconds,
        codec=EncryptedCodec(folder / "keys", log_id) if options.is_encrypted else PLAIN,
    )
    replicas = [Replica(setting, number) for number in range(1, REPLICAS + 2)]
    with ExitStack() as stack:
        for replica in replicas:
            stack.callback(replica.kill)
        watch = stack.enter_context(LogWatch(options.bootstrap_servers, topic, setting.codec))
        recorder = stack.enter_context(Recorder(folder / "history.jsonl"))
        live, fresh = replicas[:REPLICAS], replicas[REPLICAS]
        shared = SharedState({replica.name: replica.address for replica in live}, recorder, log_id)
        if options.write_mode is WriteMode.READ_ONLY:
            shared.producer = stack.enter_context(LogProducer(options.bootstrap_servers, topic))
        report = Report(folder)
        scene = Scene(
            testbed=options.testbed,
            folder=folder,
            kafka=kafka,
            brokers=BROKERS,
            topic=topic,
            replicas=live,
            spare=fresh,
            clients=shared,
            recorder=recorder,
            watch=watch,
            chance=random.Random(options.seed),
            write_mode=options.write_mode,
            breaches=report.breaches,
            say=options.say,
        )
        seen = await _run_load(options, scene, nemeses, report, has_etcd_port=setting.has_etcd_port)
        maps = await asyncio.to_thread(_maps, scene)
        recorder.flush()
        history = operations(recorder.events)
        report.breaches += (
            shared.unexpected_answers + check_maps(maps) + _check_history(scene, history, maps[fresh.name], report)
        )
        report.breaches[:] = name_releases(report.breaches, recorder.events)
        report.breaches += check_no_loss_reported({replica.name: replica.status() for replica in replicas})
        _check_digests(scene, report)
        await asyncio.to_thread(_check_log, scene, history, report)
        await asyncio.to_thread(_check_robustness, scene, seen, report, has_etcd_port=setting.has_etcd_port)
        if not options.earlier_program:
            await asyncio.to_thread(_check_backups, scene, report)
        if options.compaction:
            await asyncio.to_thread(_check_compaction, scene, report)
        if options.recreation and options.write_mode is not WriteMode.READ_ONLY:
            fresh.kill()
            await recreate_the_log(scene, seed=options.seed)
    return report


async def _run_load(
    options: Options, scene: Scene, nemeses: Sequence[Nemesis], report: Report, *, has_etcd_port: bool
) -> Observations:
    """Run the nemeses while clients send requests and the replicas are compared. Then read every key.

    Return the observations of the transaction clients, lease holders and watchers.
    """
    for replica in scene.replicas:
        replica.start()
    for replica in scene.replicas:
        await asyncio.to_thread(replica.await_ready)
    abilities = ABILITIES[options.write_mode]
    workload = Workload(scene.clients, seed=options.seed, clients=options.clients, abilities=abilities)
    until = None if options.seconds is None else time.monotonic() + options.seconds
    samples = Samples()
    collectors = [partial(samples.collect, replica, scene.clients) for replica in [*scene.replicas, scene.spare]]
    if not options.earlier_program:  # earlier releases serve no backups
        collectors.append(partial(take_backups, scene))
    endpoints = [f"{replica.address}:{ETCD_PORT}" for replica in scene.replicas]
    traffic = robustness_traffic(
        scene.clients, scene.watch.history, seed=options.seed, write_mode=scene.write_mode, breaches=scene.breaches
    )
    async with traffic as seen, workload, in_background(*collectors):
        # Before a store's first write, each claim raises its revision. etcd's model has no such step.
        await scene.until_steady()
        async with etcd_traffic(scene.folder, endpoints) if has_etcd_port else nullcontext():
            ordered = order(nemeses, scene.chance, until=until)
            await run_nemeses(scene, ordered, report, is_mixed=bool(options.earlier_program))
            if report.breaches:
                await scene.fault("heal")
    report.facts.append(f"{samples.comparisons} comparisons of two replicas at one revision")
    report.breaches += samples.differences
    if not samples.comparisons and not report.breaches:  # a failed nemesis may end the run before the first sample
        report.breaches.append("no two replicas were compared at one revision")
    await workload.read_all()
    return seen


def _check_digests(scene: Scene, report: Report) -> None:
    """Check that no replica has reported a wrong state, because no nemesis causes one."""
    outputs = {each.name: each.output.read_text(errors="replace") for each in (*scene.replicas, scene.spare)}
    alarms = ("the map differs", "the history from the donor is wrong", "differs from the digest in the log")
    report.breaches += [
        f"{name} has logged: {alarm}" for name, output in outputs.items() for alarm in alarms if alarm in output
    ]
    starts = sum(output.count('"started from a peer"') for output in outputs.values())
    report.facts.append(f"{starts} starts from a peer")


def _maps(scene: Scene) -> dict[str, Map]:
    """Let the spare replica replay. Return the maps of all replicas, which contain everything that clients know."""
    scene.spare.start(launcher=("env", "SLKV_REPLICA_START_FROM=log"))
    scene.spare.await_ready()
    token = max(scene.clients.token or 0, scene.watch.history.revision)
    replicas = [*scene.replicas, scene.spare]
    for replica in replicas:
        replica.await_revision(token)
    return {replica.name: replica.items() for replica in replicas}


def _check_history(scene: Scene, history: Sequence[Operation], final: Map, report: Report) -> list[str]:
    verdict = check_linearizability(report.folder / "history.jsonl")
    outcomes = [op.outcome for op in history]
    report.facts.append(
        f"{len(history)} operations ({outcomes.count('ok')} answered, {outcomes.count('fail')} failed, "
        f"{outcomes.count('info')} in doubt); {verdict.operations} checked for linearizability, on {verdict.keys} keys"
    )
    return [*verdict.failures, *check_answers(history, scene.recorder.events), *check_nothing_lost(history, final)]


def _check_log(scene: Scene, history: Sequence[Operation], report: Report) -> None:
    """Check that the log fences earlier leaders, and that it contains every acknowledged value."""
    scene.watch.await_position(max(replica.status()["log"]["position"] for replica in scene.replicas))
    report.facts.append(f"{len(scene.watch.claims)} terms")
    scene.watch.codec.judge(report.facts, report.breaches)
    report.breaches += check_fence(scene.watch.seen)
    report.breaches += check_all_logged(history, scene.watch.values)


def _check_robustness(scene: Scene, seen: Observations, report: Report, *, has_etcd_port: bool) -> None:
    """Check transactions, lists, watches, leases and etcd's traffic. `scene.watch` must have read the whole log."""
    replicas = [replica.name for replica in scene.replicas]
    judgement = judge(seen, scene.watch.history, report.folder, replicas=replicas, has_leader=scene.has_leader)
    if has_etcd_port:
        over_grpc = judge_etcd_traffic(report.folder, scene.watch.history)
        judgement = Judgement(judgement.breaches + over_grpc.breaches, judgement.counts | over_grpc.counts)
    report.judged = judgement.counts
    report.facts.append("judged: " + ", ".join(f"{count} {kind}" for kind, count in judgement.counts.items()))
    report.breaches += judgement.breaches
    if not report.breaches:  # a failed nemesis may end the run at once
        report.breaches += judgement.omissions


def _check_backups(scene: Scene, report: Report) -> None:
    judgement = judge_backups(scene.folder, scene.watch.history)
    report.facts.append("judged: " + ", ".join(f"{count} {kind}" for kind, count in judgement.counts.items()))
    report.breaches += judgement.breaches
    if not report.breaches:  # a failed nemesis may end the run at once
        report.breaches += judgement.omissions


def _check_compaction(scene: Scene, report: Report) -> None:
    try:
        removed = wait_until(
            scene.removed_records, what="compaction", timeout_seconds=_COMPACTION_SECONDS, every_seconds=2
        )
    except DeadlinePassed:
        report.breaches.append("compaction had no effect: the log still has all records")
    else:
        report.facts.append(f"compaction has removed {removed} of {scene.watch.records} records")

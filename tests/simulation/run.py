"""One run: a seed chooses the settings, the requests, the faults and the timing. Then all checks judge the result."""

import asyncio
import gc
import itertools
import os
import shutil
import traceback
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, ProcessPoolExecutor, wait
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from tests.chaos.nemesis_runner import Report
from tests.simulation.admin import Admin, write_access_file
from tests.simulation.clients.lasting import LastingClients
from tests.simulation.encryption import Encryption
from tests.simulation.final_checks import check_final_state
from tests.simulation.invariants import Invariants
from tests.simulation.losses import Losses
from tests.simulation.races import run_long_waits, run_races
from tests.simulation.rare_states import Rare, count_logged_states
from tests.simulation.rounds import Round
from tests.simulation.scene import ADMIN_TOKEN, Scene
from tests.simulation.settings import Settings
from tests.simulation.store import Store
from tests.simulation.world.log import BROKER_HOST
from tests.simulation.world.world import World
from tests.support.background import in_background


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a run.

    Attributes:
        seed: repeats the run.
        settings: chosen by the seed.
        folder: has the messages of the replicas, the history and the input of the checks.
        breaches: descriptions of broken promises; empty after a successful run.
        counts: number of faults, rare states and judged answers, by the names in `rare_states.GOALS`.
        seconds: the virtual time that the run has taken.
        cpu_seconds: the real work, with that of the checkers.
        trace: digest of all bytes that were sent and appended, with their times.
    """

    seed: int
    settings: Settings
    folder: Path
    breaches: list[str]
    counts: dict[str, int]
    seconds: float
    cpu_seconds: float
    trace: str

    @property
    def command(self) -> str:
        """The command that repeats the run."""
        return f"make simulate-replicas SEED={self.seed}"


def simulate(seed: int, parent: Path, **changes: Any) -> Outcome:
    """Carry out the run of a seed, up to its first breach. Its files replace the folder of this name in `parent`.

    `changes` replace some of the `Settings` that the seed has drawn.
    """
    began_at, folder = _read_cpu_seconds(), parent / str(seed)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    settings = replace(Settings.choose(World(seed).chance("settings")), **changes)
    world, report = World(seed, delay_seconds=settings.delay_seconds), Report(folder)
    counts = Counter([settings.write_mode.value])
    gc.disable()  # it would take a tenth of the time; the scheduler collects once at the end
    try:
        world.run(lambda: _play(world, settings, report, counts), gives_up=lambda: report.breaches)
    except asyncio.InvalidStateError:
        assert report.breaches, "only a breach ends a run early"
    except Exception:  # noqa: BLE001 # a client got a wrong answer, or has waited in vain
        report.breaches.append(traceback.format_exc())
    finally:
        gc.enable()
    (folder / "messages.log").write_text("".join(f"{message}\n" for message in (settings, *world.messages)))
    return Outcome(
        seed=seed,
        settings=settings,
        folder=folder,
        breaches=world.failures + report.breaches,
        counts=counts + count_logged_states(world.messages),
        seconds=world.scheduler.now,
        cpu_seconds=_read_cpu_seconds() - began_at,
        trace=world.network.trace.hexdigest(),
    )


def simulate_all(seeds: Iterable[int], jobs: int, folder: Path) -> Iterator[Outcome]:
    """Yield the outcomes as they come. Take the next seed only when a processor is free."""
    seeds = iter(seeds)
    with ProcessPoolExecutor(jobs) as pool:
        running = set()
        while True:
            running |= {pool.submit(simulate, seed, folder) for seed in itertools.islice(seeds, jobs - len(running))}
            if not running:
                return
            done, running = wait(running, return_when=FIRST_COMPLETED)
            yield from (future.result() for future in done)


async def _play(world: World, settings: Settings, report: Report, counts: Counter[str]) -> None:
    scene = Scene(_build_store(world, settings, report.folder), settings, report, counts)
    admin, invariants, clients = Admin(scene), Invariants(scene), LastingClients(scene)
    losses = Losses(scene, admin, invariants, clients)
    encryption = Encryption(scene) if settings.is_encrypted else None
    scene.reach(Rare.FAR_LOG, when=settings.far_seconds)
    for replica in scene.replicas:
        scene.nemesis.start(replica)
    async with in_background(invariants.run):
        await admin.set_up()
        clients.start()
        await Round(scene, admin, 1).carry_out()
        for loss in settings.losses:
            await losses.carry_out(loss)
        if settings.losses:
            await Round(scene, admin, 2).carry_out()
        clients.stop()
        await check_final_state(scene, admin, invariants)
        if encryption:
            await encryption.check_final_state()
        if settings.has_leader:
            await run_races(scene)
    if settings.has_leader:
        await run_long_waits(scene)
    counts.update(scene.nemesis.counts)


def _build_store(world: World, settings: Settings, folder: Path) -> Store:
    store = Store(
        world,
        folder,
        settings.options,
        compaction_lag_seconds=settings.compaction_lag_seconds,
        tombstone_seconds=settings.tombstone_seconds,
    )
    store.set_options({"access-file": write_access_file(settings, folder), "topic-id": store.broker.log_id})
    store.access_token, appends = ADMIN_TOKEN, world.chance("appends")
    store.snapshot_pace = settings.snapshot_pace
    world.network.far[BROKER_HOST] = settings.far_seconds
    store.broker.shows_only_durable_records = not settings.is_old_broker
    store.broker.draw_write_seconds = lambda: settings.append_seconds * appends.lognormvariate(0, 0.5)
    return store


def _read_cpu_seconds() -> float:
    return sum(os.times()[:4])

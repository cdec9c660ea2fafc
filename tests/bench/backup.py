"""Backups and restores: their processor time, the command's memory, and the delay of other clients' writes.

A single leader saves its keys to a file, and an empty store restores them. The topics have one copy. Each build
uses its own command and its own file.
"""

import json
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Final

from tests.bench import load
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, Target, compare_sides, paired_ratio
from tests.bench.filling import create_filled_topic, share_million_keys
from tests.bench.interpreter import build_slkv_command
from tests.bench.programs import require_program
from tests.bench.replica import Replica
from tests.bench.rounds import OURS, run_together, select
from tests.bench.site import KEYS, Site

TARGETS: Final = {"backup": Target("value", "at most", 20), "restore": Target("value", "at most", 60)}
MEMORY_TARGET: Final = Target("ratio", "at most", 1.1)
DELAY_TARGET: Final = Target("ratio", "at most", 2)
PAIRS: Final = 5
_LOAD_SECONDS: Final = 4.0


@dataclass(frozen=True, slots=True)
class Cost:
    """The cost of one command. `result` is its output."""

    seconds: float
    command_cpu_seconds: float
    replica_cpu_seconds: float
    peak_mib: float
    result: dict


def measure(site: Site) -> Iterator[Figure]:
    """Yield the duration of both commands with a million keys."""
    with ExitStack() as stack:
        sources = {
            build: stack.enter_context(_build_leader(site, topic, f"source-{build}", site.builds[build]))
            for build, topic in share_million_keys(site).items()
        }
        run_together(sources, Replica.await_leading)
        costs = {
            "backup": {build: [_save(site, source)] for build, source in sources.items()},
            "restore": {build: [_restore(site, source, KEYS)] for build, source in sources.items()},
        }
    for command, runs in costs.items():
        [cost] = runs[OURS]
        cpu_seconds = cost.command_cpu_seconds + cost.replica_cpu_seconds
        peaks_mib = select(runs, lambda run: run.peak_mib)
        yield compare_sides(peaks_mib, name=f"{command}-peak", title=f"peak memory of `slkv {command}`", unit="MiB")
        yield compare_sides(
            select(runs, lambda run: run.seconds),
            name=command,
            title=f"{command} of 1M keys",
            unit="s",
            our_note=f"the command needs {cost.peak_mib:.0f} MiB",
            target=TARGETS[command],
            details={"file_bytes": cost.result["sizeBytes"], "cpu_seconds": cpu_seconds},
        )


def measure_delay(site: Site) -> Iterator[Figure]:
    """Yield the p99 of puts during backups, against that without them."""
    with leading(site, create_filled_topic(site, keys=KEYS)) as source:
        for connections in (1, 16):
            yield _measure_delay(site, source, connections)


def measure_large(site: Site) -> Iterator[Figure]:
    """Yield the command's memory with ten million keys, against one million."""
    costs = []
    for keys in (KEYS, 10 * KEYS):
        with leading(site, create_filled_topic(site, keys=keys)) as source:
            costs.append({"backup": _save(site, source), "restore": _restore(site, source, keys)})
    for command in TARGETS:
        small, large = (each[command] for each in costs)
        yield Figure(
            name=f"{command}-memory",
            title=f"peak memory of `slkv {command}`, 10M keys",
            unit="MiB",
            ours=large.peak_mib,
            our_note=f"done in {large.seconds:.0f} s",
            peer="1M keys",
            peers=small.peak_mib,
            ratio=large.peak_mib / small.peak_mib,
            target=MEMORY_TARGET,
        )


@contextmanager
def leading(site: Site, topic: str, *, name: str = "source", program: Sequence[str] | None = None) -> Iterator[Replica]:
    """Yield a single replica as soon as it leads."""
    with _build_leader(site, topic, name, program) as replica:
        replica.await_leading(timeout_seconds=600)
        yield replica


def run_slkv(replica: Replica, *words: str) -> Cost:
    """Run a command. GNU time measures it, because a child of this process would count this process's memory."""
    command = [require_program("time"), "--format=%U %S %M", *build_slkv_command(replica.program), *words]
    began, before = time.monotonic(), replica.usage().cpu_seconds
    done = subprocess.run([*command, f"--url={replica.url}", "-o", "json"], capture_output=True, text=True, check=False)
    if done.returncode:
        raise BenchError(f"slkv {words[0]} failed: {done.stderr}")
    user, system, peak_kib = map(float, done.stderr.splitlines()[-1].split())
    replica_seconds = replica.usage().cpu_seconds - before
    return Cost(time.monotonic() - began, user + system, replica_seconds, peak_kib / 1024, json.loads(done.stdout))


def _build_leader(site: Site, topic: str, name: str, program: Sequence[str] | None) -> Replica:
    return Replica(site, topic, name=name, options=["--write-mode=Leader"], program=program)


def _save(site: Site, source: Replica) -> Cost:
    site.say(f"a backup of {source.name}")
    return run_slkv(source, "backup", str(site.folder / f"{source.name}.backup"), "--replace")


def _restore(site: Site, source: Replica, keys: int) -> Cost:
    site.say(f"a restore of {source.name}")
    with leading(site, site.create_topic(), name="target", program=source.program) as target:
        cost = run_slkv(target, "restore", str(site.folder / f"{source.name}.backup"))
        if target.status()["store"]["keys"] != keys:
            raise BenchError(f"the restored store does not have {keys:,} keys")
    return cost


def _measure_delay(site: Site, replica: Replica, connections: int) -> Figure:
    site.say(f"puts of {connections} clients, with and without backups")

    def drive() -> float:
        return load.drive(replica.url, "put", connections=connections, seconds=_LOAD_SECONDS).p99_ms

    def back_up(stop: threading.Event) -> None:
        while not stop.is_set():
            run_slkv(replica, "backup", str(site.folder / "backup"), "--replace")

    during, without = [], []
    for _ in range(PAIRS):
        without.append(drive())
        with ThreadPoolExecutor() as threads:
            stop = threading.Event()
            backups = threads.submit(back_up, stop)
            try:
                during.append(drive())
            finally:
                stop.set()
            backups.result()
    return Figure(
        name=f"backup-delay-{connections}",
        title=f"p99 of puts during a backup through the leader, connections: {connections}",
        unit="ms",
        ours=statistics.median(during),
        peer="without a backup",
        peers=statistics.median(without),
        ratio=paired_ratio(during, without),
        target=DELAY_TARGET,
        details={"all": during, "peer_all": without},
    )

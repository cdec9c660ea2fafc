"""`make bench-operator`: measures the operator with many stores, beside an earlier operator.

    python -m tests.bench.operator run        measure, inside a testbed without nodes
    python -m tests.bench.operator hold N     keep N stores and their played replicas running, for a profiler
    python -m tests.bench.operator publish    copy the results to docs/operator-performance.json; then `make generate`

One fleet grows from size to size, and stays in the testbed. A later command uses it again, but can't shrink it.
"""

import argparse
import asyncio
import json
import os
import shlex
import shutil
import signal
import sys
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import yaml

from tests.bench import interpreter
from tests.bench.baseline import find_checkout
from tests.bench.conditions import describe_conditions
from tests.bench.errors import BenchError
from tests.bench.operator.cluster import prepare_cluster
from tests.bench.operator.fleet import REPLICAS, Fleet
from tests.bench.operator.measurements import LOSSES, Figures, Measurements
from tests.bench.operator.played_replicas import PlayedReplicas, Script, play_replicas
from tests.bench.operator.process import prepare_operator, run_operator
from tests.bench.operator.sample import take_sample
from tests.support.cluster.kubernetes import connect
from tests.upgrade.releases import RELEASE_0_4
from tools.environment import parse_environment
from tools.generate import operator_performance
from tools.generate.operator_performance import BASELINE, OURS, RUNNING, SUSPENDED
from tools.project import REPOSITORY

RESULTS: Final = Path("build/bench-operator.json")
LOGS: Final = Path("build/log/bench-operator")
_MOST_STORES: Final = 1000  # the testbed has 1,022 addresses for Services
_BEGAN: Final = time.monotonic()


@dataclass(frozen=True, slots=True)
class Bench:
    """The fleet, the words that start each side's operator, and the figures so far."""

    fleet: Fleet
    replicas: PlayedReplicas
    commands: dict[str, list[str]]
    figures: dict[tuple[str, str, int], Figures] = field(default_factory=dict)

    @asynccontextmanager
    async def start(self, side: str) -> AsyncIterator[Measurements]:
        """Run the operator of a side while the context lasts. It starts when the pods match the stores."""
        await self.replicas.await_pods(REPLICAS * self.fleet.count_running())
        async with run_operator(self.commands[side], LOGS / f"{side}.log") as operator:
            yield Measurements(operator, self.fleet, self.replicas)

    def record(self, side: str, state: str, figures: Figures) -> None:
        """Keep and print figures for the fleet's present size."""
        size = len(self.fleet.stores)
        self.figures.setdefault((side, state, size), {}).update(figures)
        _say(f"{side}, {size} {state}: {', '.join(f'{name} {value:.4g}' for name, value in figures.items())}")

    async def grow(self, size: int, side: str) -> None:
        """Let the operator of a side bring the fleet to `size` running stores."""
        if size < len(self.fleet.stores):
            raise BenchError(f"the fleet already has {len(self.fleet.stores)} stores: start a new testbed for {size}")
        await self.suspend(is_suspended=False)
        if size > len(self.fleet.stores):
            async with self.start(side) as measurements:
                self.record(side, RUNNING, await measurements.measure_creation(size))

    async def suspend(self, *, is_suspended: bool) -> None:
        """Suspend or resume all stores."""
        if any(store["spec"]["suspend"] != is_suspended for store in self.fleet.stores.values()):
            _say("suspending" if is_suspended else "resuming")
            async with self.start(OURS) as measurements:
                await self.fleet.suspend(measurements.operator, is_suspended=is_suspended)

    async def measure(self, side: str, state: str, rest_seconds: float) -> None:
        """Start the operator of a side, and measure it."""
        async with self.start(side) as measurements:
            self.record(side, state, await measurements.measure_restart())
            self.record(side, state, await measurements.measure_rest(rest_seconds))
            if state == RUNNING:
                self.record(side, state, await measurements.measure_edits())
            if state == RUNNING and len(self.fleet.stores) >= LOSSES:
                self.record(side, state, await measurements.measure_topic_losses())


@asynccontextmanager
async def _open_bench(baseline: str | None, *, is_idle: bool) -> AsyncIterator[Bench]:
    if "TESTBED" not in os.environ:
        raise BenchError("this needs a testbed of its own: run `make bench-operator`")
    environment = parse_environment(os.environ)
    commands = {OURS: prepare_operator(REPOSITORY)}
    if baseline is not None:
        commands[BASELINE] = prepare_operator(find_checkout(baseline))
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    prepare_cluster(environment)
    async with connect(environment.kubeconfig) as api:
        sample = await take_sample(api, environment.kafka, commands[OURS], LOGS.absolute())
        _say(f"a real replica's /status has {len(sample.leader['/status'].body)} bytes")
        fleet = Fleet(api, environment.kafka)
        await fleet.open()
        script = Script(environment.kubeconfig, environment.kafka, sample, is_idle)
        async with play_replicas(script) as replicas, asyncio.TaskGroup() as group:
            watches = (fleet.watch_stores, fleet.watch_deployments, replicas.watch_process)
            tasks = [group.create_task(watch()) for watch in watches]
            yield Bench(fleet, replicas, commands)
            for task in tasks:
                task.cancel()


async def _run(options: argparse.Namespace) -> None:
    baseline = None if options.no_baseline else options.baseline
    baseline_sizes = [] if baseline is None else options.baseline_sizes
    suspended_sizes = [] if options.only_running else options.suspended_sizes or [max(baseline_sizes or options.sizes)]
    conditions = describe_conditions(interpreter.PYTHON)
    async with _open_bench(baseline, is_idle=options.idle) as bench:
        try:
            for size in sorted({*options.sizes, *baseline_sizes, *suspended_sizes}):
                sides = [OURS, BASELINE] if size in baseline_sizes else [OURS]
                await bench.grow(size, OURS if size in options.sizes else sides[-1])
                for state in (RUNNING, SUSPENDED) if size in suspended_sizes else (RUNNING,):
                    await bench.suspend(is_suspended=state == SUSPENDED)
                    for side in sides:
                        await bench.measure(side, state, options.rest_seconds)
        finally:  # A failure costs no earlier figure.
            results = {"conditions": conditions, "baseline": baseline, **_describe_results(bench, options)}
            options.output.write_text(json.dumps(results, indent=1) + "\n")
    print(f"\n{operator_performance.format_details(results)}\n\n{operator_performance.format_targets(results)}")
    print(f"\n{options.output} holds the figures, and {LOGS} the logs.")


def _describe_results(bench: Bench, options: argparse.Namespace) -> dict[str, Any]:
    values = yaml.safe_load((REPOSITORY / "charts/sharedlogkv/values.yaml").read_text())
    runs = [
        {"side": side, "state": state, "stores": size} | {name: float(f"{x:.4g}") for name, x in figures.items()}
        for (side, state, size), figures in bench.figures.items()
    ]
    limit_mib = int(values["resources"]["limits"]["memory"].removesuffix("Mi"))
    return {"rest_seconds": options.rest_seconds, "is_idle": options.idle, "limit_mib": limit_mib, "runs": runs}


async def _hold(options: argparse.Namespace) -> None:
    async with _open_bench(None, is_idle=options.idle) as bench:
        await bench.grow(options.size, OURS)
        await bench.replicas.await_pods(REPLICAS * options.size)
        testbed = ("tools/testbed/testbed", "--name", os.environ["TESTBED_NAME"], "sh")
        print(f"The fleet has {options.size} running stores, and no operator. Start one with:\n")
        print(f"    {shlex.join([*testbed, *bench.commands[OURS]])}\n")
        print("The played replicas end with this command.", flush=True)
        await asyncio.Event().wait()


async def _publish(options: argparse.Namespace) -> None:
    if not options.results.exists():
        raise BenchError(f"there is no {options.results}: run `make bench-operator`")
    shutil.copyfile(options.results, operator_performance.RESULTS)


def _say(text: str) -> None:
    print(f"{time.monotonic() - _BEGAN:6.1f} s  {text}", flush=True)


def _parse_size(text: str) -> int:
    if not (text.isdecimal() and 1 <= int(text) <= _MOST_STORES):
        raise argparse.ArgumentTypeError(f"{text!r} is no number of stores from 1 to {_MOST_STORES}")
    return int(text)


def _parse_sizes(text: str) -> Sequence[int]:
    return [_parse_size(word) for word in text.split(",")]


def _build_parser() -> argparse.ArgumentParser:
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python -m tests.bench.operator", description=__doc__, formatter_class=raw)
    actions = parser.add_subparsers(required=True, metavar="COMMAND")
    run = actions.add_parser("run", help="measure", formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    sizes = {"type": _parse_sizes, "metavar": "N,N"}
    run.add_argument("--sizes", default="1,100,1000", help="the numbers of stores", **sizes)
    run.add_argument("--baseline", default=RELEASE_0_4.commit, metavar="REF", help="a commit, or a checkout's folder")
    run.add_argument("--baseline-sizes", default="300", help="the sizes at which both operators are measured", **sizes)
    run.add_argument("--no-baseline", action="store_true", help="measure only this checkout")
    run.add_argument("--suspended-sizes", help="else the baseline's largest size, or the largest size", **sizes)
    run.add_argument("--only-running", action="store_true", help="suspend no store")
    run.add_argument("--rest-seconds", type=float, default=30, help="the duration of a measurement at rest")
    run.add_argument("--output", type=Path, default=RESULTS, help="the file for the results")
    run.set_defaults(act=_run)
    hold = actions.add_parser("hold", help="keep a fleet and its played replicas running")
    hold.add_argument("size", type=_parse_size, help="the number of stores")
    hold.set_defaults(act=_hold)
    for action in (run, hold):
        action.add_argument("--idle", action="store_true", help="no client writes, so only the offsets move")
    publish = actions.add_parser("publish", help="copy the results of a run to docs/operator-performance.json")
    publish.add_argument("--results", type=Path, default=RESULTS, help=f"of a run (default: {RESULTS})")
    publish.set_defaults(act=_publish)
    return parser


def main(arguments: Sequence[str]) -> int:
    """Run the command line, and return the exit status."""
    options = _build_parser().parse_args(arguments)
    status = 0
    try:
        asyncio.run(options.act(options))
    except* BenchError as errors:
        print(f"bench: {errors.exceptions[0]}", file=sys.stderr)
        status = 1
    except* KeyboardInterrupt:
        status = 130
    return status


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))  # asyncio then stops the processes
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell ignores it for a job in the background
    sys.exit(main(sys.argv[1:]))

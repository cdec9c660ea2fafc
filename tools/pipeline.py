"""Run the stages of `make test`, `make test-all` and similar targets, and print how long each one took.

A stage is a command that could be typed. After a failure only the clean-up stages run. The output of each stage is also
in a file of `build/log`.

Stages that need a cluster run inside a testbed, which starts and ends with them, unless the user brings a cluster
(`tools.environment`). A testbed that an earlier run has left is taken down first, because its operator would
disturb the tests. A testbed that another run uses is left alone.

The Makefile starts this program with the system's Python, before there is a virtual environment. So it uses the
standard library only.
"""

import fcntl
import os
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from tools.environment import DEFAULT_IMAGE, EnvironmentIncomplete, has_own_cluster

REPOSITORY = Path(__file__).parents[1]
LOGS = Path("build/log")
PYTHON = ".venv/bin/python"
OUTPUT_SECONDS = 0.2
"""How often the output of a stage is copied."""
INTERRUPTED = 130
RESULTS: Mapping[int, Literal["ok", "interrupted"]] = {0: "ok", INTERRUPTED: "interrupted"}
"""By exit status; any other is a failure."""
REASON_CHARACTERS = 600
"""The report of a failure cuts each line of pytest's summary to this length."""


@dataclass(frozen=True, slots=True)
class Stage:
    """One step of a pipeline.

    Attributes:
        name: The name in the table of results.
        command: The words of the command line.
        cleans_up: The command of an earlier stage that this stage cleans up after. If that stage was started, this
            stage runs even after a failure.
    """

    name: str
    command: tuple[str, ...]
    cleans_up: tuple[str, ...] | None = None

    @property
    def log(self) -> Path:
        """The file with its output."""
        return LOGS / f"{self.name.replace(' ', '-')}.log"


@dataclass(frozen=True, slots=True)
class Outcome:
    """How a stage ended, and the wall-clock seconds it took."""

    stage: Stage
    result: Literal["ok", "FAILED", "interrupted", "not run"]
    seconds: float = 0.0


def make(target: str) -> Stage:
    """Return the stage that is a target of the Makefile."""
    return Stage(target, ("make", target))


CHECKS = [make(name) for name in ("venv", "format-check", "lint", "layers", "types", "models", "fuzz-short")]
TESTS = ("unit", "property", "integration")
"""The targets with the tests that need no cluster, quickest first."""
VERSION_TESTS = (
    "tests/integration/log/test_kafka.py",
    "tests/integration/log/test_kafka_fenced.py",
    "tests/integration/log/test_kafka_writer.py",
    "tests/system/chart/test_variants.py",
    "tests/system/operator/test_children.py",
    "tests/system/operator/test_clients.py",
    "tests/system/operator/test_crd_rules.py",
    "tests/system/operator/test_reconcile.py",
)
"""The tests that depend most on the versions of Kafka and of the API server."""


@dataclass(frozen=True, slots=True)
class StageGroup:
    """Stages that share a testbed.

    Attributes:
        before: Stages that need no cluster. They run first.
        on_cluster: Stages that need a cluster. If there are none, no testbed is started.
        testbed: The name of the testbed. It is not used on the user's own cluster.
        nodes: The number of the testbed's nodes.
        brokers: The number of its Kafka brokers.
        hosts: The number of its plain hosts.
    """

    before: Sequence[Stage]
    on_cluster: Sequence[Stage]
    testbed: str = "test"
    nodes: int = 3
    brokers: int = 1
    hosts: int = 0


def groups_of(target: str, *, arguments: Sequence[str], own_cluster: bool) -> list[StageGroup]:
    """Return the stages of a target of the Makefile, in order.

    Args:
        target: The name of the target.
        arguments: Further arguments of pytest, or of the benchmarks or the chaos run.
        own_cluster: Leave out all that breaks brokers, or needs the testbed's users or an empty cluster.

    Raises:
        KeyError: The target has no stages.
    """
    venv = [make("venv")]
    compiled = [*venv, make("compiled")]

    def tests(kind: str) -> Stage:
        harmless = ("-m", "not faults and not secured") if own_cluster else ()
        return Stage(kind, (PYTHON, "-m", "pytest", f"tests/{kind}", *harmless, *arguments))

    def bench(*words: str) -> Stage:
        return Stage(f"bench {words[0]}", (PYTHON, "-m", "tests.bench", *words))

    def chaos(stage: Stage) -> StageGroup:
        # The preparation downloads packages, and a testbed has no way to the registries.
        prepare = Stage("chaos prepare", (PYTHON, "-m", "tests.chaos", "prepare"))
        return StageGroup([*compiled, prepare], [stage], "chaos", nodes=0, brokers=3, hosts=4)

    # The commands of docs/getting-started.md install the operator and a broker themselves: they need an empty cluster.
    broker_image = Stage("broker image", (PYTHON, "-m", "tests.getting_started.broker_image"))
    getting_started = StageGroup(
        [*venv, make("testbed-build"), broker_image], [tests("getting_started")], "empty", nodes=2, brokers=0
    )
    demo = StageGroup([make("demo"), Stage("demo-down", ("make", "demo-down"), cleans_up=("make", "demo"))], [])
    # `make test` tests the replica's sources, and `make test-all` the compiled replica, which users run.
    # The recipes are not a part of `make test`, because the installation of Chromium needs root.
    compiled_tests = [
        Stage(target, ("make", target, f"PYTHONPATH={REPOSITORY}/build/compiled")) for target in (*TESTS, "recipes")
    ]
    gitops = Stage("gitops", (PYTHON, "-m", "tests.system.operator.gitops"))
    promtool = Stage("promtool", (PYTHON, "-m", "tests.support.cluster.promtool"))
    sslscan = Stage("sslscan", ("tools/install-debian-packages", "sslscan"))
    versions = Stage("versions", (PYTHON, "-m", "pytest", *VERSION_TESTS, *arguments))
    testbed_only = {
        "test-versions": [StageGroup([*venv, gitops], [versions], "versions", nodes=0)],
        "getting-started": [getting_started],
        "chaos": [chaos(Stage("chaos", (PYTHON, "-m", "tests.chaos", "run", *arguments)))],
    }
    if own_cluster and target in testbed_only:
        return []
    groups = {
        **testbed_only,
        "test": [StageGroup([*CHECKS, *map(make, TESTS)], [])],
        "test-all": [
            StageGroup([*CHECKS, make("workflows")], []),
            StageGroup([make("compiled"), *compiled_tests, gitops, promtool, sslscan], [tests("system"), tests("e2e")]),
            *([] if own_cluster else [getting_started, demo, chaos(tests("chaos"))]),
        ],
        "system": [StageGroup([*venv, gitops, promtool, sslscan], [tests("system")], nodes=0)],
        "e2e": [StageGroup(venv, [tests("e2e")])],
        # Some benchmarks keep three copies of the data, so they need three brokers.
        "bench": [StageGroup([*compiled, bench("prepare")], [bench("run", *arguments)], "bench", nodes=0, brokers=3)],
    }
    return groups[target]


def plan(groups: Sequence[StageGroup], *, image: str, own_cluster: bool, keep: bool) -> list[Stage]:
    """Return the stages of all groups, in order. A stage that several groups contain runs once.

    Args:
        groups: The groups.
        image: The image to load on the nodes of a testbed.
        own_cluster: Run on the cluster that the environment names, not on a testbed.
        keep: Leave the testbeds running.
    """
    stages = [stage for group in groups for stage in _stages(group, image=image, own_cluster=own_cluster, keep=keep)]
    return list(dict.fromkeys(stages))


def _stages(group: StageGroup, *, image: str, own_cluster: bool, keep: bool) -> list[Stage]:
    if own_cluster or not group.on_cluster:
        return [*group.before, *group.on_cluster]
    testbed, has_nodes = ("tools/testbed/testbed", "--name", group.testbed), group.nodes > 0
    build = [make("image")] if has_nodes else []
    hosts = ("--hosts", str(group.hosts)) if group.hosts else ()
    up = Stage("testbed up", (*testbed, "up", "--nodes", str(group.nodes), "--brokers", str(group.brokers), *hosts))
    clear = Stage("clear testbed", (*testbed, "down"))
    load = [Stage("load image", (*testbed, "load", image))] if has_nodes else []
    inside = [Stage(stage.name, (*testbed, "sh", *stage.command)) for stage in group.on_cluster]
    down = [] if keep else [Stage("testbed down", (*testbed, "down"), cleans_up=up.command)]
    return [*group.before, clear, make("testbed-build"), *build, up, *load, *inside, *down]


def run(
    stages: Sequence[Stage],
    *,
    execute: Callable[[Stage], int],
    clock: Callable[[], float],
) -> list[Outcome]:
    """Run the stages until one fails, then the clean-up of the stages that were started.

    Returns:
        The outcome of each stage, in order.
    """
    outcomes: list[Outcome] = []
    begun: set[tuple[str, ...]] = set()
    failed = False
    for number, stage in enumerate(stages, 1):
        if failed and stage.cleans_up not in begun:
            outcomes.append(Outcome(stage, "not run"))
            continue
        print(f"\n==> [{number}/{len(stages)}] {stage.name}: {shlex.join(stage.command)}", flush=True)
        begun.add(stage.command)
        begin = clock()
        status = execute(stage)
        outcomes.append(Outcome(stage, RESULTS.get(status, "FAILED"), clock() - begin))
        print(f"==> {stage.name}: {outcomes[-1].result} after {outcomes[-1].seconds:.1f} s", flush=True)
        failed = failed or status != 0
    return outcomes


class TestbedInUse(Exception):
    """Another run uses a testbed that this run would take down."""

    __test__ = False  # for pytest


@contextmanager
def reserve_testbeds(names: Iterable[str], *, folder: Path | None = None) -> Iterator[None]:
    """Reserve testbeds while the block runs: other runs of this program and of the demo refuse to use them.

    Args:
        names: The names of the testbeds.
        folder: The folder of the lock files, which all runs share. By default, that is the system's temporary folder.

    Raises:
        TestbedInUse: Another run has reserved one of the testbeds.
    """
    with ExitStack() as stack:
        for name in names:
            path = Path(folder or tempfile.gettempdir(), f"sharedlogkv-pipeline-{name}.lock")
            lock = stack.enter_context(path.open("w"))
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise TestbedInUse(f"another run works on the testbed {name!r}: wait for it, or end it") from None
        yield


def format_table(outcomes: Sequence[Outcome]) -> str:
    """Return the table of the stages that ran, with results, seconds and their sum."""
    rows = [(o.stage.name, o.result, f"{o.seconds:8.1f} s") for o in outcomes if o.result != "not run"]
    total = ("total", "", f"{sum(o.seconds for o in outcomes):8.1f} s")
    return "\n".join(f"{name:16} {result:11} {seconds}" for name, result, seconds in [*rows, total])


def find_failed_tests(output: str) -> list[str]:
    """Return the lines of pytest's summary that name a failed test and its reason."""
    _, _, summary = output.partition(" short test summary info ")
    return [line[:REASON_CHARACTERS] for line in summary.splitlines() if line.startswith(("FAILED ", "ERROR "))]


def execute_stage(stage: Stage, signals: list[int]) -> int:
    """Run a stage, copy its output to ours, and return its exit status.

    Args:
        stage: The stage.
        signals: The signals that `collect_signals` collects. For each one, all processes of the stage get SIGINT, so
            that tests can clean up.
    """
    stage.log.parent.mkdir(parents=True, exist_ok=True)
    interrupted = False
    with stage.log.open("wb") as log, stage.log.open("rb") as output:
        process = subprocess.Popen(
            stage.command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, start_new_session=True
        )
        while process.returncode is None:
            with suppress(subprocess.TimeoutExpired):
                process.wait(OUTPUT_SECONDS)
            while signals:
                signals.pop()
                interrupted = True
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGINT)
            sys.stdout.buffer.write(output.read())
            sys.stdout.flush()
    return INTERRUPTED if interrupted else process.returncode


def collect_signals() -> list[int]:
    """Return a list to which Ctrl-C and `kill` append from now on, instead of ending this process."""
    signals: list[int] = []
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: signals.append(number))
    return signals


def main() -> int:
    """Run the stages of the target that the command line names, and return the exit status."""
    target = sys.argv[1]
    try:
        own_cluster = target != "test" and has_own_cluster(os.environ)
    except EnvironmentIncomplete as error:
        print(error, file=sys.stderr)
        return 2
    groups = groups_of(target, arguments=shlex.split(os.environ.get("ARGS", "")), own_cluster=own_cluster)
    stages = plan(
        groups,
        image=os.environ.get("IMAGE") or DEFAULT_IMAGE,
        own_cluster=own_cluster,
        keep=bool(os.environ.get("KEEP")),
    )
    if not stages:
        print(f"{target} runs on a testbed of its own, not on your cluster", file=sys.stderr)
        return 2
    names = [] if own_cluster else dict.fromkeys(group.testbed for group in groups if group.on_cluster)
    try:
        with reserve_testbeds(names):
            signals = collect_signals()
            outcomes = run(stages, execute=lambda stage: execute_stage(stage, signals), clock=time.monotonic)
    except TestbedInUse as error:
        print(error, file=sys.stderr)
        return 2
    print(f"\n{format_table(outcomes)}", flush=True)
    failed = [o for o in outcomes if o.result in ("FAILED", "interrupted")]
    for outcome in failed:
        result = "was interrupted" if outcome.result == "interrupted" else "failed"
        print(
            f"\n`make {target}`: {outcome.stage.name} {result}. Its output is in {outcome.stage.log}", file=sys.stderr
        )
        for line in find_failed_tests(outcome.stage.log.read_text(errors="replace")):
            print(line, file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())

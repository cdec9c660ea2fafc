"""`make bench`: measures a replica and comparable programs (its peers) on this machine.

    python -m tests.bench prepare               install and build what is needed: wrk, nginx, etcd, the load generators
    python -m tests.bench run                   measure the figures of docs/performance.md
    python -m tests.bench run reads failover    measure some, and add them to the results of the same day and code
    python -m tests.bench run --check           and exit with 1 when a target is missed
    python -m tests.bench run --baseline REF    also measure a commit, or the checkout in a folder
    python -m tests.bench run age --scale 0.01  try the measurements of old and large stores at a hundredth of the size
    python -m tests.bench publish               copy the results to docs/performance.json; then run `make generate`
    python -m tests.bench publish --table NAME  copy only the figures of one table, and keep the others

`run` needs `SLKV_KAFKA` (a testbed's shell sets it). `prepare` needs the package registries.
"""

import argparse
import functools
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from tests.bench import (
    backup,
    broker_loss,
    command_start,
    control_plane,
    cpu_per_request,
    cut_off,
    encryption,
    etcd,
    etcd_benchmark,
    failover,
    footprint,
    idle,
    interpreter,
    load,
    overload,
    peer_start,
    puts,
    ranges,
    reads,
    replay,
    secure_reads,
    slow_broker,
    stalls,
    start,
    tenants,
    transactions,
    watches,
    zone_network,
    zones,
)
from tests.bench.age import deletion, expired, large, old, snapshot
from tests.bench.baseline import prepare_baseline
from tests.bench.conditions import describe_conditions
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, format_table, unmet
from tests.bench.programs import find_program, require_program
from tests.bench.results import Results
from tests.bench.site import Site
from tests.bench.warm_up import warm_up_brokers
from tests.control_plane import programs as control_plane_programs
from tools.commands import run
from tools.generate import performance
from tools.pipeline.long_run import compute_product_digest
from tools.project import REPOSITORY
from tools.replica_program import require_compiled

AGE: dict[str, Callable[[Site], Iterable[Figure]]] = {
    "age-old": old.measure,
    "age-expired": expired.measure,
    "age-large": large.measure,
    "age-snapshot": snapshot.measure,
    "age-deletion": deletion.measure,
}
"""The name `age` selects all of these."""
PUBLISHED: dict[str, Callable[[Site], Iterable[Figure]]] = {
    "transactions": transactions.measure,
    "watches": watches.measure,
    "zones": zones.measure,
    "puts": puts.measure,
    "ranges": ranges.measure,
    "kubernetes": control_plane.measure,
    "failover": failover.measure,
    "reads": reads.measure,
    "secure-reads": secure_reads.measure,
    "footprint": footprint.measure,
    "peer-start": peer_start.measure,
    "peer-start-cpu": peer_start.measure_cpu,
    "backup": backup.measure,
    "encryption": encryption.measure,
    **AGE,
    "kafka-cut": cut_off.measure,
    "broker-loss": broker_loss.measure,  # last, because it leaves brokers that are not warm
}
"""The measurements behind docs/performance.md."""
MEASUREMENTS = PUBLISHED | {
    "backup-delay": backup.measure_delay,
    "backup-large": backup.measure_large,
    "churn": footprint.measure_churn,
    "command-start": command_start.measure,
    "cpu-per-request": cpu_per_request.measure,
    "idle": idle.measure,
    "kubernetes-large": control_plane.measure_large,
    "kubernetes-tenants": tenants.measure,
    "overload": overload.measure,
    "peer-start-large": peer_start.measure_large,
    "replay": replay.measure,
    "slow-broker": slow_broker.measure,
    "stalls": stalls.measure,
    "start": start.measure,
}
RESULTS = Path("build/bench.json")
_PUBLISHED_SECONDS = 600  # a published measurement that takes longer hangs
_PACKAGES = {"nginx": "nginx-light", "time": "time", "wrk": "wrk"}  # a program, and the Debian package that brings it
_INSTALLER = Path(__file__).parents[2] / "tools/install-debian-packages"


def main() -> int:
    """Run the command line, and return the exit status."""
    options = _parser().parse_args()
    try:
        status: int = options.act(options)
    except BenchError as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    return status


def _prepare(_: argparse.Namespace) -> int:
    missing = [package for program, package in _PACKAGES.items() if find_program(program) is None]
    if missing:
        print(f"bench: installing what Debian calls {' and '.join(missing)}", flush=True)
        subprocess.run([_INSTALLER, *missing], check=True)
    print("bench: building etcd and the load generators", flush=True)
    etcd.build()
    zone_network.build()
    load.build()
    etcd_benchmark.build()
    control_plane_programs.build("load")
    return 0


def _run(options: argparse.Namespace) -> int:
    bootstrap_servers = os.environ.get("SLKV_KAFKA")
    if not bootstrap_servers:
        raise BenchError("SLKV_KAFKA is not set: run `make bench`, or set it to host:port of a Kafka for benchmarks")
    if (os.cpu_count() or 1) < 2:
        raise BenchError("two processors are needed: one for the server, one for the load generator")
    names = select_measurements(options.measurements, scale=options.scale)
    if "cpu-per-request" in options.measurements and options.baseline is None:
        raise BenchError("cpu-per-request compares with another checkout: name it by --baseline")
    baseline = None if options.baseline is None else prepare_baseline(options.baseline)
    begin = time.monotonic()

    def say(what: str) -> None:
        print(f"{time.monotonic() - begin:6.1f} s  {what}", flush=True)

    python = interpreter.PYTHON if options.python == Path(sys.executable) else options.python
    conditions = describe_conditions(python, etcd=run(require_program(str(etcd.PROGRAM)), "--version").split()[2])
    if options.scale != 1:
        conditions["scale"] = str(options.scale)
    results = Results.resume(options.output, conditions) if options.measurements else Results(conditions)
    signal.signal(signal.SIGALRM, _give_up)
    options.output.parent.mkdir(parents=True, exist_ok=True)
    figures: list[Figure] = []
    with tempfile.TemporaryDirectory(prefix="slkv-bench-") as folder:
        program = _replica_program(options.python)
        site = Site(
            bootstrap_servers,
            python=options.python,
            program=program,
            baseline=baseline,
            folder=Path(folder),
            say=say,
            scale=options.scale,
        )
        try:
            warm_up_brokers(site)
            for name in names:
                say(f"== {name} (load of the machine: {os.getloadavg()[0]:.1f})")
                signal.alarm(_PUBLISHED_SECONDS if name in PUBLISHED else 0)
                measured = results.measure(name, functools.partial(MEASUREMENTS[name], site), options.output)
                signal.alarm(0)
                print(format_table(measured), flush=True)
                figures += measured
            say("done")
        finally:
            site.close()
    print(f"\n{conditions}\n\n{format_table(figures)}\n\n{options.output} holds the details.")
    missed = unmet(figures)
    for figure in missed:
        print(f"target missed: {figure.title}", file=sys.stderr)
    _report_failures(results)
    return 1 if results.failed or (missed and options.check) else 0


def select_measurements(names: Sequence[str], *, scale: float) -> list[str]:
    """Return the measurements that the names of the command line select.

    Raises:
        BenchError: A name is unknown, or a measurement can't run at this scale.
    """
    selected = [part for name in names for part in (AGE if name == "age" else [name])] or _list_default_measurements()
    if unknown := [name for name in selected if name not in MEASUREMENTS]:
        raise BenchError(f"there is no measurement {', '.join(unknown)}. Choose from: age {' '.join(MEASUREMENTS)}")
    if not 0 < scale <= 1:
        raise BenchError(f"--scale is {scale:g}; it must be above 0, and at most 1")
    if scale != 1 and not AGE.keys() >= set(selected):
        raise BenchError(f"--scale works only for these measurements: age {' '.join(AGE)}")
    return list(dict.fromkeys(selected))


def _give_up(*_: object) -> None:
    raise BenchError(f"the measurement did not end within {_PUBLISHED_SECONDS} s")


def _report_failures(results: Results) -> None:
    for name, error in results.failed.items():
        print(f"FAILED: {name}: {error}", file=sys.stderr)
    if results.failed:
        print(f'`make bench ARGS="{" ".join(results.failed)}"` repeats them, and keeps the rest.', file=sys.stderr)


def _publish(options: argparse.Namespace) -> int:
    if not options.results.exists():
        raise BenchError(f"there is no {options.results}: run `make bench`")
    results = Results.read(options.results)
    if scale := results.conditions.get("scale"):
        raise BenchError(f"{options.results} has a run with --scale {scale}: repeat it at the full size")
    _report_failures(results)
    if options.table:
        performance.RESULTS.write_text(results.replace_table(performance.RESULTS.read_text(), options.table))
    else:
        performance.RESULTS.write_text(results.format_published(PUBLISHED))
        if missing := [name for name in performance.FIGURES if name not in results.figures]:
            print(f"The tables will lack these figures: {' '.join(missing)}", file=sys.stderr)
    if results.conditions["product"] != compute_product_digest(REPOSITORY):
        print("The product's files have changed since the run.", file=sys.stderr)
    return 0


def _list_default_measurements() -> list[str]:
    """Return the published measurements. Outside a testbed, leave out those that need its API server or its faults."""
    needs_testbed = ("kubernetes", "broker", "kafka", "zones")
    return [name for name in PUBLISHED if "TESTBED" in os.environ or not name.startswith(needs_testbed)]


def _replica_program(python: Path) -> tuple[str, ...]:
    """Return the command that starts the replica: the compiled build, or another environment's installation."""
    if python != Path(sys.executable):
        return (str(python.with_name("sharedlogkv-replica")),)
    require_compiled()
    return tuple(interpreter.build_replica_command(REPOSITORY))


def _parser() -> argparse.ArgumentParser:
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=__doc__, formatter_class=raw)
    actions = parser.add_subparsers(required=True, metavar="COMMAND")
    actions.add_parser("prepare", help="install and build what is needed").set_defaults(act=_prepare)
    measure = actions.add_parser("run", help="measure")
    names = ", ".join(["age", *MEASUREMENTS])
    measure.add_argument("measurements", nargs="*", metavar="MEASUREMENT", help=f"of {names}")
    text = "the Python of the virtual environment whose replica is measured (default: this one)"
    measure.add_argument("--python", type=Path, default=Path(sys.executable), help=text)
    text = "a commit, or the folder of another checkout, to measure as a further side"
    measure.add_argument("--baseline", metavar="REF", help=text)
    text = "the share of their size at which the measurements of age run, for a trial (default: 1)"
    measure.add_argument("--scale", type=float, default=1.0, help=text)
    measure.add_argument("--output", type=Path, default=RESULTS, help=f"for the results (default: {RESULTS})")
    measure.add_argument("--check", action="store_true", help="exit with 1 when a target is missed")
    measure.set_defaults(act=_run)
    publish = actions.add_parser("publish", help="copy the results of a run to docs/performance.json")
    publish.add_argument("--results", type=Path, default=RESULTS, help=f"of a run (default: {RESULTS})")
    publish.add_argument("--table", choices=performance.TABLES, help="replace only the figures of this table")
    publish.set_defaults(act=_publish)
    return parser


if __name__ == "__main__":
    sys.exit(main())

"""`make bench`: measures a replica and comparable programs (its peers) on this machine.

    python -m tests.bench prepare               install and build what is needed: wrk, nginx, the load generators
    python -m tests.bench run                   measure everything
    python -m tests.bench run reads failover    measure some
    python -m tests.bench run --check           and exit with 1 when a target is missed
    python -m tests.bench run --baseline DIR    also compare with the replica of another checkout
    python -m tests.bench chart                 draw the chart of the manual from the last results

`run` needs `SLKV_KAFKA` (a testbed's shell sets it) and `etcd` on PATH. `prepare` needs the package registries.
"""

import argparse
import json
import os
import platform
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.bench import (
    backup,
    broker_loss,
    chart,
    command_start,
    consistent_reads,
    control_plane,
    cpu_per_request,
    cut_off,
    etcd_api,
    etcd_benchmark,
    failover,
    follower_reads,
    footprint,
    idle,
    image,
    interpreter,
    load,
    overload,
    peer_start,
    puts,
    reads,
    replay,
    retention,
    secure_reads,
    slow_broker,
    stalls,
    start,
    tenants,
    transactions,
    visibility,
    watches,
)
from tests.bench.errors import BenchError
from tests.bench.figures import Figure, format_table, unmet
from tests.bench.programs import find_program
from tests.bench.site import Site
from tests.control_plane import programs as control_plane_programs
from tools.commands import CommandFailed, run
from tools.project import REPOSITORY
from tools.replica_program import require_compiled

MEASUREMENTS: dict[str, Callable[[Site], Iterable[Figure]]] = {
    "reads": reads.measure,
    "secure-reads": secure_reads.measure,
    "replay": replay.measure,
    "start": start.measure,
    "peer-start": peer_start.measure,
    "peer-start-large": peer_start.measure_large,
    "led-puts": puts.measure_led,
    "further-led-puts": puts.measure_further_led,
    "leaderless-puts": puts.measure_leaderless,
    "transactions": transactions.measure,
    "watch-latency": watches.measure_latency,
    "watch-fan-out": watches.measure_fan_out,
    "etcd-api": etcd_api.measure,
    "kubernetes": control_plane.measure,
    "kubernetes-large": control_plane.measure_large,
    "kubernetes-tenants": tenants.measure,
    "cpu-per-request": cpu_per_request.measure,
    "command-start": command_start.measure,
    "stalls": stalls.measure,
    "consistent-reads": consistent_reads.measure,
    "follower-reads": follower_reads.measure,
    "failover": failover.measure,
    "kafka-cut": cut_off.measure,
    "overload": overload.measure,
    "slow-broker": slow_broker.measure,
    "visibility": visibility.measure,
    "footprint": footprint.measure,
    "idle": idle.measure,
    "backup": backup.measure,
    "backup-large": backup.measure_large,
    "retention": retention.measure,
    "broker-loss": broker_loss.measure,  # after the others, because it leaves brokers that are not warm
    "image": image.measure,
}
RESULTS = Path("build/bench.jsonl")
CHART = Path("docs/against-etcd.svg")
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
    print("bench: building the load generators", flush=True)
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
    if "cpu-per-request" in options.measurements and options.baseline is None:
        raise BenchError("cpu-per-request compares with another checkout: name it by --baseline")
    baseline = None if options.baseline is None else _baseline_program(options.baseline.absolute())
    begin = time.monotonic()

    def say(what: str) -> None:
        print(f"{time.monotonic() - begin:6.1f} s  {what}", flush=True)

    machine = describe_machine(interpreter.PYTHON if options.python == Path(sys.executable) else options.python)
    options.output.parent.mkdir(parents=True, exist_ok=True)
    figures: list[Figure] = []
    with options.output.open("w") as output, tempfile.TemporaryDirectory(prefix="slkv-bench-") as folder:
        output.write(json.dumps({"machine": machine}) + "\n")
        program = _replica_program(options.python)
        site = Site(
            bootstrap_servers, python=options.python, program=program, baseline=baseline, folder=Path(folder), say=say
        )
        try:
            site.warm_up()
            for name in options.measurements or _list_default_measurements():
                say(f"== {name} (load of the machine: {os.getloadavg()[0]:.1f})")
                for figure in MEASUREMENTS[name](site):
                    figures.append(figure)
                    output.write(figure.to_json() + "\n")
                    output.flush()
        finally:
            site.close()
    print(f"\n{machine}\n\n{format_table(figures)}\n\n{options.output} holds the details.")
    missed = unmet(figures)
    for figure in missed:
        print(f"target missed: {figure.title}", file=sys.stderr)
    return 1 if missed and options.check else 0


def _chart(options: argparse.Namespace) -> int:
    if not options.results.exists():
        raise BenchError(f"there is no {options.results}: run `make bench`")
    CHART.write_text(chart.draw_chart(chart.compute_advantages(options.results.read_text().splitlines())))
    return 0


def _list_default_measurements() -> list[str]:
    """Return all measurements. Outside a testbed, leave out those that need its API server or its faults."""
    needs_testbed = ("kubernetes", "broker", "kafka")
    return [name for name in MEASUREMENTS if "TESTBED" in os.environ or not name.startswith(needs_testbed)]


def describe_machine(python: Path) -> str:
    """Describe the machine and the Python that is measured."""
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    kernel = ".".join(platform.release().split(".")[:2])
    version = run(str(python), "-c", "import platform; print(platform.python_version())").strip()
    return f"{os.cpu_count()} cores ({platform.machine()}), {memory_gib:.0f} GiB, Linux {kernel}, Python {version}"


def _replica_program(python: Path) -> tuple[str, ...]:
    """Return the command that starts the replica: the compiled build, or another environment's installation."""
    if python != Path(sys.executable):
        return (str(python.with_name("sharedlogkv-replica")),)
    require_compiled()
    return tuple(interpreter.build_replica_command(REPOSITORY))


def _baseline_program(checkout: Path) -> list[str]:
    """Return the command that starts the compiled replica of another checkout.

    Raises:
        BenchError: The checkout has no current build.
    """
    is_current_layout = (checkout / "tools/replica_program.py").exists()
    module = "tools.replica_program" if is_current_layout else "tests.support.replica_program"  # as in a98a1b3
    script = f"from {module} import require_compiled; require_compiled()"
    try:
        run("env", f"--chdir={checkout}", str(checkout / ".venv/bin/python"), "-c", script)
    except CommandFailed as error:
        raise BenchError(f"{checkout} has no compiled replica: run `make compiled` there\n{error}") from error
    return interpreter.build_replica_command(checkout)


def _parser() -> argparse.ArgumentParser:
    raw = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(prog="python -m tests.bench", description=__doc__, formatter_class=raw)
    actions = parser.add_subparsers(required=True, metavar="COMMAND")
    actions.add_parser("prepare", help="install and build what is needed").set_defaults(act=_prepare)
    measure = actions.add_parser("run", help="measure")
    names = ", ".join(MEASUREMENTS)
    measure.add_argument("measurements", nargs="*", metavar="MEASUREMENT", help=f"of {names} (default: all)")
    text = "the Python of the virtual environment whose replica is measured (default: this one)"
    measure.add_argument("--python", type=Path, default=Path(sys.executable), help=text)
    text = "another checkout to compare with, in which `make compiled` has run"
    measure.add_argument("--baseline", type=Path, metavar="DIR", help=text)
    measure.add_argument("--output", type=Path, default=RESULTS, help=f"for JSON lines (default: {RESULTS})")
    measure.add_argument("--check", action="store_true", help="exit with 1 when a target is missed")
    measure.set_defaults(act=_run)
    draw = actions.add_parser("chart", help=f"draw {CHART}")
    draw.add_argument("--results", type=Path, default=RESULTS, help=f"JSON lines of a run (default: {RESULTS})")
    draw.set_defaults(act=_chart)
    return parser


if __name__ == "__main__":
    sys.exit(main())

"""The load generator in Go, which speaks etcd's API through etcd's client library, or a replica's HTTP API."""

import json
import statistics
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Literal, NamedTuple, Self, TypeAlias

from tests.bench.errors import BenchError
from tests.bench.figures import Figure, compare_sides, latency_note
from tests.bench.programs import Program, pinned
from tests.bench.rounds import ETCD, OURS, Runs, select
from tests.bench.silence import Observation
from tests.bench.site import KEYS, VALUE_BYTES
from tests.support.go_program import build_go, cached
from tools.commands import run

Operation: TypeAlias = Literal["put", "get", "get-linearizable", "transaction"]

SOURCE = Path(__file__).with_name("go")
PROGRAM = cached("sharedlogkv-bench/load")
WARM_UP_SECONDS = 1.0  # the clients run for this time before they measure
_FILL_SECONDS = 1800.0
_FINISH_SECONDS = 40.0  # longer than the load generator's request timeout of 30 s


@dataclass(frozen=True, slots=True)
class Load:
    """The result of one run. Latencies are in milliseconds. The processor time covers only the load generator."""

    requests: int
    per_second: float
    p50_ms: float
    p99_ms: float
    client_cpu_seconds: float


@dataclass(frozen=True, slots=True, kw_only=True)
class Delivery:
    """The delivery of events to the watchers of one server, under a steady rate of writes. Latencies are in ms.

    Attributes:
        events: Number of measured events, at all watchers together.
        missing: Number of events that did not arrive.
        first_error: The reason why a watcher missed events; empty if none did.
        p50_ms: Median time from a write's acknowledgement to its event; negative if the event arrives first.
        sent_p50_ms: Median time from sending a write to its event.
        sent_p99_ms: The 99th percentile of the same time.
        cpu_percent: Processor time of the watched server, in percent of one core.
    """

    events: int
    missing: int
    first_error: str
    p50_ms: float
    sent_p50_ms: float
    sent_p99_ms: float
    cpu_percent: float


class Span(NamedTuple):
    """A stretch of time, in seconds of the wall clock."""

    begin: float
    end: float


def build() -> None:
    """Build the load generator. Go's cache skips the work if nothing has changed.

    Raises:
        CommandFailed: The modules cannot be downloaded or compiled.
    """
    build_go(SOURCE, PROGRAM)


def drive(
    url: str,
    operation: Operation,
    *,
    connections: int,
    seconds: float,
    keys: int = KEYS,
    depth: int = 1,
    core: int | None = None,
    warm_up_seconds: float = WARM_UP_SECONDS,
    token: str = "",
    rate: int = 0,
) -> Load:
    """Keep `depth` requests in flight on each connection. Comma-separated targets share the connections.

    With a `core`, the load generator stays on that processor. With a `rate`, it sends so many requests a second at
    random times, and does not wait for answers. That needs etcd's API.

    Raises:
        BenchError: A request failed, so the measurement is invalid.
    """
    size = ["-connections", str(connections), "-depth", str(depth), "-seconds", str(seconds), "-keys", str(keys)]
    report = _run(
        ["-target", url, "-operation", operation, "-token", token, "-random-rate", str(rate), *size],
        timeout_seconds=seconds + 60,
        core=core,
        warm_up_seconds=warm_up_seconds,
    )
    if report["errors"]:
        raise BenchError(f"{report['errors']} connections of {url} met errors: {report['firstError']}")
    return Load(
        requests=report["requests"],
        per_second=report["perSecond"],
        p50_ms=report["p50Milliseconds"],
        p99_ms=report["p99Milliseconds"],
        client_cpu_seconds=report["clientCpuSeconds"],
    )


def measure_delivery(
    url: str,
    watched_url: str,
    watched: Program,
    *,
    watchers: int,
    rate: int,
    seconds: float,
    warm_up_seconds: float = WARM_UP_SECONDS,
) -> Delivery:
    """Write to `url` at a steady rate a second, while watchers follow the keys at another server.

    Raises:
        BenchError: A watch was refused or a write failed. The load generator has printed the reason.
    """
    size = ["-connections", str(watchers), "-rate", str(rate), "-seconds", str(seconds)]
    command = _command(["-target", url, "-other", watched_url, "-operation", "watch", *size], warm_up_seconds)
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:

        def await_line(line: str) -> tuple[float, float]:
            assert process.stdout is not None
            if process.stdout.readline() != line:
                raise BenchError(f"the watchers of {watched_url} failed: status {process.wait()}")
            return time.monotonic(), watched.cpu_seconds()

        (begin, cpu_before), (end, cpu_after) = await_line("begun\n"), await_line("ended\n")
        assert process.stdout is not None
        report = json.load(process.stdout)
    return Delivery(
        events=report["events"],
        missing=report["missing"],
        first_error=report.get("firstError", ""),
        p50_ms=report["p50Milliseconds"],
        sent_p50_ms=report["sentP50Milliseconds"],
        sent_p99_ms=report["sentP99Milliseconds"],
        cpu_percent=100 * (cpu_after - cpu_before) / (end - begin),
    )


def fill(url: str, *, keys: int, writes: int = 0, value_bytes: int = VALUE_BYTES, is_binary: bool = False) -> None:
    """Put keys in ascending order through etcd's API, a hundred in each transaction. Begin again until `writes`."""
    size = [f"-keys={keys}", f"-writes={writes}", f"-value-bytes={value_bytes}", f"-binary={is_binary}"]
    _run(["-target", url, "-operation", "fill", *size], timeout_seconds=_FILL_SECONDS)


def fill_expiring(url: str, *, keys: int, value_bytes: int, ttl_seconds: int) -> None:
    """Put keys that expire. Over HTTP each has its own lease, and over etcd's API a hundred keys share one."""
    size = [f"-keys={keys}", f"-value-bytes={value_bytes}", f"-ttl={ttl_seconds}"]
    _run(["-target", url, "-operation", "fill-expiring", *size], timeout_seconds=_FILL_SECONDS)


@contextmanager
def write_steadily(url: str, *, keys: int, value_bytes: int, overwrites: int, puts: int) -> Iterator[list[Span]]:
    """Overwrite so many keys a second in transactions during the block, and send so many single puts at random times.

    The result gets the span of each single put when the block ends.

    Raises:
        BenchError: A write failed. The load generator has printed the reason.
    """
    size = [f"-keys={keys}", f"-value-bytes={value_bytes}", f"-rate={overwrites}", f"-random-rate={puts}"]
    command, spans = [_program(), "-target", url, "-operation", "steady", *size], list[Span]()
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            if process.stdout.readline() != "begun\n":
                raise BenchError(f"the writes to {url} did not begin: status {process.wait()}")
            yield spans
            output, _ = process.communicate(timeout=_FINISH_SECONDS)
        finally:
            process.kill()
    if process.returncode:
        raise BenchError(f"a write to {url} failed: status {process.returncode}")
    spans += [Span(put["sent"] / 1e9, put["answered"] / 1e9) for put in json.loads(output)]


class Observer:
    """Clients that write to and read from all targets during a `with` block. Each pauses after every answer.

    The block begins once every client has received an answer.

    Args:
        urls: The targets.
        connections: Number of clients. Half of them write. Writers and readers are spread over the targets.
        prefix: Prefix of their keys.
    """

    def __init__(self, urls: Sequence[str], *, connections: int, prefix: str) -> None:
        size = ["-connections", str(connections), "-keys-prefix", prefix, "-value-bytes", str(VALUE_BYTES)]
        self._command = [_program(), "-target", ",".join(urls), "-operation", "observe", *size]
        self._process: subprocess.Popen[str] | None = None

    def __enter__(self) -> Self:
        self._process = process = subprocess.Popen(
            self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        assert process.stdout is not None
        if process.stdout.readline() != "begun\n":
            process.wait()
            raise BenchError(f"the clients did not begin: status {process.returncode}")
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        process = self._running()
        process.kill()
        process.communicate()

    def finish(self) -> Observation:
        """Stop the clients, and return their observation."""
        output, _ = self._running().communicate(timeout=_FINISH_SECONDS)
        return Observation.parse(json.loads(output))

    def _running(self) -> subprocess.Popen[str]:
        assert self._process is not None, "it was not started"
        return self._process


def _program() -> str:
    if not PROGRAM.exists():
        raise BenchError("the load generator is not built: run `make bench`, or `python -m tests.bench prepare`")
    return str(PROGRAM)


def _command(arguments: list[str], warm_up_seconds: float) -> list[str]:
    return [_program(), "-value-bytes", str(VALUE_BYTES), "-warm-up", str(warm_up_seconds), *arguments]  # the last wins


def _run(
    arguments: list[str], *, timeout_seconds: float, core: int | None = None, warm_up_seconds: float = WARM_UP_SECONDS
) -> dict[str, Any]:
    command = pinned(_command(arguments, warm_up_seconds), core)
    report: dict[str, Any] = json.loads(run(*command, timeout_seconds=timeout_seconds) or "{}")
    return report


def compare_loads(runs: Runs[Load], *, name: str, title: str) -> Figure:
    """Return the figure of the sides' rates."""
    return compare_sides(
        select(runs, lambda run: run.per_second),
        name=name,
        title=title,
        unit="/s",
        our_note=_describe_latency(runs[OURS]),
        peers_note=_describe_latency(runs[ETCD]) if ETCD in runs else "",
        details={f"{side}_client_cpu_us": _list_client_cpu_us(loads) for side, loads in runs.items()},
    )


def compare_latencies(runs: Runs[Load], *, name: str, title: str) -> Figure:
    """Return the figure of the sides' median latencies."""
    return compare_sides(select(runs, lambda run: run.p50_ms), name=name, title=f"{title}: p50", unit="ms")


def _describe_latency(runs: Sequence[Load]) -> str:
    return latency_note(statistics.median(run.p50_ms for run in runs), statistics.median(run.p99_ms for run in runs))


def _list_client_cpu_us(runs: Sequence[Load]) -> list[float]:
    return [1e6 * run.client_cpu_seconds / run.requests for run in runs]

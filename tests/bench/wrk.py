"""Runs wrk, and parses its report."""

import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.bench.errors import BenchError
from tests.bench.programs import pinned, require_program
from tools.commands import run

_KEYS_SCRIPT = Path(__file__).with_name("keys.lua")
_LONGEST_SECONDS = 60
_MILLISECONDS = {"us": 0.001, "ms": 1.0, "s": 1000.0, "m": 60_000.0}


@dataclass(frozen=True, slots=True)
class Throughput:
    """The result of one run of wrk. Latencies are in milliseconds."""

    requests: int
    per_second: float
    p50_ms: float
    p99_ms: float


def drive_reads(port: int, *, keys: int, connections: int, seconds: int, core: int | None) -> Throughput:
    """Reads random keys over kept-alive connections, each with one request under way.

    Raises:
        BenchError: A connection or a request failed, so the measurement is invalid.
    """
    command = _build_command(port, keys=keys, connections=connections, seconds=seconds, token=None)
    return parse_report(run(*pinned(command, core), timeout_seconds=seconds + 30))


@contextmanager
def reading_securely(port: int, *, keys: int, connections: int, core: int | None, token: str) -> Iterator[None]:
    """Send the same reads with TLS and a token, until the block ends. Raises as `drive_reads` does."""
    command = _build_command(port, keys=keys, connections=connections, seconds=_LONGEST_SECONDS, token=token)
    with subprocess.Popen(pinned(command, core), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield
        finally:
            process.send_signal(signal.SIGINT)  # wrk then prints its report
        parse_report(process.communicate()[0])


def _build_command(port: int, *, keys: int, connections: int, seconds: int, token: str | None) -> list[str]:
    target = f"{'https' if token else 'http'}://127.0.0.1:{port}"
    load = ["--threads", "1", "--connections", str(connections), "--duration", f"{seconds}s", "--latency"]
    load += ["--timeout", f"{seconds}s"]
    if token:
        load += ["--header", f"Authorization: Bearer {token}"]
    return [require_program("wrk"), *load, "--script", str(_KEYS_SCRIPT), target, "--", str(keys)]


def parse_report(report: str) -> Throughput:
    """Parse a report of wrk.

    Raises:
        BenchError: The report shows errors, or lacks a figure.
    """
    if "Socket errors" in report or "Non-2xx" in report:
        raise BenchError(f"wrk met errors:\n{report}")
    requests = re.search(r"(\d+) requests in", report)
    rate = re.search(r"Requests/sec:\s+([\d.]+)", report)
    latencies = {share: _milliseconds(text) for share, text in re.findall(r"(\d+)%\s+([\d.]+[a-z]+)", report)}
    if not requests or not rate or not {"50", "99"} <= latencies.keys():
        raise BenchError(f"can't read wrk's report:\n{report}")
    return Throughput(int(requests[1]), float(rate[1]), latencies["50"], latencies["99"])


def _milliseconds(text: str) -> float:
    number, unit = re.fullmatch(r"([\d.]+)([a-z]+)", text).groups()  # type: ignore[union-attr] # findall matched it
    return float(number) * _MILLISECONDS[unit]

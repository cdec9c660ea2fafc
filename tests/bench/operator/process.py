"""Runs the operator of a checkout as a process, and reads what it costs."""

import asyncio
import re
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import aiohttp

from tests.bench import interpreter
from tests.bench.errors import BenchError
from tests.support.environ import inherit_environ
from tools.commands import run

_PORT: Final = 8081
_SETTINGS: Final = (
    "--replica-image=localhost/sharedlogkv-absent:0",
    "--lease=default/sharedlogkv-operator",  # as the chart does
    "--http-host=127.0.0.1",
)
_SAMPLE: Final = re.compile(r"^slkv_operator_(\S+) (\S+)$", re.MULTILINE)
_STOP_SECONDS: Final = 30


@dataclass(frozen=True, slots=True)
class Metrics:
    """The operator's samples, by their names without the prefix, followed by their labels."""

    samples: dict[str, float]

    def add_up(self, beginning: str) -> float:
        """Return the sum of the samples whose names begin with this text."""
        return sum(value for name, value in self.samples.items() if name.startswith(beginning))

    def count_stores(self) -> int:
        """Return the number of stores for which a pass has ended."""
        return sum(name.startswith("store_condition{") and 'condition="Ready"' in name for name in self.samples)


@dataclass(frozen=True, slots=True)
class Operator:
    """A running operator. `started_at` is a time of `time.monotonic`."""

    process: asyncio.subprocess.Process
    started_at: float
    log: Path

    def check(self) -> None:
        """Raise `BenchError` if the process has ended."""
        if self.process.returncode is not None:
            raise BenchError(f"the operator has ended with status {self.process.returncode}: see {self.log}")

    def read_cpu_seconds(self) -> float:
        """Return the CPU time of all threads, also of those that have ended."""
        self.check()
        return time.clock_gettime(~self.process.pid << 3 | 2)  # the clock of clock_getcpuclockid(3) on Linux

    def read_memory_mib(self, field: str) -> float:
        """Return `VmRSS` or `VmHWM` of proc(5)."""
        self.check()
        status = Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.partition(f"{field}:")[2].split()[0]) / 1024

    async def read_metrics(self) -> Metrics:
        """Return the metrics. They are empty until the operator listens."""
        self.check()
        try:
            async with aiohttp.request("GET", f"http://127.0.0.1:{_PORT}/metrics") as response:
                return Metrics({name: float(value) for name, value in _SAMPLE.findall(await response.text())})
        except aiohttp.ClientConnectorError:
            return Metrics({})


def prepare_operator(checkout: Path) -> list[str]:
    """Return the words that start the operator of a checkout. Write its bytecode, which the image has too."""
    command = interpreter.build_command(checkout, "operator", "sharedlogkv_operator")
    run("env", "--unset=PYTHONDONTWRITEBYTECODE", *command, "--version")
    return [*command, *_SETTINGS]


@asynccontextmanager
async def run_operator(command: Sequence[str], log: Path) -> AsyncIterator[Operator]:
    """Run an operator while the context lasts. It is stopped normally, so the next one gets the Lease at once."""
    with log.open("ab") as output:
        process = await asyncio.create_subprocess_exec(*command, env=inherit_environ(), stdout=output, stderr=output)
    try:
        yield Operator(process, time.monotonic(), log)
    finally:
        if process.returncode is None:
            process.terminate()
        await asyncio.wait_for(process.wait(), _STOP_SECONDS)

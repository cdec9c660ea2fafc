"""Fuzz the code that parses input from the network, guided by coverage (Atheris, a binding of libFuzzer).

A target is a module of this package with two members:

- `SEEDS`: valid inputs, which the fuzzer mutates.
- `check(data)`: passes one input to the code, and raises an exception if the code misbehaves.

A slow target also has its own `SHORT_RUN_INPUTS`.

A run fails on an exception, on a hang and on growing memory. The input is then saved in `build/fuzz`. After the fix,
add it to a unit test.
"""

import argparse
import contextlib
import gc
import importlib
import io
import logging
import multiprocessing
import os
import platform
import re
import sys
import tempfile
from collections.abc import Callable
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import ModuleType

TARGETS = (
    "tokens", "http_requests", "peer_messages", "gateway_bodies", "grpc_frames", "etcd_messages", "websocket_frames",
)  # fmt: skip
"""In the order of their start. `tokens` needs few modules, so it runs while the others' modules are instrumented."""
RESULTS = Path("build/fuzz")
SHORT_RUN_INPUTS = 10_000
HANG_SECONDS = 30
MEMORY_CHECK_INPUTS = 2_500
GROWTH_LIMIT_OBJECTS = 5_000
"""Room for bounded caches. A leak of one object per input exceeds it even in the short run."""


class GrowthCheck:
    """Calls a target, and fails if the number of Python's objects keeps growing."""

    def __init__(self, check: Callable[[bytes], None]) -> None:
        self._check = check
        self._inputs = 0
        self._first_count = 0

    def __call__(self, data: bytes) -> None:
        self._check(data)
        self._inputs += 1
        if self._inputs % MEMORY_CHECK_INPUTS == 0:
            sys._clear_type_cache()
            gc.collect()
            self._first_count = self._first_count or sys.getallocatedblocks()
            growth = sys.getallocatedblocks() - self._first_count
            assert growth < GROWTH_LIMIT_OBJECTS, f"{growth} more objects after {self._inputs} inputs"


class ErrorCollector(logging.Handler):
    """Remembers logged errors. The servers and asyncio log an unexpected exception instead of raising it."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.errors: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.errors.append(self.format(record))


def import_instrumented(name: str) -> ModuleType:
    """Import a module of this package, so that the fuzzer sees the branches that the replica's code takes."""
    atheris = importlib.import_module("atheris")
    with atheris.instrument_imports(include=["sharedlogkv_replica", "jwt"]), contextlib.redirect_stderr(io.StringIO()):
        return importlib.import_module(f"tests.fuzz.{name}")


def start(name: str, corpus: Path, seconds: int | None) -> BaseProcess:
    """Fork the process of a target. Instrumenting the replica takes longer than a short run, so it is done once."""
    if name != "tokens":
        import_instrumented("replica")
    corpus.mkdir(exist_ok=True)
    process = multiprocessing.get_context("fork").Process(target=fuzz, args=(name, corpus, seconds), daemon=True)
    process.start()
    return process


def fuzz(name: str, corpus: Path, seconds: int | None) -> None:
    """Fuzz one target, with all output in its log file. libFuzzer ends the process."""
    with (RESULTS / f"{name}.log").open("wb") as output:
        for stream in (sys.stdout, sys.stderr):
            os.dup2(output.fileno(), stream.fileno())
    atheris, target = importlib.import_module("atheris"), import_instrumented(name)
    for number, seed in enumerate(target.SEEDS):
        (corpus / f"seed-{number}").write_bytes(seed)
    log = ErrorCollector()
    logging.basicConfig(handlers=[log])

    def check(data: bytes) -> None:
        target.check(data)
        assert not log.errors, log.errors[0]

    inputs = getattr(target, "SHORT_RUN_INPUTS", SHORT_RUN_INPUTS)
    duration = [f"-max_total_time={seconds}"] if seconds else [f"-runs={inputs}", "-seed=1", "-reload=0"]
    limits = [f"-timeout={HANG_SECONDS}", "-rss_limit_mb=512", "-max_len=4096"]
    atheris.Setup([name, str(corpus), f"-artifact_prefix={RESULTS / name}-", *duration, *limits], GrowthCheck(check))
    atheris.Fuzz()


def report(name: str, process: BaseProcess) -> bool:
    """Wait for the process of a target, print its figures or its failure, and return True if it has passed."""
    process.join()
    output = (RESULTS / f"{name}.log").read_text(errors="replace")
    done = re.search(r"#(\d+)\s+DONE\s+cov: (\d+) .* rss: (\d+)Mb", output)
    if process.exitcode != 0 or done is None:
        print(f"{name}: FAILED\n{output[-4000:]}")
        return False
    print(f"{name}: {int(done[1]):,} inputs, {done[2]} branches, {done[3]} MiB")
    return True


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description="Fuzz all targets at the same time.")
    parser.add_argument("--seconds", type=int, help="duration (default: a short run with a fixed seed)")
    parser.add_argument("--target", choices=TARGETS, action="append", help="fuzz only this target")
    options = parser.parse_args()
    if (sys.platform, platform.machine()) != ("linux", "x86_64"):
        print("Nothing was fuzzed: Atheris is installed only on Linux for x86-64.")
        return 1 if options.seconds else 0

    RESULTS.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        corpora = RESULTS if options.seconds else Path(temporary)  # a long run continues the last one
        processes = {name: start(name, corpora / name, options.seconds) for name in options.target or TARGETS}
        passed = [report(name, process) for name, process in processes.items()]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())

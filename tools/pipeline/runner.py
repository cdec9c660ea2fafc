"""Runs stages. After a failure, no further stage starts, except for the stages that clean up."""

import errno
import os
import shlex
import signal
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Literal, Protocol

from tools.pipeline.stages import Pipeline, SideBySide, Stage, list_stages

OUTPUT_SECONDS: Final = 0.2
"""How often the output of a stage is copied."""
LOW_PRIORITY: Final = ("nice", "-n", "15")
"""Against one busy process of the normal priority, such a process gets 3 % of a processor."""
INTERRUPTED: Final = 130
RESULTS: Final[Mapping[int, Literal["ok", "interrupted"]]] = {0: "ok", INTERRUPTED: "interrupted"}
"""By exit status; any other is a failure."""

_output_lock: Final = threading.Lock()


@dataclass(frozen=True, slots=True)
class Outcome:
    """How a stage ended, when it began by the runner's clock, and the seconds it took."""

    stage: Stage
    result: Literal["ok", "FAILED", "interrupted", "not run"]
    begin: float = 0.0
    seconds: float = 0.0


class Execute(Protocol):
    """The function that runs one stage."""

    def __call__(self, stage: Stage, *, is_alone: bool) -> int:
        """Run the stage, and return its exit status. `is_alone` is True if only the background may run beside it."""


def run(pipeline: Pipeline, *, execute: Execute, clock: Callable[[], float], keep_going: bool = False) -> list[Outcome]:
    """Run the pipeline, and return the outcome of each stage in the order of `list_stages`.

    With `keep_going`, only an interrupt keeps the later stages from starting.
    """
    started: set[str] = set()
    ended = {stage.name: threading.Event() for stage in list_stages(pipeline)}
    is_stopping = threading.Event()

    def run_stage(stage: Stage, *, is_alone: bool) -> Outcome:
        for name in stage.after:
            ended[name].wait()
        must_clean_up = stage.cleans_up in started
        if is_stopping.is_set() and not must_clean_up:
            return Outcome(stage, "not run")
        _write(f"\n==> {stage.name}: {shlex.join(stage.command)}\n".encode())
        started.add(stage.name)
        begin = clock()
        status = execute(stage, is_alone=is_alone)
        outcome = Outcome(stage, RESULTS.get(status, "FAILED"), begin, clock() - begin)
        if status == INTERRUPTED or (status and not keep_going):
            is_stopping.set()
        _write(f"==> {stage.name}: {outcome.result} after {outcome.seconds:.1f} s\n".encode())
        return outcome

    def run_lane(lane: Sequence[Stage], *, is_alone: bool) -> list[Outcome]:
        outcomes = []
        try:
            for stage in lane:
                outcomes.append(run_stage(stage, is_alone=is_alone))
                ended[stage.name].set()
        except BaseException:  # no other lane may wait for this one for ever
            is_stopping.set()
            for stage in lane:
                ended[stage.name].set()
            raise
        return outcomes

    outcomes: list[Outcome] = []
    for part in pipeline:
        group = SideBySide([[part]]) if isinstance(part, Stage) else part
        background = [replace(stage, command=(*LOW_PRIORITY, *stage.command)) for stage in group.background]
        with ThreadPoolExecutor(len(group.lanes) + 1) as pool:
            lanes = [pool.submit(run_lane, lane, is_alone=len(group.lanes) == 1) for lane in group.lanes]
            lanes.append(pool.submit(run_lane, background, is_alone=False))
        outcomes += [outcome for lane in lanes for outcome in lane.result()]
    return outcomes


def execute_stage(stage: Stage, *, is_alone: bool, signals: Sequence[int]) -> int:
    """Run a stage, copy its output to ours, and return its exit status.

    Args:
        stage: The stage.
        is_alone: True to copy the output as it comes. Otherwise it is copied at the end, in one piece.
        signals: The list of `collect_signals`. For each new signal, all processes of the stage get SIGINT, so that
            tests can clean up. After a signal, only a stage that cleans up starts.
    """
    stage.log.parent.mkdir(parents=True, exist_ok=True)
    signals_before = forwarded = len(signals)
    stage.log.unlink(missing_ok=True)  # another run in this checkout may still be copying the old file
    with stage.log.open("wb") as log, stage.log.open("rb") as output:
        if signals_before and not stage.cleans_up:
            return INTERRUPTED
        # Not a new session: Linux schedules each session as a group, and `nice` would have no effect on other stages.
        process = subprocess.Popen(
            stage.command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT, process_group=0
        )
        while process.returncode is None:
            with suppress(subprocess.TimeoutExpired):
                process.wait(OUTPUT_SECONDS)
            if forwarded < len(signals):
                forwarded += 1
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGINT)
            if is_alone or process.returncode is not None:
                _write(output.read())
    return INTERRUPTED if forwarded > signals_before else process.returncode


def collect_signals() -> list[int]:
    """Return a list to which Ctrl-C, `kill` and a closed terminal append, instead of ending this process."""
    signals: list[int] = []
    is_under_nohup = signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    for number in (signal.SIGINT, signal.SIGTERM, *([] if is_under_nohup else [signal.SIGHUP])):
        signal.signal(number, lambda number, _: signals.append(number))
    return signals


def _write(data: bytes) -> None:
    with _output_lock:
        try:
            sys.stdout.buffer.write(data)
            sys.stdout.flush()
        except OSError as error:  # ignored, so that the clean-up still runs
            # Ctrl-C also ends the `tee` of `make e2e | tee log`. Without a reader, each later `print` would fail.
            if error.errno in (errno.EPIPE, errno.EIO):
                with Path(os.devnull).open("wb") as devnull:
                    os.dup2(devnull.fileno(), sys.stdout.fileno())

"""Makes the files that a testbed starts from. This module runs steps; `steps` defines them.

A step writes its output under a temporary name and renames it when it is complete, so an interrupted build leaves no
partial output, and the next build continues. A stamp beside the output identifies the inputs of the step. The step runs
again when its inputs have changed, or when it uses the output of a step that ran again.

Steps of one queue run one after the other, and queues run side by side: while one step waits for a download or for the
disk, another step uses the processors.
"""

import hashlib
import queue
import secrets
import shutil
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from . import layout
from .errors import CommandFailed, TestbedError
from .processes import lock

_REPORT_SECONDS = 20
_SCRATCH = layout.SCRATCH
_LOGS = layout.BUILD_LOGS
_STAMPS = layout.CACHE / "stamps"
_LOCK = layout.CACHE / "locks/.build"  # no instance can have this name


@dataclass(frozen=True, slots=True)
class Progress:
    """The progress of a running step.

    Attributes:
        parts: The name of the parts that are counted, and what happens to them.
        total: The number of parts.
        done: The number of parts that are done.
        done_before: The number of parts that were done when this build began.
    """

    parts: str
    total: int
    done: int
    done_before: int = 0


@dataclass(frozen=True, slots=True)
class Step:
    """Makes one file or folder.

    Attributes:
        name: The name in progress lines, and of the log.
        output: The file or folder.
        make: Makes the output at the path that it is given.
        inputs: Files and texts that the output depends on.
        after: Earlier steps whose outputs this step uses.
        queue: Steps of one queue run one after the other.
        usual_seconds: The duration on two processors that do nothing else.
        progress: Returns how far the running step is, or None if that is not known yet.
        used_by_instances: True if running testbeds use the output; it must not be replaced then.
    """

    name: str
    output: Path
    make: Callable[[Path], None]
    inputs: tuple[Path | str, ...] = ()
    after: tuple["Step", ...] = ()
    queue: str = "main"
    usual_seconds: int = 1
    progress: Callable[[], Progress | None] = lambda: None
    used_by_instances: bool = True

    @property
    def stamp(self) -> Path:
        """The file that identifies the inputs of the present output."""
        return _STAMPS / file_name(self.name)

    @property
    def log(self) -> Path:
        """The output of the programs that the step runs."""
        return log_of(self.name)

    def digest(self) -> str:
        """Identifies the inputs as they are now."""
        digest = hashlib.sha256()
        for entry in self.inputs:
            content = entry.read_bytes() if isinstance(entry, Path) else entry.encode()
            digest.update(hashlib.sha256(content).digest())
        for step in self.after:
            digest.update(hashlib.sha256(_read(step.stamp).encode()).digest())
        return digest.hexdigest()

    def is_current(self) -> bool:
        """Returns True if the output exists and was made from the present inputs."""
        return self.output.exists() and _read(self.stamp).startswith(self.digest())


def _read(path: Path) -> str:
    return path.read_text() if path.exists() else ""


def file_name(name: str) -> str:
    """Returns a name as part of a path."""
    return "".join(letter if letter.isalnum() or letter in ".-" else "-" for letter in name.lower())


def log_of(name: str) -> Path:
    """Returns the log of the step of this name."""
    return _LOGS / f"{file_name(name)}.log"


def find_outdated(steps: Sequence[Step]) -> list[Step]:
    """Returns the steps that must run, in order: those with missing or outdated outputs, and those that use these."""
    outdated: list[Step] = []
    for step in steps:
        if not step.is_current() or any(other in outdated for other in step.after):
            outdated.append(step)
    return outdated


def require_built(steps: Sequence[Step]) -> None:
    """Returns when every output exists and is current.

    Raises:
        TestbedError: Some are not; the message names them.
    """
    names = [step.name for step in find_outdated(steps)]
    if names:
        raise TestbedError(f"run `testbed build` first: {', '.join(names)} missing or out of date")


def find_outdated_in_use(steps: Sequence[Step]) -> list[Step]:
    """Returns the steps that must run again although running instances use their outputs."""
    return [step for step in find_outdated(steps) if step.used_by_instances and step.output.exists()]


def build(steps: Sequence[Step], *, running: Sequence[str]) -> None:
    """Runs the steps whose outputs are missing or out of date, and prints their progress.

    Args:
        steps: Each stands after the steps whose outputs it uses.
        running: The instances that are up.

    Raises:
        TestbedError: A step failed, or a running instance uses an output that must be replaced. After a failure, steps
            of other queues still run: the caller ends the process.
    """
    if not find_outdated(steps):  # then there is no need to wait for another build
        print(f"Everything is built: see {layout.CACHE}")
        return
    with lock(_LOCK):
        in_use = find_outdated_in_use(steps)
        if in_use and running:
            names = ", ".join(step.name for step in in_use)
            raise TestbedError(f"take down {', '.join(running)} first: {names} must be built again")
        _remove(_SCRATCH)  # a build that was killed may have left files
        for folder in (_SCRATCH, _LOGS, _STAMPS):
            folder.mkdir(parents=True, exist_ok=True)
        _Build(find_outdated(steps)).run()
        _remove(_SCRATCH)


class _Build:
    """One run of steps in threads; the calling thread prints the progress."""

    def __init__(self, steps: list[Step]) -> None:
        self._steps = steps
        self._begin = time.monotonic()
        self._started: dict[str, float] = {}
        self._finished = {step.name: threading.Event() for step in steps}
        self._results: queue.SimpleQueue[tuple[Step, BaseException | None]] = queue.SimpleQueue()

    def run(self) -> None:
        for name in dict.fromkeys(step.queue for step in self._steps):
            steps = [step for step in self._steps if step.queue == name]
            threading.Thread(target=self._run_queue, args=(steps,), daemon=True).start()
        remaining = len(self._steps)
        next_report = self._begin + _REPORT_SECONDS
        while remaining:
            try:
                step, error = self._results.get(timeout=max(0, next_report - time.monotonic()))
            except queue.Empty:
                next_report += _REPORT_SECONDS
                self._report()
                continue
            if error:
                raise error
            remaining -= 1
            seconds = time.monotonic() - self._started.pop(step.name)
            left = f"; {remaining} more to build" if remaining else ""
            self._print(f"{step.name}: built in {seconds:.0f} s{left}")

    def _run_queue(self, steps: Iterable[Step]) -> None:
        for step in steps:
            for other in step.after:
                if other.name in self._finished:
                    self._finished[other.name].wait()
            self._started[step.name] = time.monotonic()
            try:
                _run_step(step)
            except BaseException as error:  # noqa: BLE001  (the calling thread raises it)
                self._results.put((step, error))
                return
            self._finished[step.name].set()
            self._results.put((step, None))

    def _report(self) -> None:
        running = {step.name: step for step in self._steps if step.name in self._started}
        for name, step in running.items():
            seconds = time.monotonic() - self._started.get(name, time.monotonic())
            self._print(f"{name}: {describe_progress(step, seconds)}")

    def _print(self, text: str) -> None:
        minutes, seconds = divmod(int(time.monotonic() - self._begin), 60)
        print(f"{minutes:3}:{seconds:02}  {text}", flush=True)


def describe_progress(step: Step, seconds: float) -> str:
    """Returns how far a step is that has run for so long, and the time that it has left."""
    now = step.progress()
    if not now or now.done == now.done_before:
        return f"running for {seconds:.0f} s, usually takes {format_duration(step.usual_seconds)}"
    left = seconds * (now.total - now.done) / (now.done - now.done_before)
    return f"{now.done:,} of {now.total:,} {now.parts}, about {format_duration(left)} left"


def format_duration(seconds: float) -> str:
    """Returns a duration in whole minutes, or below 100 seconds in steps of 10 seconds."""
    return f"{seconds / 60:.0f} min" if seconds >= 95 else f"{max(1, round(seconds / 10)) * 10} s"


def _run_step(step: Step) -> None:
    digest = step.digest()
    step.log.write_text("")
    new = step.output.with_name(f".new-{step.output.name}")
    _remove(new)
    new.parent.mkdir(parents=True, exist_ok=True)
    try:
        step.make(new)
    except TestbedError as error:
        if isinstance(error, CommandFailed) and not step.log.stat().st_size:
            step.log.write_text(error.output)
        raise TestbedError(f"building {step.name} failed: {error}; see {step.log}") from error
    step.stamp.unlink(missing_ok=True)
    _remove(step.output)
    new.rename(step.output)
    # The random part identifies this output for the steps that use it.
    step.stamp.write_text(f"{digest} {secrets.token_hex(8)}\n")


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)

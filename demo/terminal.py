"""A terminal that types for the user: it shows each command, and what the command really prints."""

import os
import re
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

LOGS = Path("build/demo")
COMMAND_SECONDS = 660
START_SECONDS = 600
HINT_SECONDS = 60
RETRY_SECONDS = 2
_LINE_EVERY_SECONDS = 15
_DRAW_EVERY_SECONDS = 0.5


class DemoFailed(Exception):
    """A step did not do what the demo promised. The message is one sentence for the user."""


def require_programs(*names: str) -> None:
    """Return if all programs are on PATH.

    Raises:
        DemoFailed: Some are missing; the message names them.
    """
    missing = [name for name in names if not shutil.which(name)]
    if missing:
        raise DemoFailed(f"please install {' and '.join(missing)}")


def expect(condition: bool, expectation: str) -> None:
    """Return if the condition holds.

    Raises:
        DemoFailed: It does not; the message is the expectation.
    """
    if not condition:
        raise DemoFailed(f"expected that {expectation}")


class Terminal:
    """Runs commands in a shell. Commands in the background end with the terminal.

    Args:
        environ: Variables beside those of this process.
    """

    def __init__(self, environ: Mapping[str, str]) -> None:
        self._environ = {**os.environ, **environ}
        direct = self._environ.get("no_proxy") or self._environ.get("NO_PROXY", "")
        if direct != "*":  # curl would ask a proxy even for localhost
            self._environ["no_proxy"] = f"localhost,{direct}".rstrip(",")
        self._background: list[subprocess.Popen[str]] = []
        self._is_interactive = sys.stdout.isatty()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        for process in self._background:
            process.terminate()
        for process in self._background:
            process.communicate()

    def say(self, text: str) -> None:
        """Tell the user what comes next."""
        print("\n" + (f"\033[1m# {text}\033[0m" if self._is_interactive else f"# {text}"), flush=True)

    def show(self, command: str) -> None:
        """Show a command without running it."""
        print(f"\033[32m$ {command}\033[0m" if self._is_interactive else f"$ {command}", flush=True)

    def run(self, command: str) -> str:
        """Show a command, run it, and show and return its output.

        Raises:
            DemoFailed: The exit status is not 0, or the command took longer than `COMMAND_SECONDS`.
        """
        self.show(command)
        return self._run(command, show=True)

    def run_quietly(self, command: str) -> str:
        """Run a command without showing it, and return its standard output. Raises like `run`."""
        return self._run(command, show=False)

    def succeeds(self, command: str) -> bool:
        """Run a command without showing anything, and return whether its exit status is 0."""
        return self._capture(command).returncode == 0

    def await_pods(self, wait: str, *, progress: str, hint: str) -> None:
        """Wait until pods have started, and show their state meanwhile, because `kubectl wait` shows no errors.

        Args:
            wait: A `kubectl wait` or `kubectl rollout status` without a timeout.
            progress: The command that shows the state.
            hint: A known cause and its remedy. It is shown once, after `HINT_SECONDS`.

        Raises:
            DemoFailed: `wait` did not succeed within `START_SECONDS`.
        """
        self.show(wait)
        begin = time.monotonic()
        while not self.succeeds(f"{wait} --timeout=20s"):
            self.run(progress)
            spent_seconds = time.monotonic() - begin
            if hint and spent_seconds >= HINT_SECONDS:
                self.say(hint)
                hint = ""
            expect(spent_seconds < START_SECONDS, f"`{wait}` succeeds within {START_SECONDS} s")
            time.sleep(RETRY_SECONDS)  # `rollout status` fails at once after a Deployment's progress deadline

    def start_port_forward(self, command: str) -> int:
        """Show and start a `kubectl port-forward` in the background, and return its local port when it forwards.

        Raises:
            DemoFailed: It ended at once; the message holds its output.
        """
        self.show(f"{command} &")
        process = subprocess.Popen(
            ["bash", "-c", f"exec {command}"],
            env=self._environ,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        self._background.append(process)
        assert process.stdout
        shown = ""
        for line in process.stdout:
            print(line, end="", flush=True)
            if found := re.match(r"Forwarding from \S+:(\d+)", line):
                return int(found[1])
            shown += line
        raise DemoFailed(f"`{command}` failed: {shown.strip()}")

    def run_step(self, name: str, command: Sequence[str], *, log: Path, usual_seconds: int) -> None:
        """Run a long command with its output in a file, and show its name, the time spent and the time left.

        Args:
            name: The name of the step for the user.
            command: The program and its arguments.
            log: The file for the output.
            usual_seconds: Duration on a machine with two processors and empty caches.

        Raises:
            DemoFailed: The command failed; the message holds its last line, and the path of the log.
        """
        begin = time.monotonic()
        finished = threading.Event()
        every_seconds = _DRAW_EVERY_SECONDS if self._is_interactive else _LINE_EVERY_SECONDS

        def show_progress() -> None:
            while not finished.wait(every_seconds):
                spent = time.monotonic() - begin
                left = (
                    f"about {usual_seconds - spent:.0f} s left" if spent < usual_seconds else "takes longer than usual"
                )
                self._show_progress(f"{name}: {spent:.0f} s, {left}")

        reporter = threading.Thread(target=show_progress, daemon=True)
        reporter.start()
        try:
            with log.open("w") as file:
                status = subprocess.run(
                    command, env=self._environ, stdin=subprocess.DEVNULL, stdout=file, stderr=file, check=False
                ).returncode
        finally:
            finished.set()
            reporter.join()
        if status:
            raise DemoFailed(f"{name} failed: {last_line(log)} (log: {log})")
        self._show_progress(f"{name}: done after {time.monotonic() - begin:.0f} s", is_last=True)

    def _show_progress(self, line: str, *, is_last: bool = False) -> None:
        if self._is_interactive:
            print(f"\r\033[K{line}", end="\n" if is_last else "", flush=True)
        else:
            print(line, flush=True)

    def _run(self, command: str, *, show: bool) -> str:
        done = self._capture(command)
        if show or done.returncode:
            for text in filter(None, (done.stdout, done.stderr)):
                print(text.rstrip("\n"), flush=True)
        if done.returncode:
            raise DemoFailed(f"`{command}` ended with exit status {done.returncode}")
        return done.stdout

    def _capture(self, command: str) -> subprocess.CompletedProcess[str]:
        try:
            return subprocess.run(
                ["bash", "-o", "pipefail", "-c", command],
                env=self._environ,
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=COMMAND_SECONDS,
                check=False,
            )
        except subprocess.TimeoutExpired as error:
            raise DemoFailed(f"`{command}` took longer than {COMMAND_SECONDS} s") from error


def last_line(log: Path) -> str:
    """Return the last line of a log that is not empty."""
    lines = [line.strip() for line in log.read_text(errors="replace").splitlines() if line.strip()]
    return lines[-1] if lines else "it printed nothing"

"""Reads the commands of a page of recipes, and runs them as a reader would."""

import os
import re
import signal
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.support.waiting import wait_until
from tools.commands import run
from tools.project import REPOSITORY

WAIT_SECONDS: Final = 45.0


def read_commands(heading: str, page: str = "docs/recipes.md") -> list[str]:
    """Return the `sh` blocks of the section with this heading."""
    text = (REPOSITORY / page).read_text()
    (section,) = [part for part in re.split(r"\n###? ", text) if part.startswith(f"{heading}\n")]
    return re.findall(r"^```sh\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Job:
    """Commands that run in the background. `log` has their standard output and error."""

    process: "subprocess.Popen[bytes]"
    log: Path

    def await_output(self, pattern: str) -> re.Match[str]:
        """Wait until the output matches a regular expression, and return the match."""

        def search() -> re.Match[str]:
            output = self.log.read_text()
            match = re.search(pattern, output, re.MULTILINE)
            assert match, output
            return match

        return wait_until(search, what=f"the output {pattern}", timeout_seconds=WAIT_SECONDS)


class Shell:
    """Runs commands with bash in `folder`. Keyword arguments of the methods are further environment variables.

    Args:
        folder: the working directory.
        environ: the environment of all commands.
        privileges: further options of `setpriv`, such as another user.
    """

    def __init__(self, folder: Path, environ: Mapping[str, str], privileges: Sequence[str] = ()) -> None:
        self.folder = folder
        self._environ = {**environ, "PYTHONUNBUFFERED": "1"}
        setpriv = ("setpriv", *privileges, "--pdeathsig", "KILL")
        self._bash = (*setpriv, "env", "--chdir", str(folder), "bash", "-euo", "pipefail", "-c")
        self._jobs: list[Job] = []

    def run(self, commands: str, **variables: str) -> str:
        """Run commands and return their output. Raises `CommandFailed` if one fails."""
        return run(*self._bash, commands, environ=self._environ | variables)

    def start(self, commands: str, **variables: str) -> Job:
        """Start commands in the background, in a session of their own."""
        log = self.folder / f"job{len(self._jobs)}.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                [*self._bash, commands],
                env=self._environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        self._jobs.append(Job(process, log))
        return self._jobs[-1]

    def close(self) -> None:
        """Kill all jobs, and print their output for the report of a failed test."""
        for job in self._jobs:
            with suppress(ProcessLookupError):
                os.killpg(job.process.pid, signal.SIGKILL)
            job.process.wait()
            print(f"--- {job.log.name}\n{job.log.read_text()}")

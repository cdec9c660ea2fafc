"""The demo's own cluster: built and started in the background, with its output in a file."""

import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from demo.terminal import DemoFailed, last_line
from tools import control_plane_images
from tools.project import DEFAULT_IMAGE

TESTBED_NAME = "demo"
TESTBED = ("tools/testbed/testbed", "--name", TESTBED_NAME)
COMMANDS = (
    (*TESTBED, "build", "--any-image", "--replace"),
    (*TESTBED, "up", "--nodes", "2", "--brokers", "1"),
    (*TESTBED, "load", DEFAULT_IMAGE),
)

# The hosted control plane has another testbed, because its example needs three brokers.
HOSTING_TESTBED_NAME = "hosting"
HOSTING_TESTBED = ("tools/testbed/testbed", "--name", HOSTING_TESTBED_NAME)
HOSTING_COMMANDS = (
    (*HOSTING_TESTBED, "build", "--any-image", "--replace"),
    (sys.executable, "-m", control_plane_images.__name__),
    (*HOSTING_TESTBED, "up", "--nodes", "1", "--brokers", "3"),
    (*HOSTING_TESTBED, "load", DEFAULT_IMAGE),
    *((*HOSTING_TESTBED, "load", tag) for tag in control_plane_images.PROGRAMS),
)


def obstacle_to_cluster() -> str | None:
    """Return why this machine cannot run a cluster of the demo's own, or None if it can."""
    checked = subprocess.run([*TESTBED, "check"], capture_output=True, text=True, check=False)
    return None if checked.returncode == 0 else checked.stderr.strip().rpartition("testbed: ")[2]


class ClusterBuild:
    """Builds the cluster and the product's image, starts the cluster, and loads the image.

    Parts that exist already are not built again. At the end of the `with` block, a build that still runs is stopped.

    Args:
        log: The file for the output.
        commands: The commands that build and start the testbed.
    """

    def __init__(self, log: Path, commands: Sequence[Sequence[str]] = COMMANDS) -> None:
        self._log = log
        self._commands = commands

    def __enter__(self) -> Self:
        script = " && ".join(map(shlex.join, self._commands))
        with self._log.open("w") as file:
            # A process group of its own, so that all of it can be ended together.
            self._process = subprocess.Popen(
                ["nice", "bash", "-c", script],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
            )
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGTERM)
            self._process.wait()

    def follow(self) -> None:
        """Print the log as it grows, beginning with its last line, and return when the cluster is up.

        Raises:
            DemoFailed: The build failed; the message holds the last line, and the path of the log.
        """
        with self._log.open() as file:
            lines = file.read().splitlines(keepends=True)
            print("".join(lines[-1:]), end="", flush=True)
            while True:
                has_ended = self._process.poll() is not None
                print(file.read(), end="", flush=True)
                if has_ended:
                    break
                time.sleep(0.2)
        if self._process.returncode:
            raise DemoFailed(f"the cluster cannot be started: {last_line(self._log)} (log: {self._log})")

"""Runs the installed commands `slkv` and `kubectl slkv`, and the examples of docs/cli.md."""

import os
import re
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from tests.support.environ import inherit_environ

DOCUMENT: Final = (Path(__file__).parents[3] / "docs/cli.md").read_text()
RUNBOOK: Final = (Path(__file__).parents[3] / "docs/operations.md").read_text()
_MARK: Final = "--- end of command ---"


def build_environ(**variables: str) -> dict[str, str]:
    """Return an environment with the commands on `PATH`, and without the developer's settings for them."""
    inherited = inherit_environ()
    return {**inherited, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", **variables}


def list_examples(page: str = DOCUMENT, *, of_plugin: bool) -> list[tuple[str, str]]:
    """Return the command and the output of each example of `kubectl slkv` (`of_plugin`) or of `slkv`.

    A line that begins with `> ` continues a command.
    """
    sessions = re.findall(r"^```console\n(.*?)^```$", page, re.DOTALL | re.MULTILINE)
    examples = re.findall(r"^\$ (.*\n(?:> .*\n)*)((?:(?!\$ ).*\n)*)", "".join(sessions), re.MULTILINE)
    return [
        (command.replace("\n> ", "\n"), output)
        for command, output in examples
        if command.startswith("kubectl") == of_plugin
    ]


def run_in_one_shell(commands: Sequence[str], environ: Mapping[str, str]) -> list[str]:
    """Return the output of each command, together with its errors. All commands must succeed."""
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", "".join(f"{command}\necho '{_MARK}'\n" for command in commands)],
        env=environ,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=240,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout.split(f"{_MARK}\n")[:-1]

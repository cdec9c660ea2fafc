"""Runs the tests of TLS, the clients and the command on the newest supported Python: `python -m tests.newest_python`.

The interpreter comes from PATH, or else from conda-forge. Further arguments go to pytest.
"""

import os
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from tests.support.conda_program import install_from_conda
from tests.support.go_program import cached
from tools.commands import CommandFailed, run

VERSION: Final = "3.14"
VENV: Final = Path(f"build/venv-{VERSION}")

TESTS: Final = (
    "tests/integration/cli",
    "tests/integration/client",
    "tests/integration/tls",
    "tests/integration/test_oauth_tokens.py",
    "tests/unit/cli",
    "tests/unit/client",
    "tests/unit/inputs",
)


def find_interpreter() -> str:
    """Return the path of the interpreter. Install it first if necessary."""
    name = f"python{VERSION}"
    if found := shutil.which(name):
        with suppress(CommandFailed):  # pyenv has a failing script for each version that is not selected
            run(found, "--version")
            return found
    prefix = cached(f"sharedlogkv-tests/python-{VERSION}")
    if not (is_complete := prefix / ".installed").exists():
        shutil.rmtree(prefix, ignore_errors=True)
        install_from_conda("python", VERSION, prefix, program=name)
        is_complete.touch()
    return str(prefix / "bin" / name)


def main() -> int:
    """Return the exit status of pytest."""
    run("tools/create-venv", find_interpreter(), ".[dev]", str(VENV), timeout_seconds=600)
    command = [VENV / "bin/python", "-m", "pytest", *TESTS, "-m", "not slow", *sys.argv[1:]]
    return subprocess.run(command, env={**os.environ, "UNCOMPILED": "1"}, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())

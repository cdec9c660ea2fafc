"""Installs the project for the newest supported Python. The interpreter comes from PATH, or else from conda-forge."""

import shutil
from contextlib import suppress

from tests.support.conda_program import install_from_conda
from tests.support.go_program import cached
from tools.commands import CommandFailed, run
from tools.project import NEWEST_PYTHON, NEWEST_VENV


def find_interpreter() -> str:
    """Return the path of the interpreter. Install it first if necessary."""
    name = f"python{NEWEST_PYTHON}"
    if found := shutil.which(name):
        with suppress(CommandFailed):  # pyenv has a failing script for each version that is not selected
            run(found, "--version")
            return found
    prefix = cached(f"sharedlogkv-tests/python-{NEWEST_PYTHON}")
    if not (is_complete := prefix / ".installed").exists():
        shutil.rmtree(prefix, ignore_errors=True)
        install_from_conda("python", NEWEST_PYTHON, prefix, program=name)
        is_complete.touch()
    return str(prefix / "bin" / name)


if __name__ == "__main__":
    run("tools/create-venv", find_interpreter(), ".[dev]", NEWEST_VENV, timeout_seconds=600)

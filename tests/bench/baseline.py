"""Finds or builds the baseline: another version of the product, which a run measures as a further side."""

import sys
from pathlib import Path

from tests.bench import interpreter
from tests.bench.errors import BenchError
from tests.upgrade.releases import Release
from tools.commands import CommandFailed, run
from tools.project import REPOSITORY

_COMPILERS = ("tools.replica_program", "tests.support.replica_program")  # a98a1b3 has the second
_COMPILE_SECONDS = 1800.0


def prepare_baseline(name: str) -> list[str]:
    """Return the words that start the compiled replica of a folder or a commit. Compile it unless it is current.

    A folder without the replica's sources needs `build/compiled` and `client`.

    Raises:
        BenchError: There is no such folder or commit, or its replica can't be compiled.
    """
    folder = find_checkout(name)
    if compilers := [module for module in _COMPILERS if (folder / f"{module.replace('.', '/')}.py").exists()]:
        _compile(folder, compilers[0])
    if not (folder / "build/compiled").is_dir():
        raise BenchError(f"{folder} has no compiled replica: name a checkout of this project, or a commit")
    return interpreter.build_replica_command(folder)


def find_checkout(name: str) -> Path:
    """Return the folder with this name, or else a folder with the files of this commit."""
    if Path(name).is_dir():
        return Path(name).absolute()
    try:
        commit = run("git", "-C", str(REPOSITORY), "rev-parse", "--verify", "--short=7", f"{name}^{{commit}}")
    except CommandFailed as error:
        raise BenchError(f"the baseline {name} is neither a folder nor a commit of this repository") from error
    return Release(commit.strip()).unpack()


def _compile(folder: Path, module: str) -> None:
    print(f"bench: compiling the replica in {folder}, unless it is current", flush=True)
    own_python = folder / ".venv/bin/python"
    python = str(own_python) if own_python.exists() else sys.executable
    try:
        run("env", f"--chdir={folder}", python, "-m", module, timeout_seconds=_COMPILE_SECONDS)
    except CommandFailed as error:
        raise BenchError(f"the replica in {folder} can't be compiled: run `make compiled` there\n{error}") from error

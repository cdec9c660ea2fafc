"""The words that start a replica as a process, and the build of its compiled data path.

    python -m tools.replica_program     build `build/compiled/` unless it is current (`make compiled`)

A replica runs from `build/compiled/` if that is the build of the present sources, and else from the sources. With
`UNCOMPILED=1`, which `make test` sets, it runs from the sources. Tests that patch the replica also use the sources,
because compiled code cannot be patched.
"""

import fcntl
import functools
import hashlib
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Final

from tools.project import REPOSITORY

COMPILED: Final = REPOSITORY / "build/compiled"
_PACKAGE: Final = REPOSITORY / "replica/sharedlogkv_replica"
DIGEST: Final = "digest"


class NotCompiled(Exception):
    """There is no compiled replica, or it is that of other sources."""


@functools.cache
def replica_program() -> tuple[str, ...]:
    """Return the words that start a replica; its options follow."""
    program = (sys.executable, "-m", _PACKAGE.name)
    return ("env", f"PYTHONPATH={COMPILED}", *program) if is_compiled() else program


@functools.cache
def is_compiled() -> bool:
    """Return whether `replica_program` starts the compiled replica."""
    return not os.environ.get("UNCOMPILED") and _holds(COMPILED, digest_of_sources())


def require_compiled(folder: Path = COMPILED) -> None:
    """Check that `folder` has the compiled replica of the present sources.

    Raises:
        NotCompiled: The build is missing or outdated.
    """
    if not _holds(folder, digest_of_sources()):
        raise NotCompiled(f"{folder} does not hold the replica of these sources: run `make compiled`")


def compile_replica() -> None:
    """Compile the replica into `build/compiled/`, unless that build is up to date.

    Raises:
        subprocess.CalledProcessError: What the compilation needs is missing, or mypyc refuses the sources.
        NotCompiled: The sources have changed during the compilation.
    """
    COMPILED.parent.mkdir(exist_ok=True)
    with COMPILED.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # two runs of the pipeline may ask at the same time
        digest = digest_of_sources()
        if not _holds(COMPILED, digest):
            _build(digest)


def _build(digest: str) -> None:
    new = COMPILED.with_name("compiled.new")
    shutil.rmtree(new, ignore_errors=True)
    shutil.copytree(_PACKAGE, new / _PACKAGE.name, ignore=shutil.ignore_patterns("__pycache__"))
    command = [sys.executable, "setup.py", "--quiet", "build_ext", "--build-lib", str(new)]
    subprocess.run(command, cwd=REPOSITORY, env={**os.environ, "SHAREDLOGKV_COMPILE": "1"}, check=True)
    if digest_of_sources() != digest:
        raise NotCompiled("the replica's sources have changed during the compilation: run `make compiled` again")
    (new / DIGEST).write_text(digest)
    shutil.rmtree(COMPILED, ignore_errors=True)
    new.rename(COMPILED)


def _holds(folder: Path, digest: str) -> bool:
    known = folder / DIGEST
    return known.exists() and known.read_text() == digest


def digest_of_sources() -> str:
    """Identifies what the compiled replica depends on: sources, mypy and its settings, Python's binary interface."""
    digest = hashlib.sha256(EXTENSION_SUFFIXES[0].encode())
    for file in _inputs():
        digest.update(f"{file.relative_to(REPOSITORY)}\n".encode())
        digest.update(hashlib.sha256(file.read_bytes()).digest())
    return digest.hexdigest()


def _inputs() -> Iterator[Path]:
    yield from (REPOSITORY / "constraints.txt", REPOSITORY / "setup.py")
    for pattern in ("*.py", "inputs/*.py", "network/*.py"):
        yield from sorted((REPOSITORY / "client/sharedlogkv").glob(pattern))
    yield from sorted((REPOSITORY / "server-common").rglob("*.py"))
    yield from sorted(file for file in _PACKAGE.rglob("*") if file.is_file() and "__pycache__" not in file.parts)


if __name__ == "__main__":
    try:
        compile_replica()
    except subprocess.CalledProcessError as error:
        sys.exit(error.returncode)
    except NotCompiled as error:
        sys.exit(str(error))

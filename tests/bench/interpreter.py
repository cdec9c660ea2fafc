"""Starts a checkout's programs with the image's Python.

The image has Debian's Python, which is optimized with profiles. A Python from pyenv is not, and needs up to a quarter
more processor time for the same replica.
"""

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

_MODULE: Final = "sharedlogkv_replica"
_NAME: Final = f"python{sys.version_info.major}.{sys.version_info.minor}"
_DEBIAN_PYTHON: Final = Path("/usr/bin", _NAME)
PYTHON: Final = _DEBIAN_PYTHON if _DEBIAN_PYTHON.exists() else Path(sys.executable)
"""The system's Python if it has the version of `.venv`, whose packages it must load. On Debian 12 it is the image's."""


def build_replica_command(checkout: Path) -> list[str]:
    """Return the words that start the compiled replica of a checkout with `PYTHON`."""
    return build_command(checkout, "build/compiled", _MODULE)


def build_command(checkout: Path, folder: str, module: str) -> list[str]:
    """Return the words that start a module from this folder of a checkout with `PYTHON`.

    A checkout without a `.venv` gets the dependencies of this process.
    """
    venv = checkout / ".venv" if (checkout / ".venv").exists() else Path(sys.prefix)
    folders = [checkout / each for each in (folder, "client", "server-common")]
    path = ":".join(map(str, [*folders, venv / f"lib/{_NAME}/site-packages"]))
    return ["env", f"PYTHONPATH={path}", str(PYTHON), "-S", "-m", module]  # -S: no packages of the system


def build_slkv_command(replica_command: Sequence[str]) -> list[str]:
    """Return the words that start `slkv` from the same checkout or installation as a replica."""
    *words, last = replica_command
    return [*words, "sharedlogkv.cli" if last == _MODULE else str(Path(last).with_name("slkv"))]

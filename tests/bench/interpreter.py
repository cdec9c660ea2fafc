"""Starts a checkout's compiled replica with the image's Python.

The image has Debian's Python, which is optimized with profiles. A Python from pyenv is not, and needs up to a quarter
more processor time for the same replica.
"""

import sys
from pathlib import Path
from typing import Final

_NAME: Final = f"python{sys.version_info.major}.{sys.version_info.minor}"
_DEBIAN_PYTHON: Final = Path("/usr/bin", _NAME)
PYTHON: Final = _DEBIAN_PYTHON if _DEBIAN_PYTHON.exists() else Path(sys.executable)
"""The system's Python if it has the version of `.venv`, whose packages it must load. On Debian 12 it is the image's."""


def build_replica_command(checkout: Path) -> list[str]:
    """Return the words that start the compiled replica of a checkout with `PYTHON`."""
    folders = ("build/compiled", "client", "server-common", f".venv/lib/{_NAME}/site-packages")
    path = ":".join(str(checkout / folder) for folder in folders)
    return [
        "env",
        f"PYTHONPATH={path}",
        str(PYTHON),
        "-S",
        "-m",
        "sharedlogkv_replica",
    ]  # -S: no packages of the system

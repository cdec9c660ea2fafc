"""Fetches a Go program from conda-forge, for tests that also accept it on PATH."""

import os
import shutil
import tempfile
from pathlib import Path

from tools.commands import run


def fetch_from_conda(package: str, version: str, program: Path) -> None:
    """Install the package's program of this name as `program`, unless it exists.

    Raises:
        SystemExit: there is no installer.
    """
    if program.exists():
        return
    installer = shutil.which("micromamba") or shutil.which("conda")
    if installer is None:
        raise SystemExit(f"Please put `{program.name}` of {package} {version} on PATH, or `micromamba` or `conda`.")
    program.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=program.parent) as folder:
        # A Go program needs no library of conda-forge.
        options = ("--yes", "--no-deps", "--override-channels", "--channel=conda-forge", f"--prefix={folder}/env")
        environ = {**os.environ, "MAMBA_ROOT_PREFIX": folder, "CONDA_PKGS_DIRS": f"{folder}/pkgs"}
        run(installer, "create", *options, f"{package}={version}", environ=environ, timeout_seconds=600)
        Path(folder, "env/bin", program.name).rename(program)

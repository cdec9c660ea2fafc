"""Fetches a program from conda-forge, for tests that also accept it on PATH."""

import os
import shutil
import tempfile
from pathlib import Path

from tools.commands import run


def fetch_from_conda(package: str, version: str, program: Path) -> None:
    """Install the package's Go program of this name as `program`, unless it exists.

    Raises:
        SystemExit: there is no installer.
    """
    if program.exists():
        return
    program.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=program.parent) as folder:
        # A Go program needs no library of conda-forge.
        install_from_conda(package, version, Path(folder, "env"), "--no-deps", program=program.name)
        Path(folder, "env/bin", program.name).rename(program)


def install_from_conda(package: str, version: str, prefix: Path, *options: str, program: str) -> None:
    """Install a package in the new folder `prefix`.

    Raises:
        SystemExit: there is no installer. The message asks for `program` instead.
    """
    installer = shutil.which("micromamba") or shutil.which("conda")
    if installer is None:
        raise SystemExit(f"Please put `{program}` of {package} {version} on PATH, or `micromamba` or `conda`.")
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=prefix.parent) as folder:
        options += ("--yes", "--override-channels", "--channel=conda-forge", f"--prefix={prefix}")
        environ = {**os.environ, "MAMBA_ROOT_PREFIX": folder, "CONDA_PKGS_DIRS": f"{folder}/pkgs"}
        run(installer, "create", *options, f"{package}={version}", environ=environ, timeout_seconds=600)

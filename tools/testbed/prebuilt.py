"""Programs from conda-forge. They save the compilation of Kubernetes, which takes ten minutes on two processors."""

import os
import platform
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from . import layout
from .build import Step, log_of
from .errors import TestbedError
from .processes import run

KUBERNETES_VERSION = "1.34.3"
CLUSTER_PACKAGES = (
    *(f"kubernetes-{part}={KUBERNETES_VERSION}" for part in ("server", "node", "client")),
    "coredns=1.8.4",
)
HELM_PACKAGE = "kubernetes-helm=3.19.0"


def is_used() -> bool:
    """Returns True if programs come from conda-forge, and False if they are compiled.

    conda-forge has no Kubernetes server for arm64. A cache that has the programs stays valid without micromamba,
    because `sudo` may change PATH.
    """
    if os.environ.get("TESTBED_PREBUILT") == "0" or platform.machine() != "x86_64":
        return False
    return shutil.which("micromamba") is not None or layout.PREBUILT.exists()


def folder_step(name: str, output: Path, packages: Sequence[str]) -> Step:
    """Returns the step that makes a folder with the programs of the packages."""
    return _step(name, output, packages, take="bin")


def program_step(program: str, package: str) -> Step:
    """Returns the step that puts one program of a package into the cache's folder of programs."""
    return _step(program, layout.BIN / program, [package], take=f"bin/{program}")


def _step(name: str, output: Path, packages: Sequence[str], *, take: str) -> Step:
    def make(new: Path) -> None:
        with tempfile.TemporaryDirectory(dir=layout.SCRATCH) as folder:
            # These are Go programs, which need no library of conda-forge.
            options = ("--yes", "--no-deps", "--override-channels", "--channel=conda-forge", f"--root-prefix={folder}")
            try:
                run("micromamba", "create", *options, f"--prefix={folder}/env", *packages, log=log_of(name))
            except TestbedError as error:
                raise TestbedError(f"{error} (TESTBED_PREBUILT=0 compiles the program instead)") from error
            Path(folder, "env", take).rename(new)

    return Step(name, output, make, tuple(packages), queue="downloads", usual_seconds=15)

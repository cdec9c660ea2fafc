"""The programs that the recipes run. `python -m tests.recipes.programs` provides the missing ones."""

import shutil
from typing import Final

from tests.support.cluster.promtool import unpack_prometheus_program
from tests.support.go_program import build_go, cached
from tools.commands import run
from tools.project import REPOSITORY

FOLDER: Final = cached("sharedlogkv-tests/recipes")
"""The first folder in the PATH of the recipes. Its `flagd` is a substitute: tests/recipes/go."""


def provide_programs() -> None:
    """Install Chromium and curl, unpack Prometheus, and build the program with flagd's libraries."""
    if missing := [name for name in ("chromium", "curl") if shutil.which(name) is None]:
        run(str(REPOSITORY / "tools/install-debian-packages"), *missing, timeout_seconds=900)
    if shutil.which("prometheus") is None and not (FOLDER / "prometheus").exists():
        unpack_prometheus_program(FOLDER / "prometheus")
    build_go(REPOSITORY / "tests/recipes/go", FOLDER / "flagd")


if __name__ == "__main__":
    provide_programs()

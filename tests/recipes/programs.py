"""The programs that the recipes run. `python -m tests.recipes.programs` provides the missing ones."""

import shutil
from typing import Final

from tests.support.cluster import REPOSITORY
from tests.support.commands import run
from tests.support.go_program import build_go, cached
from tests.support.promtool import unpack_prometheus_program

FOLDER: Final = cached("sharedlogkv-tests/recipes")
"""The first folder in the PATH of the recipes. Its `flagd` is a substitute: tests/support/go/flagd_core."""


def provide_programs() -> None:
    """Install Chromium and curl, unpack Prometheus, and build the program with flagd's libraries."""
    if missing := [name for name in ("chromium", "curl") if shutil.which(name) is None]:
        run(str(REPOSITORY / "tests/support/install-debian-packages"), *missing, timeout_seconds=900)
    if shutil.which("prometheus") is None and not (FOLDER / "prometheus").exists():
        unpack_prometheus_program(FOLDER / "prometheus")
    build_go(REPOSITORY / "tests/support/go/flagd_core", FOLDER / "flagd")


if __name__ == "__main__":
    provide_programs()

"""Prometheus's `promtool`, from PATH or from Debian. `python -m tests.support.cluster.promtool` fetches it.

The package is only unpacked. Its installation would start a Prometheus server on port 9090, which replicas need.
"""

import os
import shutil
import tempfile
from pathlib import Path
from typing import Final

from tests.support.go_program import cached
from tools.commands import run

PROGRAM: Final = Path(shutil.which("promtool") or cached("sharedlogkv-tests/promtool"))


def run_promtool(*arguments: str) -> str:
    """Run promtool and return its output. Raises `CommandFailed` if it fails."""
    assert PROGRAM.exists(), "promtool is missing: python -m tests.support.cluster.promtool"
    return run(str(PROGRAM), *arguments)


def unpack_prometheus_program(program: Path) -> None:
    """Unpack `prometheus` or `promtool` from its Debian package to the path `program`, which ends in that name."""
    name = program.name
    if shutil.which("apt-get") is None:
        raise SystemExit(f"Please install {name}. It comes with Prometheus.")
    if os.geteuid() == 0:
        run("apt-get", "update", timeout_seconds=300)
    # Newer releases of Debian have a separate package for promtool.
    package = name if run("apt-cache", "search", "--names-only", f"^{name}$") else "prometheus"
    program.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=program.parent) as folder:
        run("env", "--chdir", folder, "apt-get", "download", package, timeout_seconds=300)
        (archive,) = Path(folder).glob("*.deb")
        run("dpkg-deb", "--extract", str(archive), folder)
        Path(folder, "usr/bin", name).rename(program)


if __name__ == "__main__" and not PROGRAM.exists():
    unpack_prometheus_program(PROGRAM)

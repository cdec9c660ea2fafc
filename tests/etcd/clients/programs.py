"""The third-party clients, in the user's cache. `python -m tests.etcd.clients.programs` provides the missing ones."""

import functools
import hashlib
import os
import re
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from tests.support.go_program import cached
from tools.commands import run
from tools.project import REPOSITORY
from tools.testbed import toolchain

SOURCES: Final = Path(__file__).parent
FOLDER: Final = cached("sharedlogkv-tests/etcd-clients")
PYTHON: Final = "/usr/bin/python3"
"""Runs the Python clients. Patroni runs as another user than root, who can't read a Python in root's home."""

_DOWNLOAD_SECONDS: Final = 900.0
_APT_LOCK: Final = "/run/lock/sharedlogkv-apt"  # as in tools/install-debian-packages
_DEBIAN_PACKAGES: Final = {
    PYTHON: "python3",
    "dig": "bind9-dnsutils",
    "javac": "default-jdk-headless",
    "node": "nodejs",
    "npm": "npm",
}
"""The package of each program that the machine needs. None of them starts a service."""


def _folder_for(name: str, pins: Path) -> Path:
    return FOLDER / f"{name}-{hashlib.sha256(pins.read_bytes()).hexdigest()[:12]}"


ETCD3GW: Final = _folder_for("etcd3gw", SOURCES / "etcd3gw.txt")
PATRONI: Final = _folder_for("patroni", SOURCES / "patroni.txt")
JETCD: Final = _folder_for("jetcd", SOURCES / "java/jgo.toml")
NODE_ETCD3: Final = _folder_for("node-etcd3", SOURCES / "node/package-lock.json")
UNPACKED_POSTGRESQL: Final = FOLDER / "postgresql"
"""The files of Debian's packages, on a machine without PostgreSQL."""
UNPACKED_HAPROXY: Final = FOLDER / "haproxy"
UNPACKED_ETCDCTL: Final = FOLDER / "etcd-client"
"""Debian 12 has etcdctl 3.4. Later releases have 3.5, whose requests are well-formed."""


def require(path: Path) -> Path:
    """Return `path`. Raises `AssertionError` if it was not provided."""
    assert path.exists(), f"{path} is missing: python -m tests.etcd.clients.programs"
    return path


def find_postgresql(root: Path) -> Path | None:
    """Return the folder with the programs of Debian's PostgreSQL server below `root`."""
    return max((program.parent for program in root.glob("usr/lib/postgresql/*/bin/postgres")), default=None)


def provide_programs() -> None:
    """Download and build everything that the tests of this folder run."""
    if missing := [package for program, package in _DEBIAN_PACKAGES.items() if shutil.which(program) is None]:
        run(str(REPOSITORY / "tools/install-debian-packages"), *missing, timeout_seconds=_DOWNLOAD_SECONDS)
    _provide(ETCD3GW, lambda folder: _install_python_packages(SOURCES / "etcd3gw.txt", folder))
    _provide(PATRONI, lambda folder: _install_python_packages(SOURCES / "patroni.txt", folder))
    _provide(JETCD, lambda folder: toolchain.fetch_jars(SOURCES / "java/jgo.toml", folder))
    _provide(NODE_ETCD3, _install_node_packages)
    if find_postgresql(Path("/")) is None:
        _provide(UNPACKED_POSTGRESQL, lambda folder: _unpack_debian_package("postgresql", folder))
    _provide(UNPACKED_HAPROXY, lambda folder: _unpack_debian_package("haproxy", folder))
    _provide(UNPACKED_ETCDCTL, lambda folder: _unpack_debian_package("etcd-client", folder))


def _provide(folder: Path, make: Callable[[Path], None]) -> None:
    """Make a missing folder under a temporary name, so that an interrupted run leaves no partial folder."""
    if not folder.exists():
        FOLDER.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=FOLDER) as scratch:
            make(Path(scratch, "new"))
            Path(scratch, "new").rename(folder)


def _install_python_packages(pins: Path, folder: Path) -> None:
    # Unlike a virtual environment, such a folder still works after it was moved or copied.
    pip = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", PYTHON)
    run(*pip, "install", "--no-deps", f"--target={folder}", f"--requirement={pins}", timeout_seconds=_DOWNLOAD_SECONDS)


def _install_node_packages(folder: Path) -> None:
    shutil.copytree(SOURCES / "node", folder, ignore=shutil.ignore_patterns("*.js"))
    options = ("--ignore-scripts", "--no-audit", "--no-fund", "--no-update-notifier")
    run("env", "--chdir", str(folder), "npm", "ci", *options, timeout_seconds=_DOWNLOAD_SECONDS)


@functools.cache
def _update_package_lists() -> None:
    if os.geteuid() == 0:
        run("flock", "--close", _APT_LOCK, "apt-get", "update", timeout_seconds=_DOWNLOAD_SECONDS)


def _unpack_debian_package(name: str, folder: Path) -> None:
    """Unpack a package and those that it lacks on this machine. An installation could start a server."""
    if shutil.which("apt-get") is None:
        raise SystemExit(f"Please unpack the files of Debian's package {name} into {FOLDER / name}.")
    _update_package_lists()
    plan = run("apt-get", "install", "--simulate", "--no-install-recommends", name)
    packages = sorted({name, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)})
    run("env", "--chdir", str(folder.parent), "apt-get", "download", *packages, timeout_seconds=_DOWNLOAD_SECONDS)
    for archive in folder.parent.glob("*.deb"):
        run("dpkg-deb", "--extract", str(archive), str(folder))


if __name__ == "__main__":
    provide_programs()

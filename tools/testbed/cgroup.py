"""Control groups, of version 2 alone, or of version 1: then the same path in the hierarchy of each controller.

Under version 2 a group with controllers below it holds no processes of its own. So `create` is given the leaf that the
processes join, and enables the controllers for every group on the way there.
Source: https://docs.kernel.org/admin-guide/cgroup-v2.html
"""

import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

ROOT = Path("/sys/fs/cgroup")
UNIFIED = (ROOT / "cgroup.controllers").exists()
"""Whether this machine has version 2 alone."""
NEEDED_CONTROLLERS = (
    ("cpu", "io", "memory", "pids")
    if UNIFIED
    else ("blkio", "cpu", "cpuacct", "cpuset", "devices", "freezer", "memory", "pids")
)
_TIMES_THE_DEFAULT = 8
"""The processor share of all testbeds together. By default they would weigh as much as one process beside them, and on
a busy machine the brokers and etcd would miss their heartbeats."""


def missing_controllers() -> list[str]:
    """The needed controllers that this machine lacks, or that this process may not use."""
    if UNIFIED:
        there = (ROOT / "cgroup.controllers").read_text().split() if os.access(ROOT, os.W_OK) else []
        return [name for name in NEEDED_CONTROLLERS if name not in there]
    return [name for name in NEEDED_CONTROLLERS if not os.access(ROOT / name, os.W_OK)]


def hierarchies() -> list[Path]:
    """The mounted hierarchies, also the nameless ones."""
    return [ROOT] if UNIFIED else [path for path in ROOT.iterdir() if (path / "cgroup.procs").exists()]


def create(path: str) -> None:
    """Makes a cgroup, and those above it, in every hierarchy."""
    for hierarchy in hierarchies():
        group = hierarchy
        for part in Path(path).parts:
            parent, group = group, group / part
            if UNIFIED:
                _enable_controllers_below(parent)
            group.mkdir(exist_ok=True)
            for name in () if UNIFIED else ("cpuset.cpus", "cpuset.mems"):  # a new cpuset takes no process until filled
                file = group / name
                if file.exists() and not file.read_text().strip():
                    file.write_text((parent / name).read_text())
    top = Path(path).parts[0]
    if UNIFIED:
        (ROOT / top / "cpu.weight").write_text(str(_TIMES_THE_DEFAULT * 100))
    else:
        (ROOT / "cpu" / top / "cpu.shares").write_text(str(_TIMES_THE_DEFAULT * 1024))


def _enable_controllers_below(group: Path) -> None:
    """Gives the groups directly below one every controller that it has; the kubelet asks for all of them."""
    names = (group / "cgroup.controllers").read_text().split()
    (group / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in names))


def join_script(path: str) -> str:
    """A line of shell that moves the shell into a cgroup, in every hierarchy."""
    return f"for f in {ROOT}{'' if UNIFIED else '/*'}/{path}/cgroup.procs; do echo 0 > $f; done"


def pids(path: str) -> set[int]:
    """The processes in a cgroup and in those below it."""
    found: set[int] = set()
    for group in _groups(path):
        with contextlib.suppress(OSError):
            found.update(int(pid) for pid in (group / "cgroup.procs").read_text().split())
    return found


def freeze(path: str, *, frozen: bool) -> None:
    """Stops or resumes every process of a cgroup at once, also those below it, like a paused virtual machine."""
    if UNIFIED:
        (ROOT / path / "cgroup.freeze").write_text("1" if frozen else "0")
    else:
        (ROOT / "freezer" / path / "freezer.state").write_text("FROZEN" if frozen else "THAWED")


def thaw_below(path: str) -> None:
    """Resumes whatever is frozen directly below a cgroup."""
    for file in (ROOT / path).glob("*/cgroup.freeze") if UNIFIED else (ROOT / "freezer" / path).glob("*/freezer.state"):
        file.write_text("0" if UNIFIED else "THAWED")


def memory_bytes(path: str) -> int:
    """The memory in use by a cgroup, page cache included."""
    return _read_number(ROOT / path / "memory.current" if UNIFIED else ROOT / "memory" / path / "memory.usage_in_bytes")


def memory_limit_bytes() -> int | None:
    """The memory limit of the container that this process is in; None outside of containers."""
    file = ROOT / "memory.max" if UNIFIED else ROOT / "memory/memory.limit_in_bytes"
    limit = file.read_text().strip() if file.exists() else "max"
    return int(limit) if limit != "max" else None


def cpu_seconds(path: str) -> float:
    """The processor time that a cgroup has used."""
    if not UNIFIED:
        return _read_number(ROOT / "cpuacct" / path / "cpuacct.usage") / 1e9
    file = ROOT / path / "cpu.stat"
    return int(file.read_text().split()[1]) / 1e6 if file.exists() else 0  # its first line is `usage_usec NUMBER`


def children(path: str) -> list[str]:
    """The names of the cgroups directly below one, in any hierarchy."""
    return sorted({group.name for h in hierarchies() for group in (h / path).glob("*") if group.is_dir()})


def remove(path: str) -> bool:
    """Removes a cgroup and those below it; False when some are not empty yet."""
    for group in _groups(path):
        with contextlib.suppress(OSError):
            group.rmdir()
    return not any((h / path).exists() for h in hierarchies())


def _read_number(file: Path) -> int:
    """A cgroup's number; 0 when the cgroup is gone, as all are after a boot."""
    return int(file.read_text()) if file.exists() else 0


def _groups(path: str) -> Iterator[Path]:
    """A cgroup and those below it, the deepest first."""
    for hierarchy in hierarchies():
        for folder, _, _ in os.walk(hierarchy / path, topdown=False):
            yield Path(folder)

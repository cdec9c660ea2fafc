"""The CPU and memory limits of this process, from its control group.

Source: Linux, "Control Group v2" (`cpu.max`, `memory.max`). In version 1, the files are `cpu.cfs_quota_us` ("CFS
Bandwidth Control") and `memory.limit_in_bytes` ("Memory Resource Controller").
"""

import contextlib
import io
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

MAX_CPUS: Final = 1.0
"""One event loop uses one CPU at most."""
_GROUPS: Final = Path("proc/self/cgroup")
_MOUNT: Final = Path("sys/fs/cgroup")


def read_cpu_limit(root: Path = Path("/")) -> float:
    """Return the number of CPUs that this process can use, at most `MAX_CPUS`.

    The value is the limit of the control group. Without a limit it is `MAX_CPUS`.

    Args:
        root: directory that contains `proc` and `sys`.
    """
    for directory in _find_directories(root, "cpu"):
        with contextlib.suppress(OSError, ValueError):
            return min(MAX_CPUS, _read_quota(directory))
    return MAX_CPUS


def read_memory_limit_bytes(root: Path = Path("/")) -> int:
    """Return the memory that this process can use: the limit of the control group, at most the memory of the node.

    Args:
        root: directory that contains `proc` and `sys`.
    """
    node_bytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for directory in _find_directories(root, "memory"):
        for name in ("memory.max", "memory.limit_in_bytes"):
            with contextlib.suppress(OSError, ValueError):  # "max" is not a number, and means no limit
                return min(node_bytes, int((directory / name).read_text()))
    return node_bytes


def read_used_memory_bytes() -> int:
    """Return the resident memory of this process, without mapped files, which the kernel can drop and read again.

    This includes memory that was freed, but not given back to the kernel. Without `/proc`, as on macOS, it is 0.
    """
    try:
        with io.FileIO("/proc/self/statm") as file:  # a start asks for each piece or batch, and `Path` is slow
            _, resident, shared, *_ = file.read(256).split()
    except OSError:
        return 0
    return (int(resident) - int(shared)) * os.sysconf("SC_PAGE_SIZE")


def read_resident_bytes() -> int | None:
    """Return the resident memory of this process (proc_pid_statm(5)), or None if `/proc` can't be read."""
    try:
        pages = int(Path("/proc/self/statm").read_text().split()[1])
    except OSError:
        return None
    return pages * os.sysconf("SC_PAGE_SIZE")


class SocketMemory:
    """The kernel's buffers of the sockets in this control group. Only version 2 counts them against the limit.

    Args:
        root: directory that contains `proc` and `sys`.
    """

    def __init__(self, root: Path = Path("/")) -> None:
        self._statistics: Path | None = None
        for directory in _find_directories(root, "memory"):
            with contextlib.suppress(OSError):
                if (directory / "memory.max").read_text().strip() != "max":
                    self._statistics = directory / "memory.stat"
                    break

    def read_bytes(self) -> int:
        """Return the size of the buffers; 0 if they count against no limit."""
        if self._statistics is not None:
            with contextlib.suppress(OSError, ValueError):
                return int(self._statistics.read_text().partition("\nsock ")[2].partition("\n")[0])
        return 0


def _find_directories(root: Path, controller: str) -> Iterator[Path]:
    """Yield the directories that may contain the limit of `controller`.

    This is the directory of the group. Inside a container it may be the mounted directory itself.
    """
    try:
        lines = (root / _GROUPS).read_text().splitlines()
    except OSError:
        return
    for line in lines:
        _, controllers, path = line.split(":", 2)
        mounted = root / _MOUNT
        if controllers:  # version 1: one hierarchy for each set of controllers
            if controller not in controllers.split(","):
                continue
            mounted /= controllers if (root / _MOUNT / controllers).exists() else controller
        yield mounted / path.lstrip("/")
        yield mounted


def _read_quota(directory: Path) -> float:
    """Return the number of CPUs that the files in `directory` allow.

    Raises:
        OSError, ValueError: the files are missing, or have unexpected contents.
    """
    if (directory / "cpu.max").exists():
        quota, period = (directory / "cpu.max").read_text().split()
    else:
        quota = (directory / "cpu.cfs_quota_us").read_text().strip()
        period = (directory / "cpu.cfs_period_us").read_text().strip()
    return MAX_CPUS if quota in ("max", "-1") else int(quota) / int(period)

"""Checks whether this machine can carry a testbed, before anything is downloaded or started."""

import os
import platform
import shutil
from pathlib import Path

from . import cgroup, layout
from .errors import TestbedError

_PROCESSORS = ("x86_64", "aarch64")
"""All that is downloaded or compiled exists for these."""
_MEMORY_GIB = 3.5
"""Linking Kubernetes takes 2.5 GiB. A cluster of three nodes and three brokers takes 1.7 GiB."""
_DISK_TO_BUILD_GIB = 8.0
_DISK_TO_RUN_GIB = 1.0

# Source: capabilities(7), numbers from <linux/capability.h>.
_CAPABILITIES = {"CAP_NET_ADMIN": 12, "CAP_SYS_CHROOT": 18, "CAP_SYS_PTRACE": 19, "CAP_SYS_ADMIN": 21, "CAP_MKNOD": 27}

# Each program or file with the Debian package that contains it.
_PACKAGES = {
    "/usr/lib/cni/ptp": "containernetworking-plugins",
    "/usr/share/keyrings/debian-archive-keyring.gpg": "debian-archive-keyring",
    "buildah": "buildah",
    "conntrack": "conntrack",
    "containerd": "containerd",
    "ip": "iproute2",
    "iptables": "iptables",
    "mmdebstrap": "mmdebstrap",
    "nft": "nftables",
    "openssl": "openssl",
    "runc": "runc",
    "update-ca-certificates": "ca-certificates",
}


def check() -> None:
    """Returns when this machine can build and run a testbed.

    Raises:
        TestbedError: It cannot; the message is one sentence with every reason.
    """
    _refuse_if(_missing_rights() or _missing_resources())


def check_rights() -> None:
    """Returns when this process may use what a running testbed is made of: namespaces, mounts and cgroups.

    Raises:
        TestbedError: It may not.
    """
    _refuse_if(_missing_rights())


def missing_packages() -> list[str]:
    """Returns the Debian packages that must be installed."""
    return [package for name, package in _PACKAGES.items() if not (shutil.which(name) or Path("/", name).is_file())]


def memory_bytes() -> int:
    """Returns the memory of this machine, or the limit of this container."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min(machine, cgroup.memory_limit_bytes() or machine)


def _refuse_if(problems: list[str]) -> None:
    if problems:
        raise TestbedError(f"this machine cannot carry a testbed: {'; '.join(problems)}")


def _missing_rights() -> list[str]:
    if platform.system() != "Linux":
        return [f"it runs {platform.system()}, and a testbed needs Linux"]
    if os.geteuid() != 0:
        return ["this user is not root"]
    problems = []
    lines = Path("/proc/self/status").read_text().splitlines()
    held = next(int(line.split()[1], 16) for line in lines if line.startswith("CapEff:"))
    lacking = [name for name, number in _CAPABILITIES.items() if not held >> number & 1]
    if lacking:
        problems.append(f"root lacks {', '.join(lacking)} (a container must be privileged)")
    absent = cgroup.missing_controllers()
    if absent:
        problems.append(f"{cgroup.ROOT} has no writable cgroups with the controllers {', '.join(absent)}")
    return problems


def _missing_resources() -> list[str]:
    problems = []
    if platform.machine() not in _PROCESSORS:
        problems.append(f"its processor is {platform.machine()}, and a testbed needs {' or '.join(_PROCESSORS)}")
    memory_gib = memory_bytes() / 2**30
    if memory_gib < _MEMORY_GIB:
        problems.append(f"it has {memory_gib:.1f} GiB of memory, and a testbed needs {_MEMORY_GIB:.1f} GiB")
    needs = {layout.CACHE: _DISK_TO_RUN_GIB if layout.APPLETS.exists() else _DISK_TO_BUILD_GIB}
    for folder, needed_gib in {**needs, layout.RUNS: _DISK_TO_RUN_GIB}.items():
        free_gib = shutil.disk_usage(_existing(folder)).free / 2**30
        if free_gib < needed_gib:
            problems.append(f"{folder} has {free_gib:.1f} GiB of free disk space, and needs {needed_gib:.0f} GiB")
    packages = missing_packages()
    if packages and not shutil.which("apt-get"):
        problems.append(f"it lacks apt-get and the programs that Debian packages as {', '.join(packages)}")
    return problems


def _existing(folder: Path) -> Path:
    """Returns the folder, or the nearest one above it that exists."""
    return next(path for path in (folder, *folder.parents) if path.exists())

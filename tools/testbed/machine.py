"""Kernel settings that the instances on one machine share.

The kernel lets a user have 128 inotify instances, and a testbed of three nodes takes 40. With three testbeds, kubelets
and proxies would end with "too many open files". The first instance raises the limit, and the last one restores it.
"""

from contextlib import AbstractContextManager
from pathlib import Path

from . import cgroup, layout, network
from .errors import TestbedError
from .layout import Instance
from .processes import lock

_INOTIFY_LIMIT = Path("/proc/sys/fs/inotify/max_user_instances")
_INOTIFY_WANTED = 4096
_INOTIFY_BEFORE = Path("/run/sharedlogkv-testbed.inotify")  # like the limit itself, it does not outlive a boot


def require_outside() -> None:
    """Returns when this process is not itself inside a testbed.

    Raises:
        TestbedError: It is: mounts and namespaces made or removed from there would be the client host's alone.
    """
    if network.inside():
        raise TestbedError("this is inside `testbed sh`: start and stop testbeds from outside")


def instances() -> list[str]:
    """The names of the instances of which something is there."""
    return cgroup.children(layout.CGROUP_ROOT)


def reserve(instance: Instance) -> None:
    """Takes an instance into account, before anything of it starts."""
    with _sharing():
        cgroup.create(instance.cgroup)
        before = int(_INOTIFY_LIMIT.read_text())
        if before < _INOTIFY_WANTED:
            _INOTIFY_BEFORE.write_text(str(before))
            _INOTIFY_LIMIT.write_text(str(_INOTIFY_WANTED))


def release() -> None:
    """Puts everything back when no instance is left."""
    with _sharing():
        if instances():
            return
        cgroup.remove(layout.CGROUP_ROOT)
        if _INOTIFY_BEFORE.exists():
            _INOTIFY_LIMIT.write_text(_INOTIFY_BEFORE.read_text())
            _INOTIFY_BEFORE.unlink()


def _sharing() -> AbstractContextManager[None]:
    return lock(layout.CACHE / "locks/.machine")

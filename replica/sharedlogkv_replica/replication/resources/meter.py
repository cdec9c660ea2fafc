"""Everything that a replica asks of its process, or does to it: memory, CPU time and the garbage collector.

Several replicas can run in one process if each one has a meter that leaves the process alone.
"""

import abc
import contextlib
import ctypes
import gc
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from sharedlogkv_replica.core.health.memory_budget import MemoryBudget, Shortage
from sharedlogkv_replica.replication.resources import cgroup
from sharedlogkv_replica.replication.resources.cpu_wait import CpuWait

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry

_malloc_trim: Final[Callable[[int], int] | None] = getattr(ctypes.CDLL(None), "malloc_trim", None)
"""Makes glibc give all free pages back to the kernel. By itself, it only gives back the end of the heap."""


class Meter(abc.ABC):
    """The source of all measurements of one replica."""

    def measure(self, budget: MemoryBudget) -> Shortage:
        """Update `budget`, and return its shortage. A shortage is checked against the current limit."""
        budget.update(self.read_used_bytes())
        if budget.shortage is not Shortage.NONE:
            self.refresh_limit(budget)
        return budget.shortage

    def refresh_limit(self, budget: MemoryBudget) -> None:
        """Read the limit of `budget` again. This takes longer than a measurement."""
        budget.limit_bytes = self.read_limit_bytes()
        budget.update(budget.used_bytes)

    @abc.abstractmethod
    def read_limit_bytes(self) -> int:
        """Return the memory limit. Kubernetes can change it while the process runs."""

    @abc.abstractmethod
    def read_used_bytes(self) -> int:
        """Return the memory that counts against the limit, and that the kernel can't take back."""

    @abc.abstractmethod
    def read_resident_bytes(self) -> int | None:
        """Return the resident memory, with mapped files; None if it is unknown."""

    @abc.abstractmethod
    def read_cpu_limit(self) -> float:
        """Return the number of CPUs that the replica can use."""

    @abc.abstractmethod
    def read_thread_seconds(self) -> float:
        """Return the CPU time of the calling thread."""

    @abc.abstractmethod
    def read_process_seconds(self) -> float:
        """Return the CPU time of all threads."""

    @abc.abstractmethod
    def read_cpu_wait_seconds(self) -> float:
        """Return the time in which the replica had work, but got no CPU; 0 if it is unknown."""

    @abc.abstractmethod
    def read_age_seconds(self) -> float:
        """Return the time since the process began; 0 if it is unknown."""

    @abc.abstractmethod
    def add_metrics(self, registry: "CollectorRegistry") -> None:
        """Add the metrics of the process and of Python's garbage collector to `registry`."""

    @abc.abstractmethod
    def trim(self) -> None:
        """Give freed memory back to the kernel."""

    @abc.abstractmethod
    def collect_garbage(self) -> None:
        """Run a full garbage collection."""

    @abc.abstractmethod
    def no_garbage_collection(self) -> contextlib.AbstractContextManager[None]:
        """Return a context in which the garbage collector pauses. This makes a replay up to twice as fast."""


class ProcessMeter(Meter):
    """The meter of a replica that has its process to itself."""

    def __init__(self) -> None:
        self._sockets = cgroup.SocketMemory()
        self._cpu_wait = CpuWait()

    def read_limit_bytes(self) -> int:
        """See `Meter.read_limit_bytes`."""
        return cgroup.read_memory_limit_bytes()

    def read_used_bytes(self) -> int:
        """See `Meter.read_used_bytes`."""
        return cgroup.read_used_memory_bytes() + self._sockets.read_bytes()

    def read_resident_bytes(self) -> int | None:
        """See `Meter.read_resident_bytes`."""
        return cgroup.read_resident_bytes()

    def read_cpu_limit(self) -> float:
        """See `Meter.read_cpu_limit`."""
        return cgroup.read_cpu_limit()

    def read_thread_seconds(self) -> float:
        """See `Meter.read_thread_seconds`."""
        return time.thread_time()

    def read_process_seconds(self) -> float:
        """See `Meter.read_process_seconds`."""
        return time.process_time()

    def read_cpu_wait_seconds(self) -> float:
        """See `Meter.read_cpu_wait_seconds`."""
        return self._cpu_wait.read_seconds()

    def read_age_seconds(self) -> float:
        """See `Meter.read_age_seconds`. Source: proc_pid_stat(5), the field `starttime`."""
        try:
            ticks = int(Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
        except OSError:
            return 0.0
        if not ticks or not hasattr(time, "CLOCK_BOOTTIME"):  # a sandbox may leave the field empty
            return 0.0
        return max(0.0, time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / os.sysconf("SC_CLK_TCK"))

    def add_metrics(self, registry: "CollectorRegistry") -> None:
        """See `Meter.add_metrics`."""
        import prometheus_client  # noqa: PLC0415 # loaded after the start (`program.py`)

        prometheus_client.ProcessCollector(registry=registry)
        prometheus_client.GCCollector(registry=registry)

    def trim(self) -> None:
        """See `Meter.trim`. Only glibc can do this."""
        if _malloc_trim is not None:
            _malloc_trim(0)

    def collect_garbage(self) -> None:
        """See `Meter.collect_garbage`."""
        gc.collect()

    @contextlib.contextmanager
    def no_garbage_collection(self) -> Iterator[None]:
        """See `Meter.no_garbage_collection`.

        The collector would scan the growing heap again and again, and find nothing to free. Afterwards the replayed
        objects are frozen, so that later collections skip them: one scan of a million records takes a quarter of a
        second.
        """
        gc.collect()  # while the heap is small: garbage that is frozen below is never freed
        gc.disable()
        try:
            yield
        finally:
            gc.freeze()
            gc.enable()

"""Measures the memory of the replica for its budget (`core/health/memory_budget.py`)."""

from collections.abc import Callable
from typing import Final

from sharedlogkv_replica.core.health.memory_budget import MAX_TRANSFER_BYTES, MemoryBudget, Shortage
from sharedlogkv_replica.replication.resources.cgroup import (
    SocketMemory,
    read_memory_limit_bytes,
    read_used_memory_bytes,
)


class MemoryMeter:
    """The source of all measurements of one replica.

    Args:
        read_limit_bytes: returns the memory limit. Kubernetes can change it while the process runs.
        read_used_bytes: returns the memory of the process, without the buffers of its sockets.
        max_transfer_bytes: see `MemoryBudget`.

    Attributes:
        budget: gets the measurements.
    """

    def __init__(
        self,
        read_limit_bytes: Callable[[], int] = read_memory_limit_bytes,
        read_used_bytes: Callable[[], int] = read_used_memory_bytes,
        *,
        max_transfer_bytes: int = MAX_TRANSFER_BYTES,
    ) -> None:
        self._read_limit_bytes = read_limit_bytes
        self._read_used_bytes = read_used_bytes
        self._sockets = SocketMemory()
        self.budget: Final = MemoryBudget(read_limit_bytes(), max_transfer_bytes=max_transfer_bytes)

    def measure(self) -> Shortage:
        """Update the budget, and return its shortage. A shortage is checked against the current limit."""
        budget = self.budget
        budget.update(self._read_used_bytes() + self._sockets.read_bytes())
        if budget.shortage is not Shortage.NONE:
            self.refresh_limit()
        return budget.shortage

    def refresh_limit(self) -> None:
        """Read the limit again. This takes longer than a measurement."""
        self.budget.limit_bytes = self._read_limit_bytes()
        self.budget.update(self.budget.used_bytes)

"""The room in a queue of writes, and the share of each tenant in it (`core/tenants/shares.py`)."""

from typing import final

from sharedlogkv_replica.core.tenants.shares import Pool
from sharedlogkv_replica.errors import LogUnavailable, ShareUsedUp
from sharedlogkv_replica.replication.commit.pending_write import PendingWrite


@final
class WriteRoom:
    """Counts the writes of one queue. A single write may exceed the limit of the size.

    Attributes:
        writes: number of the writes.
        size_bytes: their total size.
    """

    def __init__(self, max_writes: int, max_bytes: int) -> None:
        self.writes = self.size_bytes = 0
        self._max_writes = max_writes
        self._max_bytes = max_bytes
        self._tenant_writes = Pool("waiting writes", lambda: max_writes)
        self._tenant_bytes = Pool("waiting writes", lambda: max_bytes)

    def add(self, pending: PendingWrite) -> None:
        """Count a write."""
        self.writes += 1
        self.size_bytes += pending.size_bytes
        if pending.tenant:
            self._tenant_writes.add(pending.tenant, 1)
            self._tenant_bytes.add(pending.tenant, pending.size_bytes)

    def remove(self, pending: PendingWrite) -> None:
        """Undo `add`."""
        self.writes -= 1
        self.size_bytes -= pending.size_bytes
        if pending.tenant:
            self._tenant_writes.add(pending.tenant, -1)
            self._tenant_bytes.add(pending.tenant, -pending.size_bytes)

    def clear(self) -> None:
        """Remove all writes."""
        self.writes = self.size_bytes = 0
        self._tenant_writes.clear()
        self._tenant_bytes.clear()

    def fits(self, pending: PendingWrite) -> bool:
        """Return whether a write may join the queue.

        One write can be larger than the guarded part. So among tenants, any write may join while a byte is free, and
        a caller with hardly any waiting writes may fill the queue up to twice its size.
        """
        if not self.writes:
            return True
        if self.writes >= self._max_writes:
            return False
        tenant, sizes = pending.tenant, self._tenant_bytes
        if not (tenant or sizes.total):
            return self.size_bytes + pending.size_bytes <= self._max_bytes
        if not self._tenant_writes.allows(tenant, 1, self.writes):
            return False
        own_bytes = sizes.held_by(tenant) if tenant else self.size_bytes - sizes.total
        if own_bytes < self._max_bytes // 64:
            return self.size_bytes < 2 * self._max_bytes
        used_bytes = sizes.discount(self.size_bytes)
        return used_bytes < self._max_bytes and sizes.allows(tenant, 1, used_bytes)

    def build_refusal(self, pending: PendingWrite, queue_full_text: str) -> LogUnavailable:
        """Return the error for a write that does not fit: `ShareUsedUp` if its own tenant is the cause."""
        if self._tenant_writes.holds_much(pending.tenant) or self._tenant_bytes.holds_much(pending.tenant):
            return ShareUsedUp(self._tenant_writes.explain_refusal(pending.tenant))
        return LogUnavailable(queue_full_text)

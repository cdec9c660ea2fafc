"""Finds in a scan when the keys with a time to live of their own were going to expire.

Such a key has a lease that ends with it. So an undo needs a new lease for the key, with the time that is left.
Keepalives are not in the log, so the true expiry may be later.
"""

from typing import NamedTuple, final

from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.past.predecessors import Predecessors
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.revisions import FOREIGN_REV


class Expiry(NamedTuple):
    """A lease lasts at least until `time_ms`, by the log's clock."""

    lease: LeaseId
    time_ms: int


@final
class Expiries:
    """Reports only the leases of the keys that are passed to `add_key`, because the caller may read no others."""

    def __init__(self) -> None:
        self._newest: Expiry | None = None  # a grant stands directly before its key
        self._wanted = Predecessors()

    def add_lease(self, lease_id: LeaseId, lease: Lease | None, time_ms: int) -> list[Expiry]:
        """Process a grant, a checkpoint, or with None the end of a lease."""
        if lease is None:
            self._wanted.add(lease_id.encode(), FOREIGN_REV, deletes=True, is_numbered=False)
        if lease is None or not lease.ends_when_empty:
            return []
        seconds = lease.remaining_seconds if lease.checkpoint_epoch else lease.ttl_seconds
        self._newest = Expiry(lease_id, time_ms + 1000 * seconds)
        return [self._newest] if lease_id.encode() in self._wanted else []

    def add_key(self, lease_id: LeaseId) -> list[Expiry]:
        """Process a write of a key with this lease."""
        self._wanted.add(lease_id.encode(), FOREIGN_REV, deletes=False, is_numbered=False)
        return [self._newest] if self._newest is not None and self._newest.lease == lease_id else []

"""Turn the changes of one transaction into records of a draft, within the limits of a batch and of a lease."""

from typing import Final, final

from sharedlogkv_replica.core.lease.lease_records import Lease
from sharedlogkv_replica.core.records import NO_LEASE, LeaseId, Revision
from sharedlogkv_replica.core.revisions import FOREIGN_REV, build_rev, record_bound_bytes
from sharedlogkv_replica.core.writes.draft import Draft
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import LeaseNotFound, RecordTooLarge, TransactionTooLarge

LEASE_LIMIT_BYTES: Final = 512 << 10
"""Limit of `Draft.deletion_bytes`. The keys of a lease disappear at one revision, so they must fit one batch."""


@final
class RecordWriter:
    """Writes keys to the draft, for one transaction at a time.

    Args:
        draft: the draft of the batch.
        room_bytes: room for the records and requests of an empty batch.
        has_leader: False if offsets number the changes. Then the records get no header.

    Attributes:
        revision: revision of the store before the current transaction.
    """

    def __init__(self, draft: Draft, *, room_bytes: int, has_leader: bool) -> None:
        self.revision = Revision(0)
        self._draft = draft
        self._room_bytes = room_bytes
        self._has_leader = has_leader
        self._entries_limit_bytes = 0  # above this `Draft.entries_bytes`, the current transaction fits no batch

    def begin(self, revision: Revision, request_bytes: int) -> None:
        """Begin a transaction after `revision`, whose request id takes `request_bytes`."""
        self._draft.begin()
        self.revision = revision
        self._entries_limit_bytes = self._draft.entries_bytes + self._room_bytes - request_bytes

    @property
    def free_bytes(self) -> int:
        """Room for further records of the transaction, if it had a batch of its own."""
        return self._entries_limit_bytes - self._draft.entries_bytes

    def put(self, key: bytes, value: bytes, lease_id: LeaseId) -> None:
        """Write a key. Raises `RecordTooLarge` or `TransactionTooLarge`, also if the lease gets too many keys."""
        self._write(key, value, lease_id)
        if lease_id:
            limit_bytes = min(LEASE_LIMIT_BYTES, self._room_bytes // 2)
            if self._draft.deletion_bytes(lease_id) > limit_bytes:
                raise TransactionTooLarge(
                    f"deleting the keys of the lease {lease_id} would take more than {limit_bytes} bytes in the log; "
                    "use another lease"
                )

    def delete(self, key: bytes) -> None:
        """Delete a key. Raises `RecordTooLarge` or `TransactionTooLarge`."""
        self._write(key, None, NO_LEASE)

    def require_lease(self, lease_id: LeaseId, transaction: Transaction | None) -> Lease:
        """Return a lease. With `transaction=None`, it may belong to any user.

        Raises:
            LeaseNotFound: the lease does not exist, or the user of `transaction` may not use it.
        """
        lease = self._draft.get_lease(lease_id)
        if lease is None or not (transaction is None or transaction.is_admin or lease.user == transaction.user):
            raise LeaseNotFound(f"the lease {lease_id} has ended, or this user has no such lease; create a new one")
        return lease

    def require_fits_empty_batch(self, further_bytes: int = 0) -> None:
        """Raise `TransactionTooLarge` if the records of the transaction, with `further_bytes`, fit no batch."""
        if further_bytes > self.free_bytes:
            raise TransactionTooLarge(
                f"the changes take more than the {self._room_bytes} bytes that the log accepts at once; change fewer "
                "keys in one transaction"
            )

    def _write(self, key: bytes, value: bytes | None, lease_id: LeaseId) -> None:
        size_bytes = record_bound_bytes(key, value)
        if size_bytes > self._room_bytes:
            raise RecordTooLarge(f"a record of {size_bytes} bytes does not fit the log's {self._room_bytes} bytes")
        previous, rev = self._draft.get_visible(key), None
        if self._has_leader:
            previous_rev = None if previous is None or previous[0] == FOREIGN_REV else previous[0]
            rev = build_rev(Revision(self.revision + 1), previous_rev, deletes=value is None, lease=lease_id)
        self._draft.write(key, value, rev, previous=previous)
        self.require_fits_empty_batch()

"""Turn the changes of one transaction into records of a draft, within the limits of a batch and of a lease.

**Who may use a lease.** A lease decides when its keys end. So a caller needs `write` on these keys, unless it is the
user of the access file that has granted the lease. An equal name does not prove this: it may have passed to somebody
else by a deletion or a restore.

| the caller | the lease | needs `write` on |
|---|---|---|
| a user of the access file | its own | no key |
| a user of the access file | has its name from a backup, which does not tell the kind of user | one key, if any |
| a user of the access file | has its name from a user of etcd's API | all keys |
| a user from etcd's API | has its name | all keys, but only to keep it alive or revoke it |
| a user from etcd's API | of another user, once it has a key | all keys |
| any user | granted in an open store | all keys |

For users from etcd's API this is etcd's rule, except that no tenant ends the new lease of another. Admins, and the
anonymous caller of an open store, may use every lease. So no change of the access mode costs a client its locks.
"""

from typing import Final, final

from sharedlogkv_replica.core.access.accounts import Accounts
from sharedlogkv_replica.core.access.authorization import ANONYMOUS_REVISION, decode_ranges
from sharedlogkv_replica.core.lease.lease_records import FROM_BACKUP, Lease
from sharedlogkv_replica.core.records import NO_LEASE, Entry, LeaseId, Revision, build_user_header
from sharedlogkv_replica.core.revisions import FOREIGN_REV, build_rev
from sharedlogkv_replica.core.writes.draft import Draft
from sharedlogkv_replica.core.writes.transactions import Transaction
from sharedlogkv_replica.errors import LeaseNotFound, RecordTooLarge, TransactionTooLarge

LEASE_LIMIT_BYTES: Final = 512 << 10
"""Limit of `Draft.deletion_bytes`. The keys of a lease disappear at one revision, so they must fit one batch.
They may take half of it, and encryption less than doubles their records."""


@final
class RecordWriter:
    """Writes keys to the draft, for one transaction at a time.

    Args:
        draft: the draft of the batch.
        accounts: the users and roles of the map.
        room_bytes: room for the records and requests of an empty batch.
        has_leader: False if offsets number the changes. Then the records get no header `slkv-rev`.
        records_users: False if the records get no header `slkv-user`.

    Attributes:
        revision: revision of the store before the current transaction.
    """

    def __init__(
        self, draft: Draft, accounts: Accounts, *, room_bytes: int, has_leader: bool, records_users: bool
    ) -> None:
        self.revision = Revision(0)
        self._draft = draft
        self._accounts = accounts
        self._room_bytes = room_bytes
        self._has_leader = has_leader
        self._records_users = records_users
        self._user, self._user_header = "", b""  # of the current transaction
        self._entries_limit_bytes = 0  # above this `Draft.entries_bytes`, the current transaction fits no batch

    def begin(self, revision: Revision, request_bytes: int, user: str) -> None:
        """Begin a transaction of `user` after `revision`. Its request id takes `request_bytes`."""
        self._draft.begin()
        if user != self._user:
            self._user, self._user_header = user, self._build_header(user)
        self.revision = revision
        self._entries_limit_bytes = self._draft.entries_bytes + self._room_bytes - request_bytes

    def _build_header(self, user: str) -> bytes:
        return build_user_header(user) if self._records_users else b""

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

    def restore(self, key: bytes, value: bytes, rev: bytes, *, user: str, time_ms: int, is_new: bool) -> None:
        """Write a key with the revision, the user and the time that it has in a backup. `is_new` saves a look-up."""
        entry = Entry(key, value, rev, self._build_header(user), time_ms)
        self._draft.write(entry, previous=None if is_new else self._draft.get_visible(key))

    def require_lease(self, lease_id: LeaseId, transaction: Transaction | None, *, moves_end: bool = False) -> Lease:
        """Return a lease. With `transaction=None`, it may belong to any user.

        `moves_end` is True for a keepalive and for a revocation.

        Raises:
            LeaseNotFound: the lease does not exist, or the user of `transaction` may not use it.
        """
        lease = self._draft.get_lease(lease_id)
        if lease is not None:
            if transaction is None or self._may_use(lease_id, lease, transaction, moves_end=moves_end):
                return lease
            if lease.user == transaction.user:
                raise LeaseNotFound(f"the lease {lease_id} has a key that this user may not write; create a new one")
        raise LeaseNotFound(f"the lease {lease_id} has ended, or this user has no such lease; create a new one")

    def _may_use(self, lease_id: LeaseId, lease: Lease, transaction: Transaction, *, moves_end: bool) -> bool:
        if transaction.is_admin or transaction.auth_revision == ANONYMOUS_REVISION:
            return True
        if transaction.auth_revision > 0:
            return self._may_account_use(lease_id, lease, transaction.user, moves_end=moves_end)
        return self._may_file_user_use(lease_id, lease, transaction)

    def _may_account_use(self, lease_id: LeaseId, lease: Lease, user: str, *, moves_end: bool) -> bool:
        if lease.user == user and not moves_end:
            return True
        writable, forbidden = self._draft.count_keys_of_lease(lease_id, self._accounts.find_writable(user))
        return not forbidden and (lease.user == user or not lease.user or writable > 0)

    def _may_file_user_use(self, lease_id: LeaseId, lease: Lease, transaction: Transaction) -> bool:
        has_same_name = lease.user == transaction.user
        if not transaction.writable:  # from a replica of an earlier release
            return has_same_name
        if has_same_name and not lease.source:
            return True
        if lease.user and not has_same_name:
            return False
        writable, forbidden = self._draft.count_keys_of_lease(lease_id, decode_ranges(transaction.writable))
        return not forbidden or (lease.source == FROM_BACKUP and writable > 0)

    def require_fits_empty_batch(self, further_bytes: int = 0) -> None:
        """Raise `TransactionTooLarge` if the records of the transaction, with `further_bytes`, fit no batch."""
        if further_bytes > self.free_bytes:
            raise TransactionTooLarge(
                f"the changes take more than the {self._room_bytes} bytes that the log accepts at once; change fewer "
                "keys in one transaction"
            )

    def _write(self, key: bytes, value: bytes | None, lease_id: LeaseId) -> None:
        size_bytes = self._draft.bound_bytes(key, value)
        if size_bytes > self._room_bytes:
            raise RecordTooLarge(f"a record of {size_bytes} bytes does not fit the log's {self._room_bytes} bytes")
        previous, rev = self._draft.get_visible(key), None
        if self._has_leader:
            previous_rev = None if previous is None or previous[0] == FOREIGN_REV else previous[0]
            rev = build_rev(Revision(self.revision + 1), previous_rev, deletes=value is None, lease=lease_id)
        self._draft.write(Entry(key, value, rev, self._user_header), previous=previous)
        self.require_fits_empty_batch()

"""The records of a lease and of the lease clock in the log, and their JSON. `core/lease/leases.py` explains both."""

import sys
from typing import Final, final

import orjson

from sharedlogkv_replica.core.keys import EXTENSION_PREFIX
from sharedlogkv_replica.core.records import Entry, LeaseId, LogRecord, ValueObject
from sharedlogkv_replica.core.storage.entry_hash import hash_entry

LEASE_KEY_PREFIX: Final = b"\x00E"
LEASE_CLOCK_KEY: Final = EXTENSION_PREFIX + b"lease-clock"
_SECONDS_LIMIT: Final = 10**10  # the longest time to live that a restore accepts

FROM_ACCOUNT: Final = "account"
FROM_BACKUP: Final = "backup"


@final
class Lease(ValueObject):
    """A lease as the log has it.

    Attributes:
        ttl_seconds: time to live after the grant and after each keepalive.
        user: the user that has created the lease.
        ends_when_empty: True if the lease ends when its last key is deleted or leaves it.
        remaining_seconds: the time that was left at the checkpoint, rounded up.
        checkpoint_epoch: epoch of the checkpoint (`core/lease/checkpoint_epoch.py`); 0 if the lease has no checkpoint.
        clock_seconds: time of the lease clock at the checkpoint, rounded up; None if the clock does not shorten it.
            Earlier releases drop it, so it is no part of the digest.
        quota: id of the quota that pays for the lease (`core/tenants/quota_users.py`); empty if none is named. Earlier
            releases drop it too.
        source: `FROM_ACCOUNT` if `user` is from etcd's API, `FROM_BACKUP` if a restore has brought this name, or else
            empty. It tells users of the same name apart (`core/writes/record_writer.py`). Earlier releases drop it too.
    """

    __slots__ = (
        "checkpoint_epoch",
        "clock_seconds",
        "ends_when_empty",
        "quota",
        "remaining_seconds",
        "source",
        "ttl_seconds",
        "user",
    )

    def __init__(
        self,
        ttl_seconds: int,
        user: str,
        ends_when_empty: bool,
        remaining_seconds: int = 0,
        checkpoint_epoch: int = 0,
        clock_seconds: int | None = None,
        *,
        quota: str = "",
        source: str = "",
    ) -> None:
        self.ttl_seconds: Final = ttl_seconds
        self.user: Final = user
        self.ends_when_empty: Final = ends_when_empty
        self.remaining_seconds: Final = remaining_seconds
        self.checkpoint_epoch: Final = checkpoint_epoch
        self.clock_seconds: Final = clock_seconds
        self.quota: Final = quota
        self.source: Final = source

    def parts(self) -> tuple[object, ...]:
        """See `ValueObject`."""
        return (
            self.ttl_seconds,
            self.user,
            self.ends_when_empty,
            self.remaining_seconds,
            self.checkpoint_epoch,
            self.clock_seconds,
            self.quota,
            self.source,
        )

    def with_checkpoint(self, remaining_seconds: int, epoch: int, clock_seconds: int | None = None) -> "Lease":
        """Return this lease with a new checkpoint."""
        return Lease(
            self.ttl_seconds,
            self.user,
            self.ends_when_empty,
            remaining_seconds,
            epoch,
            clock_seconds,
            quota=self.quota,
            source=self.source,
        )

    def without_checkpoint(self) -> "Lease":
        """Return this lease as it was granted."""
        return self.with_checkpoint(0, 0)


def lease_key(lease_id: LeaseId) -> bytes:
    """Return the key of the records of a lease."""
    return LEASE_KEY_PREFIX + lease_id.encode()


def parse_lease_key(key: bytes) -> LeaseId:
    """Return the id in the key of a lease's record."""
    return LeaseId(key.removeprefix(LEASE_KEY_PREFIX).decode("latin-1"))


def encode_lease(lease_id: LeaseId, lease: Lease | None) -> Entry:
    """Return the record that grants a lease or changes its checkpoint. With None, return the record that ends it."""
    if lease is None:
        return Entry(lease_key(lease_id), None)
    fields = {"ttl": lease.ttl_seconds, "user": lease.user, "endsWhenEmpty": lease.ends_when_empty}
    if lease.checkpoint_epoch:
        fields |= {"remaining": lease.remaining_seconds, "checkpointEpoch": lease.checkpoint_epoch}
    if lease.clock_seconds is not None:
        fields["clock"] = lease.clock_seconds
    if lease.quota:
        fields["quota"] = lease.quota
    if lease.source:
        fields["source"] = lease.source
    return Entry(lease_key(lease_id), orjson.dumps(fields))


def hash_lease(key: bytes, lease: Lease) -> int:
    """Return the hash of a lease for the digest. `key` is the key of its record."""
    numbers = (lease.ttl_seconds, int(lease.ends_when_empty), lease.remaining_seconds, lease.checkpoint_epoch)
    return hash_entry(key, b"", b"%d %d %d %d " % numbers + lease.user.encode())


def decode_lease(value: bytes) -> Lease | None:
    """Return the lease in the value of a record; None if the value has an unknown form."""
    try:
        fields = orjson.loads(value)
        user, quota = sys.intern(str(fields["user"])), sys.intern(str(fields.get("quota", "")))
        source = sys.intern(str(fields.get("source", "")))
        lease = Lease(int(fields["ttl"]), user, bool(fields["endsWhenEmpty"]), quota=quota, source=source)
        if "checkpointEpoch" in fields:
            clock = fields.get("clock")  # a wrong one must not hide a lease that earlier releases see
            clock = clock if isinstance(clock, int) and 0 <= clock <= _SECONDS_LIMIT else None
            lease = lease.with_checkpoint(int(fields["remaining"]), int(fields["checkpointEpoch"]), clock)
    except (KeyError, TypeError, ValueError):  # orjson's error is a ValueError
        return None
    return lease if max(abs(lease.ttl_seconds), abs(lease.remaining_seconds)) <= _SECONDS_LIMIT else None


def encode_lease_clock(seconds: int, epoch: int) -> Entry:
    """Return the record of the lease clock."""
    return Entry(LEASE_CLOCK_KEY, orjson.dumps({"seconds": seconds, "checkpointEpoch": epoch}))


def decode_lease_clock(record: LogRecord | None, epoch: int) -> int:
    """Return the time in the lease clock's record; 0 if it is missing, of another epoch, or has an unknown form."""
    try:
        fields = orjson.loads((record and record[2]) or b"")
        seconds = int(fields["seconds"]) if fields["checkpointEpoch"] == epoch else 0
    except (KeyError, TypeError, ValueError):  # orjson's error is a ValueError
        return 0
    return seconds if 0 <= seconds <= _SECONDS_LIMIT else 0

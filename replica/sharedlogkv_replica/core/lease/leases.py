r"""Leases: keys that the store deletes when a client stops sending keepalives.

These are the leases of clients. `core/leadership/leader_lease.py` has the lease of the leader.

| what | where |
|---|---|
| a lease | in the log: a record with the key `\0E<id>`, and its deletion when the lease ends |
| the lease of a key | in the log: the header `slkv-rev` of the key's record (`core/revisions.py`) |
| the deadline of a lease | only in the leader's memory (`lease_timers.py`), so that a keepalive needs no record |
| a *checkpoint*: the time that a lease had left | in the log: the lease's record, written again |
| the time that has passed since the checkpoints | in the log: one record of the *lease clock*, for all leases |

A new leader does not know the deadlines of its predecessor. It gives each lease the rest of its checkpoint, or its
whole time to live. A keepalive removes a shorter checkpoint before it is confirmed. So a lease may outlast its time to
live, but it never ends early. tests/models/Lease.tla checks this rule. Checkpoints come from etcd's lessor.

**The lease clock** counts the seconds in which the leaders of one epoch (`checkpoint_epoch.py`) have led. A new leader
continues from the recorded time. Each checkpoint notes the clock's time, and so does the grant of a long lease:

| record | the lease has left |
|---|---|
| `\0E<id>`: `{"ttl":300,"remaining":300,"clock":1000,…}` | 300 s |
| `\0Slkv/lease-clock`: `{"seconds":1030,…}` | 270 s |
| `\0Slkv/lease-clock`: `{"seconds":1060,…}` | 240 s |

A keepalive needs no record while the log still gives its lease the whole time to live. Such a lease is *renewed*. The
leader removes the checkpoints of the renewed leases before it records the clock.

Earlier releases take such a grant for an ordinary checkpoint, so their leaders remove it at a keepalive. They drop the
clock's time from their records and snapshots, which only makes the lease end later.

When a lease ends, the leader deletes its keys in one ordinary transaction. Followers never look at a clock.
"""

from bisect import bisect_left, insort
from collections.abc import Iterator
from typing import Final, final

from sharedlogkv_replica.core.lease.lease_records import Lease, decode_lease, hash_lease, lease_key, parse_lease_key
from sharedlogkv_replica.core.lease.lease_timers import LeaseTimers
from sharedlogkv_replica.core.records import LeaseId
from sharedlogkv_replica.core.revisions import record_bound_bytes
from sharedlogkv_replica.core.storage.entry_hash import HASH_MASK, RunningSum
from sharedlogkv_replica.core.storage.garbage import Garbage, untrack
from sharedlogkv_replica.core.storage.key_index import KeyIndex
from sharedlogkv_replica.core.storage.sharded_dict import ShardedDict
from sharedlogkv_replica.core.tenants.quota_users import QuotaUsers

MIN_TTL_SECONDS: Final = 2
MAX_TTL_SECONDS: Final = 365 * 24 * 3600

LOST_LEASE: Final = Lease(300, "", ends_when_empty=True)
"""Replaces a lease that has keys, but whose record the log has lost. Its holder may still rely on it, and its time to
live is unknown. So the keys are not deleted at once. A leader that still has the lease writes it again instead."""


@final
class Leases:
    """The leases in the map, with their keys.

    Attributes:
        granted: the leases that have not ended.
        keys: the keys of each lease that has any, in byte order.
        deletion_bytes: for the same leases, the room that the deletions of their keys need in a batch.
        orphans: leases that have ended, and still have keys. A leader of version 1 (`LEADER_VERSION`) does not delete
            the keys that begin with a zero byte.
        changes: number of the records that were applied.
        checkpoint_count: number of leases with a checkpoint.
        sum: the sum of the hashes of the granted leases.
        grant_sum: the same sum without their checkpoints.
        timers: the deadlines; None unless this replica leads.
        is_paused: True during a restore. No timer starts, so each lease has its whole time to live afterwards.
        garbage: the containers that are no longer used.
    """

    def __init__(self, garbage: Garbage, quota_users: QuotaUsers) -> None:
        self.granted: Final[ShardedDict[LeaseId, Lease]] = ShardedDict()
        self.keys: Final[ShardedDict[LeaseId, list[bytes]]] = ShardedDict()
        self.deletion_bytes: Final[ShardedDict[LeaseId, int]] = ShardedDict()
        self.orphans: Final[dict[LeaseId, None]] = {}
        self.changes = self.checkpoint_count = 0
        self.sum: Final = RunningSum()
        self.grant_sum = 0
        self.timers: LeaseTimers | None = None
        self.is_paused = False
        self.garbage: Final = garbage
        self._quota_users = quota_users
        self._index = KeyIndex(_RecordKeys(self.granted, None))
        self._index_by_user: Final[dict[str, KeyIndex]] = {}

    def apply(self, key: bytes, value: bytes | None) -> None:
        """Apply a record whose key begins with `LEASE_KEY_PREFIX`."""
        lease_id, lease = parse_lease_key(key), None if value is None else decode_lease(value)
        previous = self.granted.pop(lease_id) if lease is None else self.granted.put(lease_id, lease)
        self.changes += 1
        self._charge(previous, lease)
        if self.timers is not None and lease != previous:  # a repeated record says nothing about a keepalive
            self.timers.renewed.pop(lease_id, None)
        if previous is not None:
            self._count(key, previous, -1)
            if lease is None or lease.user != previous.user:
                self._remove_from_user(previous.user, key)
        if lease is None:
            self._end(lease_id, key, was_granted=previous is not None)
            return
        untrack(lease)
        self._count(key, lease, 1)
        if previous is None or previous.user != lease.user:
            self._add_to_user(lease.user, key)
        if previous is None:
            self._index.add(key)
            self.orphans.pop(lease_id, None)
            if self.timers is not None:
                self.timers.add(lease_id)

    def _count(self, key: bytes, lease: Lease, growth: int) -> None:
        hashed = hash_lease(key, lease)
        self.sum.add(key, growth * hashed)
        if lease.checkpoint_epoch:
            self.checkpoint_count += growth
            hashed = hash_lease(key, lease.without_checkpoint())
        self.grant_sum = (self.grant_sum + growth * hashed) & HASH_MASK

    def _charge(self, previous: Lease | None, lease: Lease | None) -> None:
        if lease is not None:  # first, so that a checkpoint leaves a placed lease at its quota
            self._quota_users.add_lease(lease.user, lease.quota)
        if previous is not None:
            self._quota_users.remove_lease(previous.user, previous.quota)

    def _add_to_user(self, user: str, key: bytes) -> None:
        if user not in self._index_by_user:
            self._index_by_user[user] = KeyIndex(_RecordKeys(self.granted, user))
        self._index_by_user[user].add(key)

    def _remove_from_user(self, user: str, key: bytes) -> None:
        index = self._index_by_user[user]
        index.discard(key)
        if index.is_empty:
            del self._index_by_user[user]

    def _end(self, lease_id: LeaseId, key: bytes, *, was_granted: bool) -> None:
        if was_granted:
            self._index.discard(key)
        if self.timers is not None:
            self.timers.discard(lease_id)
        if lease_id in self.keys:
            self.orphans[lease_id] = None

    def attach(self, lease_id: LeaseId, key: bytes) -> None:
        """Add a key to a lease. After compaction, the lease's record may come later, or may be gone."""
        keys = self.keys.get(lease_id)
        if keys is None:
            keys = []
            untrack(keys)
            self.keys.put(lease_id, keys)
        insort(keys, key)
        self.deletion_bytes.put(lease_id, (self.deletion_bytes.get(lease_id) or 0) + record_bound_bytes(key, None))

    def has_key(self, lease_id: LeaseId, key: bytes) -> bool:
        """Return whether a key is attached to a lease."""
        keys = self.keys.get(lease_id) or []
        at = bisect_left(keys, key)
        return at < len(keys) and keys[at] == key

    def find_lost(self, shard: int) -> list[LeaseId]:
        """Return the leases in a shard of `keys` that have neither a grant nor an end in the map."""
        return [each for each in self.keys.shards[shard] if each not in self.granted and each not in self.orphans]

    def detach(self, lease_id: LeaseId, key: bytes) -> None:
        """Remove a key from its lease."""
        keys, size_bytes = self.keys.get(lease_id), self.deletion_bytes.get(lease_id) or 0
        assert keys is not None, "the key was attached"
        removed = keys.pop(bisect_left(keys, key))
        assert removed == key, "the key was attached to this lease"
        if keys:
            self.deletion_bytes.put(lease_id, size_bytes - record_bound_bytes(key, None))
        else:
            self.keys.pop(lease_id)
            self.deletion_bytes.pop(lease_id)
            self.orphans.pop(lease_id, None)

    def assert_counts(self, key_count: int) -> None:
        """Assert that the containers and counters agree with each other, and with the number of the map's keys."""
        assert 0 <= self.checkpoint_count <= len(self.granted), "only granted leases have checkpoints"
        assert len(self.keys) == len(self.deletion_bytes), "each lease with keys has a size"
        assert len(self.orphans) <= len(self.keys) <= key_count, "orphans have keys, and a key has at most one lease"

    def scan(self, after: LeaseId, user: str | None = None) -> Iterator[tuple[LeaseId, Lease]]:
        """Yield the leases above the id `after` in order, of one user or of all. The map must not change meanwhile."""
        index = self._index if user is None else self._index_by_user.get(user)
        if index is None:
            return
        for key in index.scan(lease_key(after) + b"\x00", None):
            lease_id = parse_lease_key(key)
            lease = self.granted.get(lease_id)
            assert lease is not None, "the index has only granted leases"
            yield lease_id, lease

    def start_timers(self, checkpoint_epoch: int, clock_seconds: int = 0) -> LeaseTimers:
        """Begin a term with new timers, and return them. They use the checkpoints of this epoch, which is above 0."""
        self.stop_timers()
        timers = self.timers = LeaseTimers(self.granted, self.garbage, checkpoint_epoch, clock_seconds)
        return timers

    def stop_timers(self) -> None:
        """Forget the deadlines, because this replica no longer leads."""
        if self.timers is not None:
            self.timers.stop()
        self.timers = None

    def clear(self) -> None:
        """Remove all leases."""
        self.stop_timers()
        self.granted.clear(self.garbage)
        self.keys.clear(self.garbage)
        self.deletion_bytes.clear(self.garbage)
        self._index.clear(self.garbage)
        for index in self._index_by_user.values():
            index.clear(self.garbage)
        self._index_by_user.clear()
        self.orphans.clear()
        self._quota_users.clear()
        self.sum.clear()
        self.checkpoint_count = self.grant_sum = 0


@final
class _RecordKeys:
    """The keys of the records of the granted leases, of one user or of all."""

    def __init__(self, granted: ShardedDict[LeaseId, Lease], user: str | None) -> None:
        self._granted = granted
        self._user = user

    def __contains__(self, key: object) -> bool:
        lease = self._granted.get(parse_lease_key(key)) if isinstance(key, bytes) else None
        return lease is not None and (self._user is None or lease.user == self._user)

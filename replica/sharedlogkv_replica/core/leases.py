r"""Leases: keys that the store deletes when a client stops sending keepalives.

These are the leases of clients. `core/leader_lease.py` has the lease of the leader.

| what | where |
|---|---|
| a lease | in the log: a record with the key `\0E<id>`, and its deletion when the lease ends |
| the lease of a key | in the log: the header `slkv-rev` of the key's record (`core/revisions.py`) |
| the deadline of a lease | only in the leader's memory, so that a keepalive needs no append |

A new leader does not know the deadlines of its predecessor. It gives each lease its whole time to live again. So a
lease may outlast its time to live, but it never ends early. tests/models/Lease.tla checks this rule.

When a lease ends, the leader deletes its keys in one ordinary transaction. Followers never look at a clock.
"""

import heapq
from typing import Final, final

import orjson

from sharedlogkv_replica.core.records import Entry, LeaseId, ValueObject
from sharedlogkv_replica.core.revisions import record_bound_bytes

LEASE_KEY_PREFIX: Final = b"\x00E"
MIN_TTL_SECONDS: Final = 2
MAX_TTL_SECONDS: Final = 365 * 24 * 3600

EXPIRY_RETRY_SECONDS: Final = 1.0
"""If an expired lease still exists after this time, `LeaseTimers.poll_expired` returns it again."""

_STARTS_PER_CALL: Final = 10_000  # starting this many timers takes some milliseconds
_REBUILD_FROM: Final = 1024  # a smaller heap is not worth a rebuild


@final
class Lease(ValueObject):
    """A lease as the log has it.

    Attributes:
        ttl_seconds: time to live after the grant and after each keepalive.
        user: the user that has created the lease.
        ends_when_empty: True if the lease ends when its last key is deleted or leaves it.
    """

    __slots__ = ("ends_when_empty", "ttl_seconds", "user")

    def __init__(self, ttl_seconds: int, user: str, ends_when_empty: bool) -> None:
        self.ttl_seconds: Final = ttl_seconds
        self.user: Final = user
        self.ends_when_empty: Final = ends_when_empty

    def parts(self) -> tuple[object, ...]:
        """See `ValueObject`."""
        return self.ttl_seconds, self.user, self.ends_when_empty


def encode_lease(lease_id: LeaseId, lease: Lease | None) -> Entry:
    """Return the record that grants a lease. With None, return the record that ends it."""
    key = LEASE_KEY_PREFIX + lease_id.encode()
    if lease is None:
        return Entry(key, None)
    fields = {"ttl": lease.ttl_seconds, "user": lease.user, "endsWhenEmpty": lease.ends_when_empty}
    return Entry(key, orjson.dumps(fields))


def _decode_lease(value: bytes) -> Lease | None:
    """Return the lease in the value of a record; None if the value has an unknown form."""
    try:
        fields = orjson.loads(value)
        return Lease(int(fields["ttl"]), str(fields["user"]), bool(fields["endsWhenEmpty"]))
    except (KeyError, TypeError, ValueError):  # orjson's error is a ValueError
        return None


@final
class LeaseTimers:
    """The deadlines of the leases, by the monotonic clock. Only a leader starts the timers."""

    def __init__(self) -> None:
        self._unstarted: dict[LeaseId, int] = {}  # times to live, in seconds
        self._deadlines: dict[LeaseId, float] = {}
        self._checks: list[tuple[float, LeaseId]] = []  # a heap; a keepalive does not move the check of its lease

    def add(self, lease_id: LeaseId, ttl_seconds: int) -> None:
        """Add a lease. Its timer starts in one of the next calls of `poll_expired`."""
        self._deadlines.pop(lease_id, None)
        self._unstarted[lease_id] = ttl_seconds

    def discard(self, lease_id: LeaseId) -> None:
        """Remove a lease that has ended."""
        self._unstarted.pop(lease_id, None)
        self._deadlines.pop(lease_id, None)

    def extend(self, lease_id: LeaseId, deadline: float) -> None:
        """Move the deadline of a lease. A timer that starts later gets a later deadline anyway."""
        if lease_id in self._deadlines:
            self._deadlines[lease_id] = deadline

    def deadline(self, lease_id: LeaseId) -> float | None:
        """Return the deadline of a lease; None if its timer has not started."""
        return self._deadlines.get(lease_id)

    def poll_expired(self, now: float, *, limit: int) -> list[LeaseId]:
        """Start the timers of new leases, and return up to `limit` leases whose deadline has passed."""
        self._start_timers(now)
        expired: list[LeaseId] = []
        while self._checks and self._checks[0][0] <= now and len(expired) < limit:
            _, lease_id = heapq.heappop(self._checks)
            deadline = self._deadlines.get(lease_id)
            if deadline is None:
                continue
            if deadline <= now:
                expired.append(lease_id)
            heapq.heappush(self._checks, (deadline if deadline > now else now + EXPIRY_RETRY_SECONDS, lease_id))
        return expired

    def _start_timers(self, now: float) -> None:
        if len(self._checks) > max(_REBUILD_FROM, 2 * len(self._deadlines)):  # most checks belong to ended leases
            self._checks = [(deadline, lease_id) for lease_id, deadline in self._deadlines.items()]
            heapq.heapify(self._checks)
        for _ in range(min(len(self._unstarted), _STARTS_PER_CALL)):
            lease_id, ttl_seconds = self._unstarted.popitem()
            self._deadlines[lease_id] = now + ttl_seconds
            heapq.heappush(self._checks, (now + ttl_seconds, lease_id))


@final
class Leases:
    """The leases in the map, with their keys.

    Attributes:
        granted: the leases that have not ended.
        keys: the keys of each lease that has any.
        deletion_bytes: for the same leases, the room that the deletions of their keys need in a batch.
        timers: the deadlines.
    """

    def __init__(self) -> None:
        self.granted: Final[dict[LeaseId, Lease]] = {}
        self.keys: Final[dict[LeaseId, set[bytes]]] = {}
        self.deletion_bytes: Final[dict[LeaseId, int]] = {}
        self.timers = LeaseTimers()

    def apply(self, key: bytes, value: bytes | None) -> None:
        """Apply a record whose key begins with `LEASE_KEY_PREFIX`."""
        lease_id = LeaseId(key.removeprefix(LEASE_KEY_PREFIX).decode("latin-1"))
        lease = None if value is None else _decode_lease(value)
        if lease is None:
            self.granted.pop(lease_id, None)
            self.timers.discard(lease_id)
        else:
            self.granted[lease_id] = lease
            self.timers.add(lease_id, lease.ttl_seconds)

    def attach(self, lease_id: LeaseId, key: bytes) -> None:
        """Add a key to a lease."""
        self.keys.setdefault(lease_id, set()).add(key)
        self.deletion_bytes[lease_id] = self.deletion_bytes.get(lease_id, 0) + record_bound_bytes(key, None)

    def detach(self, lease_id: LeaseId, key: bytes) -> None:
        """Remove a key from its lease."""
        self.keys[lease_id].remove(key)
        self.deletion_bytes[lease_id] -= record_bound_bytes(key, None)
        if not self.keys[lease_id]:
            del self.keys[lease_id], self.deletion_bytes[lease_id]

    def restart_timers(self) -> None:
        """Give each lease its whole time to live again. Call it when this replica begins to lead."""
        self.timers = LeaseTimers()
        for lease_id, lease in self.granted.items():
            self.timers.add(lease_id, lease.ttl_seconds)

    def clear(self) -> None:
        """Remove all leases."""
        self.granted.clear()
        self.keys.clear()
        self.deletion_bytes.clear()
        self.timers = LeaseTimers()
